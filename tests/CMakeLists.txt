# Tests that look at the structure itself. They read the static libraries of this build directory.
find_package(Python3 COMPONENTS Interpreter REQUIRED)

add_test(NAME structure/layers
  COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/layers.py --build ${CMAKE_BINARY_DIR})
add_test(NAME structure/symbols
  COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/symbols.py ${CMAKE_BINARY_DIR})
add_test(NAME structure/exchanges COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tests/compat/test_exchange.py)
add_test(NAME structure/facts COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tests/compat/test_facts.py)
add_test(NAME structure/citations COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/citations.py)
add_test(NAME structure/mutants COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/mutants --check)
set_tests_properties(structure/mutants structure/layers structure/symbols structure/exchanges structure/facts structure/citations PROPERTIES LABELS structure)

# Real processes on loopback. Each keeps about one core busy, and waits for much else: it takes two of the jobs of ctest.
function(rq_process_test name script)
  if(NOT EXISTS ${CMAKE_SOURCE_DIR}/tests/${script})
    return()
  endif()
  add_test(NAME process/${name} COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tests/${script} ${ARGN})
  set_tests_properties(process/${name} PROPERTIES LABELS process PROCESSORS 2 TIMEOUT 600)
endfunction()

# Those that mostly wait.
function(rq_waiting_test name)
  rq_process_test(${name} ${ARGN})
  set_tests_properties(process/${name} PROPERTIES PROCESSORS 1)
endfunction()

# Those with limits of time that a busy machine can exceed run alone.
function(rq_timed_test name)
  rq_process_test(${name} ${ARGN})
  set_tests_properties(process/${name} PROPERTIES RUN_SERIAL ON)
endfunction()

# Inputs that once failed. The longer ones run by hand: tools/cases.
rq_process_test(cases ../tools/cases $<TARGET_FILE:rqlited> --quick --timed no)
rq_timed_test(cases_timed ../tools/cases $<TARGET_FILE:rqlited> --quick --timed yes)
# The memory of a program with sanitizers cannot be limited; the long tests run without them.
rq_process_test(cases_memory ../tools/cases $<TARGET_FILE:rqlited> 50)
set_tests_properties(process/cases_memory PROPERTIES LABELS "process;long")
add_dependencies(long_tests rqlited)
rq_timed_test(bad_input integration/bad_input.py $<TARGET_FILE:rqlited>)
rq_timed_test(diagnostics integration/diagnostics.py $<TARGET_FILE:rqlited>)
rq_process_test(compat compat/run.py --daemon $<TARGET_FILE:rqlited>)
rq_timed_test(cluster integration/cluster.py $<TARGET_FILE:rqlited> --rounds 3)
rq_timed_test(pause integration/cluster.py $<TARGET_FILE:rqlited> --rounds 2 --pause)
rq_timed_test(syncs integration/cluster.py $<TARGET_FILE:rqlited> --syncs)
set_tests_properties(process/syncs PROPERTIES SKIP_RETURN_CODE 77)
rq_waiting_test(cluster_start integration/cluster_start.py $<TARGET_FILE:rqlited>)
rq_waiting_test(facts integration/daemon_facts.py $<TARGET_FILE:rqlited>)
rq_waiting_test(members integration/members.py $<TARGET_FILE:rqlited>)
rq_waiting_test(discovery integration/discovery.py $<TARGET_FILE:rqlited>)
rq_process_test(keys integration/keys.py $<TARGET_FILE:rqlited>)
rq_process_test(transaction_rules integration/transaction_rules.py $<TARGET_FILE:rqlited>)
rq_process_test(transactions integration/transactions.py $<TARGET_FILE:rqlited>)
rq_timed_test(levels integration/read_levels.py $<TARGET_FILE:rqlited>)
rq_process_test(load integration/load.py $<TARGET_FILE:rqlited> --mb 20)
rq_process_test(round_trip integration/round_trip.py $<TARGET_FILE:rqlited> --databases 8)
rq_process_test(real_files integration/round_trip.py $<TARGET_FILE:rqlited> --file /usr/share/proj/proj.db)
add_executable(plain_sqlite integration/plain_sqlite.c)
target_link_libraries(plain_sqlite PRIVATE rq_flags rq_sqlite)
rq_process_test(differential integration/differential.py $<TARGET_FILE:rqlited>)
rq_process_test(snapshots integration/snapshots.py $<TARGET_FILE:rqlited> --kills 3)
rq_waiting_test(repair integration/repair.py $<TARGET_FILE:rqlited>)
rq_process_test(kills integration/kills.py $<TARGET_FILE:rqlited> --rounds 2 --seed 1)
rq_waiting_test(triggers integration/snapshot_triggers.py $<TARGET_FILE:rqlited>)
rq_waiting_test(recovery integration/recovery.py $<TARGET_FILE:rqlited>)
rq_process_test(other_sqlite_processes integration/other_sqlite_processes.py $<TARGET_FILE:rqlited>)
rq_waiting_test(auto_maintenance integration/auto_maintenance.py $<TARGET_FILE:rqlited>)
rq_waiting_test(idle ../tools/bench/idle.py $<TARGET_FILE:rqlited> --minutes 0.5 --percent 1) # sanitizers double the time
set_tests_properties(process/idle PROPERTIES SKIP_RETURN_CODE 77 ENVIRONMENT RQ_TEST_FOLDER=) # counts bytes towards a disk
rq_waiting_test(shutdown integration/shutdown.py $<TARGET_FILE:rqlited>)
rq_waiting_test(auth integration/auth.py $<TARGET_FILE:rqlited>)
rq_waiting_test(https integration/https.py $<TARGET_FILE:rqlited>)
# The web console in Chromium; needs Debian's chromium and chromium-driver. All its tests: tests/integration/console.py.
rq_process_test(console integration/console.py $<TARGET_FILE:rqlited> --quick --cache ${CMAKE_BINARY_DIR}/axe)
set_tests_properties(process/console PROPERTIES SKIP_RETURN_CODE 77)

