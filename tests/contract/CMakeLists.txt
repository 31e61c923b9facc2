# One list of cases, linked once per environment.
set(contract_sources env_contract.c contract_time.c contract_file.c contract_link.c contract_stream.c
    contract_ends.c contract_proc.c)

# rq_contract(<name> ENV <library of the environment…> WITH <further sources>)
function(rq_contract name)
  cmake_parse_arguments(ARG "" "" "ENV;WITH" ${ARGN})
  add_executable(contract_${name} contract_${name}.c ${contract_sources} ${ARG_WITH})
  target_include_directories(contract_${name} PRIVATE ${CMAKE_SOURCE_DIR}/sim)
  target_link_libraries(contract_${name} PRIVATE ${ARG_ENV})
  add_test(NAME contract/${name} COMMAND contract_${name} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
  set_tests_properties(contract/${name} PROPERTIES TIMEOUT 300 LABELS contract)
  add_dependencies(quick_tests contract_${name})
endfunction()

if(BUILD_TESTING)
  rq_contract(uv ENV rq_env_uv WITH contract_workers.c contract_load.c contract_syscalls.c)
  target_include_directories(contract_uv PRIVATE $<TARGET_PROPERTY:rq_env_uv,RQ_FOLDERS>)
  target_compile_definitions(contract_uv PRIVATE RQ_PORTABLE=$<BOOL:${RQ_PORTABLE}>)
  rq_contract(sim ENV rq_env_sim WITH contract_sim_driver.c)
  rq_contract(tls ENV rq_tls rq_env_sim WITH contract_sim_driver.c) # the filter, over it
endif()
