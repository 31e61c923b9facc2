# librqlite.cmake — the two shared libraries (docs/use/programs.md). They are loaded into other programs, so they have their own
# objects: without sanitizers, and with only the entry points visible. They use the SQLite of the program.
set(library_sources "")
foreach(module util http wire client_pages client_lease client_http client_vfs lib_rqlite)
  get_target_property(sources rq_${module} SOURCES)
  list(APPEND library_sources ${sources})
endforeach()
list(FILTER library_sources INCLUDE REGEX "/src/(client|lib|format/http)/|/(assert|base64|buf|crc|date|err|hex|mem|mem_budget|prng|text|wire_catalog|wire_cmd|wire_delta|wire_failure|wire_negotiation|wire_page_edits|wire_pages|wire_settings)\\.c$")

add_library(rqlite_objects OBJECT ${library_sources})
add_library(rqlite_shared SHARED)
add_library(rqlite_preload MODULE src/lib/rqlite/preload/main.c src/lib/rqlite/preload/other_sqlite.c)
foreach(target rqlite_objects rqlite_shared rqlite_preload)
  set_target_properties(${target} PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden INTERPROCEDURAL_OPTIMIZATION OFF)
  target_compile_definitions(${target} PRIVATE _DEFAULT_SOURCE)
  target_compile_options(${target} PRIVATE -O2 -Wall -Wextra -fno-strict-aliasing -fstack-protector-strong -ffunction-sections)
  target_include_directories(${target} PRIVATE include include/internal)
  target_include_directories(${target} SYSTEM PRIVATE ${OPENSSL_INCLUDE_DIRS} $<TARGET_PROPERTY:rq_sqlite,INTERFACE_INCLUDE_DIRECTORIES>)
endforeach()
foreach(target rqlite_shared rqlite_preload)
  target_link_libraries(${target} PRIVATE rqlite_objects Threads::Threads ${CMAKE_DL_LIBS})
  if(NOT APPLE) # SQLite keeps pointers to the VFS, so the library is never unloaded
    target_link_options(${target} PRIVATE -Wl,--gc-sections,-z,defs,-z,nodelete,-z,relro,-z,now)
  endif()
endforeach()
set_target_properties(rqlite_shared PROPERTIES OUTPUT_NAME rqlite SOVERSION 1)
set_target_properties(rqlite_preload PROPERTIES OUTPUT_NAME rqlite-preload)
add_dependencies(rqlite rqlite_shared rqlite_preload)

file(CONFIGURE OUTPUT rqlite.pc @ONLY CONTENT [[
libdir=${pcfiledir}/..
includedir=${libdir}/@libdir_to_includedir@

Name: rqlite
Description: SQLite VFS for a database on a cluster of rqlited
Version: @PROJECT_VERSION@
Cflags: -I${includedir}
Libs: -L${libdir} -lrqlite
]])
install(TARGETS rqlite_shared rqlite_preload LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT libraries)
install(FILES include/rqlite.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT libraries)
install(FILES ${CMAKE_BINARY_DIR}/rqlite.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT libraries)