# Its modules that need no browser.
find_program(NODE_PROGRAM node)
if(NODE_PROGRAM)
  add_test(NAME console/modules COMMAND ${NODE_PROGRAM} ${CMAKE_SOURCE_DIR}/tests/unit/console/modules.mjs)
  set_tests_properties(console/modules PROPERTIES LABELS unit)
endif()

# Client libraries from their registries, kept in this build directory; skipped where a registry is out of reach.
foreach(library python sqlalchemy20 sqlalchemy21 javascript libsql_js libsql_python)
  rq_process_test(client_${library} clients/run.py $<TARGET_FILE:rqlited> --library ${library} --cache ${CMAKE_BINARY_DIR}/clients)
  set_tests_properties(process/client_${library} PROPERTIES SKIP_RETURN_CODE 77)
endforeach()
rq_waiting_test(log_archive integration/log_archive.py $<TARGET_FILE:rqlited> $<TARGET_FILE:rqlite> --store files --restores 1)
# Object stores from packages, kept in this build directory.
foreach(part files moto minio gcs)
  rq_waiting_test(object_store_${part} integration/object_store.py $<TARGET_FILE:rqlited> --part ${part} --cache ${CMAKE_BINARY_DIR}/object_store)
  set_tests_properties(process/object_store_${part} PROPERTIES SKIP_RETURN_CODE 77)
endforeach()
rq_process_test(restore_kills integration/restore_kills.py $<TARGET_FILE:rqlited> --seed 1 --rounds 3 --megabytes 10)
rq_waiting_test(extensions integration/extensions.py $<TARGET_FILE:rqlited> --quick)
rq_waiting_test(monitoring integration/monitoring.py $<TARGET_FILE:rqlited>)
rq_waiting_test(otlp integration/otlp.py $<TARGET_FILE:rqlited> --quick --cache ${CMAKE_BINARY_DIR}/otlp)
set_tests_properties(process/otlp PROPERTIES SKIP_RETURN_CODE 77)
rq_waiting_test(queued integration/queued.py $<TARGET_FILE:rqlited>)
rq_waiting_test(changes integration/changes.py $<TARGET_FILE:rqlited>)
rq_timed_test(stream integration/stream.py $<TARGET_FILE:rqlited>)
rq_process_test(backup integration/backup.py $<TARGET_FILE:rqlited>)
rq_waiting_test(backup_on_disk integration/backup.py $<TARGET_FILE:rqlited> --on-disk --megabytes 40)

# Chaos in network namespaces; needs root, iproute2, nftables.
rq_waiting_test(chaos_checkers ../jepsen/test_checkers.py)
rq_timed_test(chaos ../jepsen/run --seconds 15 --binary $<TARGET_FILE:rqlited> --rqsim $<TARGET_FILE:rqsim>)
set_tests_properties(process/chaos PROPERTIES SKIP_RETURN_CODE 77)
rq_waiting_test(node_tls integration/node_tls.py $<TARGET_FILE:rqlited>)
rq_process_test(raft_port integration/raft_port.py $<TARGET_FILE:rqlited>)
rq_process_test(quick_start integration/quick_start.py $<TARGET_FILE:rqlited>)
rq_process_test(examples integration/examples.py $<TARGET_FILE:rqlited>)
set_tests_properties(process/quick_start process/examples PROPERTIES SKIP_RETURN_CODE 77 RESOURCE_LOCK port_4001)
rq_process_test(entrypoint integration/entrypoint.py)
rq_process_test(containers integration/containers.py $<TARGET_FILE:rqlited>)
set_tests_properties(process/containers PROPERTIES SKIP_RETURN_CODE 77)
rq_timed_test(rolling integration/rolling.py $<TARGET_FILE:rqlited>)
rq_waiting_test(bench integration/bench.py $<TARGET_FILE:rqlited> $<TARGET_FILE:rqbench>)
rq_waiting_test(shell_requests integration/shell_requests.py $<TARGET_FILE:rqlite>)
rq_waiting_test(shell_terminal integration/shell_terminal.py $<TARGET_FILE:rqlite>)
rq_waiting_test(shell_sessions integration/shell_sessions.py $<TARGET_FILE:rqlited> $<TARGET_FILE:rqlite>)

# The longest begin first; none of them is left over at the end.
set_tests_properties(process/load process/cases process/idle process/discovery process/console process/shutdown process/recovery
  PROPERTIES COST 60)
