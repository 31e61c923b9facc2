# rqlited_next: this tree with next_release.patch, as the newer side of the upgrade tests. rqlite_next has its mount.
#
# Only the sources that the patch changes, or that use a constant which it changes, are compiled again. The linker prefers
# their objects to those in the libraries. So the patch must not move a field of a struct that other sources use.
find_package(Git)
if(NOT GIT_FOUND)
  return()
endif()

set(patch ${CMAKE_CURRENT_SOURCE_DIR}/next_release.patch)
set(tree ${CMAKE_CURRENT_BINARY_DIR}/tree)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${patch})

file(STRINGS ${patch} sources REGEX "^--- a/.*\\.c$")
list(TRANSFORM sources REPLACE "^--- a/" "")
rq_dependencies(modules rqlited)
list(FILTER modules INCLUDE REGEX "^rq_")
foreach(module ${modules})
  get_target_property(folders ${module} RQ_FOLDERS)
  if(NOT folders)
    continue()
  endif()
  list(APPEND include_folders ${folders})
  list(TRANSFORM folders APPEND /*.c OUTPUT_VARIABLE patterns)
  file(GLOB candidates RELATIVE ${CMAKE_SOURCE_DIR} ${patterns})
  foreach(source ${candidates})
    file(STRINGS ${CMAKE_SOURCE_DIR}/${source} uses REGEX "CLUSTER_VERSION_MAX|version_range_of_build|WIRE_PROTOCOL_MAX|WIRE_KIND_MAX_")
    if(uses)
      list(APPEND sources ${source})
    endif()
  endforeach()
endforeach()
set(client_sources src/client/lease/client_lease.c src/client/pages/client_pages.c)
list(APPEND sources ${client_sources})
list(REMOVE_DUPLICATES sources)
list(TRANSFORM sources PREPEND ${CMAKE_SOURCE_DIR}/ OUTPUT_VARIABLE originals)
list(TRANSFORM sources PREPEND ${tree}/ OUTPUT_VARIABLE copies)
string(REPLACE "${CMAKE_SOURCE_DIR}/src/" "${tree}/src/" include_folders "${include_folders}")
file(GLOB_RECURSE headers CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/include/*.h ${CMAKE_SOURCE_DIR}/src/*.h)

# The outputs are touched last, so that they are newer than the copied headers. Without the ceiling, git would find the
# repository around the build directory, and take the paths of the patch from its root.
add_custom_command(OUTPUT ${copies} DEPENDS ${patch} ${originals} ${headers} VERBATIM COMMENT "Applying next_release.patch"
  COMMAND ${CMAKE_COMMAND} -E copy_directory ${CMAKE_SOURCE_DIR}/include ${tree}/include
  COMMAND ${CMAKE_COMMAND} -E copy_directory ${CMAKE_SOURCE_DIR}/src ${tree}/src
  COMMAND ${CMAKE_COMMAND} -E env GIT_CEILING_DIRECTORIES=${CMAKE_CURRENT_BINARY_DIR} ${GIT_EXECUTABLE} -C ${tree} apply -C1 ${patch}
  COMMAND ${CMAKE_COMMAND} -E touch ${copies})

set(node_copies ${copies})
list(FILTER node_copies EXCLUDE REGEX "/tree/src/client/")
add_executable(rqlited_next ${CMAKE_SOURCE_DIR}/src/cmd/rqlited/main.c ${node_copies})
target_link_libraries(rqlited_next PRIVATE rq_process)
set_source_files_properties(${copies} PROPERTIES INCLUDE_DIRECTORIES "${tree}/include/internal;${include_folders}")

set(client_copies ${copies})
list(FILTER client_copies INCLUDE REGEX "/tree/src/(client/|format/wire/wire_(lease|pages))")
add_executable(rqlite_next $<TARGET_OBJECTS:rqlite> ${client_copies})
target_link_libraries(rqlite_next PRIVATE rq_shell rq_commit rq_client_pages)
add_dependencies(rqlited_next rqlite_next) # otherwise make could apply the patch for both at the same time
