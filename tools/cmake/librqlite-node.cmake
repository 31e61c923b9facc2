# librqlite-node.cmake — a node as a library (internals/library.md, "One object for both libraries").
#
# The modules that rqlited is linked from, and their SQLite, become one relocatable object. Only the functions of
# <rqlite_node.h> stay global in it. The shared and the static library both consist of that object.
set(RQ_NODE_LINKER "" CACHE FILEPATH "for tools/package: a program that links that object, and adds all libraries to it")

get_target_property(sqlite_type rq_sqlite TYPE)
if(sqlite_type STREQUAL "INTERFACE_LIBRARY")
  set(obstacle "with the system's SQLite, a node would change the settings of the application's SQLite")
elseif(NOT CMAKE_EXECUTABLE_FORMAT STREQUAL "ELF" OR NOT CMAKE_OBJCOPY)
  set(obstacle "it needs a system with ELF files, and objcopy")
endif()
if(obstacle)
  message(STATUS "librqlite-node is not built: ${obstacle}")
  return()
endif()

set(node_targets "")
set(node_archives "")
set(node_libraries "")
set(node_library_folders "")
rq_dependencies(dependencies rq_node_vfs rq_embed)
foreach(dependency ${dependencies})
  if(dependency MATCHES "^rq_")
    get_target_property(type ${dependency} TYPE)
    if(type STREQUAL "STATIC_LIBRARY")
      list(APPEND node_targets ${dependency})
      list(APPEND node_archives $<TARGET_FILE:${dependency}>)
    endif()
  elseif(dependency MATCHES "PkgConfig::([A-Z0-9]+)")
    if(TARGET ${CMAKE_MATCH_0}) # not the library of a feature that is left out
      list(APPEND node_libraries ${${CMAKE_MATCH_1}_LDFLAGS})
      list(APPEND node_library_folders ${${CMAKE_MATCH_1}_LIBRARY_DIRS})
    endif()
  elseif(IS_ABSOLUTE ${dependency})
    list(APPEND node_libraries ${dependency})
  elseif(NOT TARGET ${dependency})
    list(APPEND node_libraries -l${dependency})
  endif()
endforeach()

if(RQ_NODE_LINKER)
  set(linker ${RQ_NODE_LINKER})
  set(node_libraries "")
  set(node_library_folders "")
else()
  separate_arguments(flags NATIVE_COMMAND "${CMAKE_C_FLAGS}")
  set(linker ${CMAKE_C_COMPILER} ${flags} -r -nostdlib -fPIC)
  if(CMAKE_INTERPROCEDURAL_OPTIMIZATION)
    list(APPEND linker ${CMAKE_C_COMPILE_OPTIONS_IPO})
  endif()
  if(CMAKE_C_COMPILER_ID STREQUAL "GNU") # objcopy cannot change the symbols of intermediate code
    list(APPEND linker -flinker-output=nolto-rel)
  endif()
endif()
list(APPEND node_libraries -lpthread -ldl -lm)
list(REMOVE_DUPLICATES node_libraries)

# A linker script names the inputs, because each linker reads it in the same way.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS include/rqlite_node.h)
file(STRINGS include/rqlite_node.h declarations REGEX "^[A-Za-z].*rqlite_node_[a-z_]+\\(")
list(FILTER declarations EXCLUDE REGEX "^static")
list(TRANSFORM declarations REPLACE ".*(rqlite_node_[a-z_]+)\\(.*" "\\1" OUTPUT_VARIABLE functions)
list(JOIN functions " " functions)
list(JOIN node_archives "\" \"" inputs)
file(GENERATE OUTPUT rqlite-node.ld CONTENT "EXTERN(${functions})\nGROUP(\"${inputs}\")\n")
file(GENERATE OUTPUT rqlite-node.map CONTENT "{ global: rqlite_node_*; local: *; };\n")

# Without section groups, the application's linker cannot replace a section of the object with one of the same name.
# In the build of tools/ci-coverage, the runtime of the counters must find their symbols.
# Clang's AddressSanitizer adds a common symbol, which cannot be local.
add_custom_command(OUTPUT rqlite-node.o DEPENDS ${node_archives} ${CMAKE_BINARY_DIR}/rqlite-node.ld VERBATIM
  COMMAND ${linker} rqlite-node.ld -o rqlite-node.o
  COMMAND ${CMAKE_OBJCOPY} --wildcard --keep-global-symbol=rqlite_node_* --keep-global-symbol=__llvm_profile_*
    --keep-global-symbol=___asan_globals_registered --remove-section=.group rqlite-node.o)
add_library(rqlite_node_static STATIC ${CMAKE_BINARY_DIR}/rqlite-node.o)
add_library(rqlite_node_shared SHARED ${CMAKE_BINARY_DIR}/rqlite-node.o)
add_dependencies(rqlite_node_static ${node_targets}) # unlike Ninja, make does not derive this from the files
add_dependencies(rqlite_node_shared rqlite_node_static) # make would otherwise link the object twice at the same time
foreach(target rqlite_node_static rqlite_node_shared)
  set_target_properties(${target} PROPERTIES OUTPUT_NAME rqlite-node LINKER_LANGUAGE C INTERPROCEDURAL_OPTIMIZATION OFF)
  target_include_directories(${target} INTERFACE ${CMAKE_SOURCE_DIR}/include)
  target_link_libraries(${target} PRIVATE rq_flags ${node_libraries})
endforeach()
set_target_properties(rqlite_node_shared PROPERTIES SOVERSION 1)
target_link_directories(rqlite_node_shared PRIVATE ${node_library_folders}) # CMake derives the run path from them
# SQLite keeps pointers to the VFS, so the library is never unloaded.
target_link_options(rqlite_node_shared PRIVATE
  -Wl,--version-script=${CMAKE_BINARY_DIR}/rqlite-node.map -Wl,-z,nodelete,-z,relro,-z,now,-z,noexecstack)
if(NOT RQ_SANITIZE) # clang links the runtime of a sanitizer only into programs
  target_link_options(rqlite_node_shared PRIVATE -Wl,-z,defs)
endif()

list(JOIN node_libraries " " private_libraries)
file(CONFIGURE OUTPUT rqlite-node.pc @ONLY CONTENT [[
libdir=${pcfiledir}/..
includedir=${libdir}/@libdir_to_includedir@

Name: rqlite-node
Description: A node of an rqlited cluster inside an application
Version: @PROJECT_VERSION@
Cflags: -I${includedir}
Libs: -L${libdir} -lrqlite-node
Libs.private: @private_libraries@
]])
install(TARGETS rqlite_node_shared rqlite_node_static DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT libraries)
install(FILES include/rqlite_node.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT libraries)
install(FILES ${CMAKE_BINARY_DIR}/rqlite-node.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT libraries)
