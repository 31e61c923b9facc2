# Tests that look at the structure itself. They read the static libraries of this build directory.
add_test(NAME structure/layers
  COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/layers.py --build ${CMAKE_BINARY_DIR})
add_test(NAME structure/symbols
  COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/symbols.py ${CMAKE_BINARY_DIR})
add_test(NAME structure/facts COMMAND ${CMAKE_SOURCE_DIR}/tools/pytest ${CMAKE_SOURCE_DIR}/tests/compat/test_facts.py --show-capture=no)
add_test(NAME structure/citations COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/citations.py)
add_test(NAME structure/mutants COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/mutants --check)
add_test(NAME structure/jobs COMMAND ${CMAKE_SOURCE_DIR}/tools/pytest ${CMAKE_SOURCE_DIR}/tests/test_jobs.py)
set_tests_properties(structure/jobs structure/mutants structure/layers structure/symbols structure/facts structure/citations PROPERTIES LABELS structure)

# The modules of the web console that need no browser.
find_program(NODE_PROGRAM node)
if(NODE_PROGRAM)
  add_test(NAME console/modules COMMAND ${NODE_PROGRAM} ${CMAKE_SOURCE_DIR}/tests/unit/console/modules.mjs)
  set_tests_properties(console/modules PROPERTIES LABELS unit)
endif()

# The tests with real processes run with tools/pytest. ctest knows only those that find a mutant (tools/mutants).
add_test(NAME process/extensions
  COMMAND ${CMAKE_SOURCE_DIR}/tools/pytest --build=${CMAKE_BINARY_DIR} ${CMAKE_SOURCE_DIR}/tests/integration/sql/test_extensions.py)
add_test(NAME process/ownership
  COMMAND ${CMAKE_SOURCE_DIR}/tools/pytest --build=${CMAKE_BINARY_DIR}
          ${CMAKE_SOURCE_DIR}/tests/integration/storage/test_ownership.py::test_late_upload_does_not_replace_a_newer_backup)
set_tests_properties(process/extensions process/ownership PROPERTIES LABELS process)

add_subdirectory(next)

add_executable(plain_sqlite integration/sql/plain_sqlite.c) # for test_differential.py
target_link_libraries(plain_sqlite PRIVATE rq_flags rq_sqlite)

# Programs with a node and the system's SQLite, for test_node_sqlite.py.
pkg_check_modules(PROGRAM_SQLITE IMPORTED_TARGET sqlite3)
if(PROGRAM_SQLITE_FOUND AND TARGET rqlite_node_shared)
  add_executable(node_threads integration/programs/node_threads.c)
  add_executable(example_counter ${CMAKE_SOURCE_DIR}/docs/use/examples/library/counter.c)
  foreach(target node_threads example_counter)
    target_link_libraries(${target} PRIVATE rq_flags rqlite_node_shared PkgConfig::PROGRAM_SQLITE Threads::Threads)
  endforeach()
endif()

foreach(target rqlited_next plain_sqlite rqlite_node_shared node_threads example_counter)
  if(TARGET ${target})
    add_dependencies(programs ${target})
  endif()
endforeach()
