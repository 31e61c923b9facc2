# modules.cmake — how modules become libraries and tests. A module is linked only with its DEPS, so a call to a module that is not
# below it fails to link.

# What the test scripts build, instead of all targets.
add_custom_target(quick_tests) # all that tools/test runs
add_custom_target(unit_tests)  # the unit tests without the label `long`
add_dependencies(quick_tests unit_tests)
add_custom_target(long_tests)  # the unit tests with the label `long`
add_custom_target(programs)    # all that the tests with real processes run

# rq_module(<name> [DIR <folder>] [SUBDIRS <subfolders…>] DEPS <rq modules and imported libraries…>)
# The C files of src/<name>/ (or DIR) and of its subfolders become the static library rq_<name>. SUBDIRS are listed bottom up: a file
# includes private headers of its own subfolder and of those before it (checked by tools/layers.py).
function(rq_module name)
  cmake_parse_arguments(ARG "" "DIR" "SUBDIRS;DEPS" ${ARGN})
  if(NOT ARG_DIR)
    set(ARG_DIR src/${name})
  endif()
  set(folders ${CMAKE_SOURCE_DIR}/${ARG_DIR})
  foreach(subdir ${ARG_SUBDIRS})
    list(APPEND folders ${CMAKE_SOURCE_DIR}/${ARG_DIR}/${subdir})
  endforeach()
  list(TRANSFORM folders APPEND /*.c OUTPUT_VARIABLE patterns)
  file(GLOB sources CONFIGURE_DEPENDS ${patterns})
  list(FILTER sources EXCLUDE REGEX "/main\\.c$")
  add_library(rq_${name} STATIC ${sources})
  target_include_directories(rq_${name} PUBLIC ${CMAKE_SOURCE_DIR}/include ${CMAKE_SOURCE_DIR}/include/internal)
  target_include_directories(rq_${name} PRIVATE ${folders})
  set_target_properties(rq_${name} PROPERTIES RQ_FOLDERS "${folders}")
  target_link_libraries(rq_${name} PUBLIC rq_flags ${ARG_DEPS})
  add_dependencies(quick_tests rq_${name}) # the structure checks read all libraries
endfunction()

# rq_dependencies(<result> <targets…>): the targets and all that they link, directly or not.
function(rq_dependencies result)
  set(waiting ${ARGN})
  set(seen "")
  while(waiting)
    list(POP_FRONT waiting item)
    if(TARGET ${item} AND NOT item IN_LIST seen)
      get_property(libraries TARGET ${item} PROPERTY LINK_LIBRARIES)
      list(APPEND waiting ${libraries})
    endif()
    list(APPEND seen ${item})
  endwhile()
  list(REMOVE_DUPLICATES seen)
  set(${result} ${seen} PARENT_SCOPE)
endfunction()

# rq_list_modules(<program> [<further modules…>]): writes the names of all modules that these link to <program>.modules in the
# build directory, for tools/symbols.py.
function(rq_list_modules program)
  rq_dependencies(targets ${program} ${ARGN})
  list(FILTER targets INCLUDE REGEX "^rq_")
  foreach(target ${targets})
    get_target_property(folders ${target} RQ_FOLDERS)
    if(folders)
      string(REGEX REPLACE "^rq_" "" name ${target})
      string(APPEND names "${name}\n")
    endif()
  endforeach()
  file(WRITE ${CMAKE_BINARY_DIR}/${program}.modules "${names}")
endfunction()

# What several tests share (tests/support/*.c). It links no module: an object is used only by a test that calls it, and finds what it
# needs in that test's own libraries.
function(rq_test_support)
  file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tests/support/*.c)
  add_library(rq_test_support STATIC ${sources})
  target_include_directories(rq_test_support PRIVATE ${CMAKE_SOURCE_DIR}/include ${CMAKE_SOURCE_DIR}/include/internal ${CMAKE_SOURCE_DIR}/sim)
  target_include_directories(rq_test_support PRIVATE $<TARGET_PROPERTY:rq_db,RQ_FOLDERS>) # for db_content.c
  target_include_directories(rq_test_support SYSTEM PRIVATE ${OPENSSL_INCLUDE_DIRS} $<TARGET_PROPERTY:rq_sqlite,INTERFACE_INCLUDE_DIRECTORIES>)
  target_link_libraries(rq_test_support PUBLIC rq_flags PkgConfig::CMOCKA)
endfunction()

# rq_tests(<module> LINK <libraries…> LONG <names…>): every tests/unit/<module>/test_NAME.c becomes one cmocka program that is linked
# with that module (and, for I/O modules, an environment) only. LONG names those that take more than five seconds with sanitizers, and
# the searches that try only a sample with them (tests/support/sampling.h). They get the label `long`.
function(rq_tests module)
  cmake_parse_arguments(ARG "" "DIR" "LINK;LONG" ${ARGN})
  list(TRANSFORM ARG_LONG PREPEND test_)
  if(NOT ARG_DIR)
    set(ARG_DIR tests/unit/${module})
  endif()
  get_target_property(folders rq_${module} RQ_FOLDERS)
  file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/${ARG_DIR}/test_*.c)
  foreach(source ${sources})
    get_filename_component(stem ${source} NAME_WE)
    set(target ${module}_${stem})
    add_executable(${target} ${source})
    target_include_directories(${target} PRIVATE ${folders} ${CMAKE_SOURCE_DIR}/tests/support ${CMAKE_SOURCE_DIR}/sim)
    target_link_libraries(${target} PRIVATE rq_test_support rq_${module} ${ARG_LINK} PkgConfig::CMOCKA)
    add_test(NAME ${module}/${stem} COMMAND ${target} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    set_tests_properties(${module}/${stem} PROPERTIES TIMEOUT 600 LABELS unit)
    if(stem IN_LIST ARG_LONG)
      set_tests_properties(${module}/${stem} PROPERTIES LABELS "unit;long" COST 100)
      add_dependencies(long_tests ${target})
    else()
      add_dependencies(unit_tests ${target})
    endif()
  endforeach()
endfunction()
