cmake_minimum_required(VERSION 4.4)
file(STRINGS VERSION release LIMIT_COUNT 1)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS VERSION)
project(rqlited VERSION ${release} LANGUAGES C)

if((CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_COMPILER_VERSION VERSION_LESS 16) OR
   (CMAKE_C_COMPILER_ID STREQUAL "Clang" AND CMAKE_C_COMPILER_VERSION VERSION_LESS 22))
  message(FATAL_ERROR "The build needs GCC 16 or Clang 22, but ${CMAKE_C_COMPILER} has version ${CMAKE_C_COMPILER_VERSION}. "
                      "Delete the build directory, and see docs/use/install.md#build-from-source.")
endif()
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
set(CMAKE_C_FLAGS_RELEASE "-O2 -g") # ASSERT stays on in every build
if(NOT CMAKE_BUILD_TYPE AND NOT CMAKE_CONFIGURATION_TYPES) # CMake's own default does not optimize
  set_property(CACHE CMAKE_BUILD_TYPE PROPERTY VALUE RelWithDebInfo)
endif()

option(BUILD_TESTING "build the tests and the simulator; they assume all optional features" OFF)
option(RQ_WERROR "warnings are errors" OFF)
option(RQ_FUZZ "build fuzz targets (clang)" OFF)
option(RQ_COVERAGE "counters for coverage" OFF)
option(RQ_HARDEN "hardening flags" OFF)
option(RQ_LTO "link-time optimization: the request path calls many small functions of other modules" OFF)
option(RQ_LLD "link with lld if it is installed: there are more than 150 test programs" OFF)
option(RQ_SMALL "optimize for size in the modules that are not on the path of reads and writes" OFF)
option(RQ_PORTABLE "on Linux, use the code for other systems (src/env/platform)" OFF)
set(RQ_SANITIZE "" CACHE STRING "sanitizers, comma-separated")
set(RQ_VERSION "v10.11.2") # the version of rqlite that is reported to clients

include(CTest)
include(tools/cmake/modules.cmake)
include(tools/cmake/dependencies.cmake)

# Installed files refer to each other by relative paths, so that the installed tree can be moved.
include(GNUInstallDirs)
cmake_path(RELATIVE_PATH CMAKE_INSTALL_FULL_LIBDIR BASE_DIRECTORY ${CMAKE_INSTALL_FULL_BINDIR} OUTPUT_VARIABLE bindir_to_libdir)
cmake_path(RELATIVE_PATH CMAKE_INSTALL_FULL_INCLUDEDIR BASE_DIRECTORY ${CMAKE_INSTALL_FULL_LIBDIR} OUTPUT_VARIABLE libdir_to_includedir)
option(CMAKE_INSTALL_RPATH_USE_LINK_PATH "installed files keep the paths of libraries that are outside the system's folders" ON)

# rq_append_supported(<list> <options…>): appends those options that the compiler accepts for its processor without a warning.
include(CheckCCompilerFlag)
function(rq_append_supported list)
  set(CMAKE_REQUIRED_FLAGS -Werror)
  foreach(option ${ARGN})
    string(MAKE_C_IDENTIFIER RQ_HAS${option} supported)
    check_c_compiler_flag(${option} ${supported})
    if(${supported})
      list(APPEND ${list} ${option})
    endif()
  endforeach()
  set(${list} ${${list}} PARENT_SCOPE)
endfunction()

# Flags that all modules share.
add_library(rq_flags INTERFACE)
target_compile_options(rq_flags INTERFACE
  -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wmissing-prototypes -Wstrict-prototypes
  -Wswitch-enum -Wformat=2 -Wvla -Wundef -fno-omit-frame-pointer -fno-strict-aliasing -ffp-contract=off
  -fPIC -fvisibility=hidden) # the same objects serve the programs and a shared library
target_compile_definitions(rq_flags INTERFACE _DEFAULT_SOURCE) # glibc hides POSIX in strict C23; other systems do not
if(RQ_WERROR)
  target_compile_options(rq_flags INTERFACE -Werror)
endif()
if(RQ_SANITIZE)
  target_compile_options(rq_flags INTERFACE -fsanitize=${RQ_SANITIZE} -fno-sanitize-recover=all)
  target_link_options(rq_flags INTERFACE -fsanitize=${RQ_SANITIZE} -fno-sanitize-recover=all)
endif()
if(RQ_FUZZ)
  target_compile_options(rq_flags INTERFACE -fsanitize=fuzzer-no-link)
endif()
if(RQ_COVERAGE)
  target_compile_options(rq_flags INTERFACE --coverage)
  target_link_options(rq_flags INTERFACE --coverage)
endif()
if(RQ_LLD)
  find_program(LLD_PROGRAM ld.lld)
  if(LLD_PROGRAM)
    target_link_options(rq_flags INTERFACE -fuse-ld=lld)
  endif()
endif()
if(RQ_HARDEN)
  set(hardening_options -D_FORTIFY_SOURCE=2 -fstack-protector-strong)
  rq_append_supported(hardening_options -fstack-clash-protection -fcf-protection -mbranch-protection=standard)
  target_compile_options(rq_flags INTERFACE ${hardening_options})
  target_link_options(rq_flags INTERFACE $<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-pie> -Wl,-z,relro,-z,now,-z,noexecstack)
endif()

# Options for SQLite and the simulated environment, and with RQ_LTO for all code. On x86, gcc clears and copies structs with "rep"
# instructions, which take long to start; memset and memcpy are faster.
set(speed_options -fno-plt)
rq_append_supported(speed_options -mstringop-strategy=libcall)

include(tools/cmake/sqlite.cmake)
rq_report_dependencies()

if(RQ_LTO) # only for the targets below: with link-time optimization, SQLite would be compiled again for each program
  include(CheckIPOSupported)
  check_ipo_supported(RESULT CMAKE_INTERPROCEDURAL_OPTIMIZATION)
  target_compile_options(rq_flags INTERFACE ${speed_options})
endif()

# The modules, lowest first. Pure modules use only util; I/O modules use env and pure modules; node connects them.
# tools/cmake/modules.cmake explains the arguments.
rq_module(util DEPS PkgConfig::ZLIB)
rq_module(env DEPS rq_util)
rq_module(raft DEPS rq_util)
rq_module(json DIR src/format/json DEPS rq_util PkgConfig::CJSON m)
rq_module(sql DIR src/format/sql DEPS rq_util)
rq_module(http DIR src/format/http DEPS rq_util)
rq_module(config DIR src/format/config DEPS rq_http rq_json rq_util)
rq_module(wire DIR src/format/wire DEPS rq_util PkgConfig::OPENSSL)
rq_module(import DIR src/format/import DEPS rq_json rq_wire rq_util m ${Iconv_LIBRARIES})
rq_module(websocket DIR src/format/websocket DEPS rq_util PkgConfig::OPENSSL ${WSLAY_LIBRARY})
target_include_directories(rq_websocket SYSTEM PRIVATE ${WSLAY_INCLUDE_DIR})
rq_module(hrana DIR src/format/hrana DEPS rq_json rq_sql rq_wire rq_util)
rq_module(auth DEPS rq_config rq_wire rq_util PkgConfig::CJSON PkgConfig::OPENSSL ${CRYPT_LIBRARY})
target_include_directories(rq_auth SYSTEM PRIVATE ${CRYPT_INCLUDE_DIR})
rq_module(auth_queue DIR src/auth/queue DEPS rq_env rq_auth rq_util)

# Storage, and the node.
rq_module(log_store DIR src/storage/log_store DEPS rq_env rq_wire rq_util)
rq_module(snapshot_store DIR src/storage/snapshot_store DEPS rq_env rq_util PkgConfig::ZSTD PkgConfig::OPENSSL)
rq_module(db DIR src/storage/db SUBDIRS btree vfs sql snapshot entry migration write DEPS rq_json rq_env rq_wire rq_sql rq_util rq_sqlite PkgConfig::OPENSSL PkgConfig::PCRE2 m)
rq_module(catalog DIR src/storage/catalog DEPS rq_env rq_wire rq_util)
rq_module(cdc DIR src/storage/cdc DEPS rq_env rq_json rq_util)
rq_module(health DIR src/node/health DEPS rq_env rq_util)
rq_module(peer DIR src/node/peer DEPS rq_env rq_wire rq_util PkgConfig::OPENSSL)
rq_module(node SUBDIRS replication membership slot request forward read write apply dispatch snapshot load migration database speed DEPS rq_catalog rq_cdc rq_json rq_raft rq_log_store rq_snapshot_store rq_db rq_health rq_peer rq_auth_queue rq_auth rq_wire rq_env rq_util PkgConfig::OPENSSL)

# The HTTP API.
rq_module(console DIR src/api/console DEPS rq_util)
# The files of the web console and the OpenAPI description, as C arrays.
file(GLOB console_web CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/src/api/console/web/*)
add_custom_command(OUTPUT console_files.c DEPENDS ${console_web} docs/reference/openapi.yaml tools/console
  COMMAND Python3::Interpreter ${CMAKE_SOURCE_DIR}/tools/console ${CMAKE_SOURCE_DIR}/src/api/console/web
    ${CMAKE_SOURCE_DIR}/docs/reference/openapi.yaml console_files.c)
target_sources(rq_console PRIVATE ${CMAKE_BINARY_DIR}/console_files.c)
rq_module(api SUBDIRS server codec queue db transaction hrana admin DEPS rq_console rq_import rq_websocket rq_hrana rq_node rq_auth_queue rq_auth rq_http rq_json rq_sql rq_wire rq_env rq_util PkgConfig::CJSON)
# Versions for /licenses, of libraries that the api module cannot query.
foreach(library UV URING CJSON CRYPT CURL CARES OPENSSL PCRE2 EXPAT LIBARCHIVE ZSTD ZLIB)
  set_property(SOURCE src/api/admin/api_licenses.c APPEND PROPERTY COMPILE_DEFINITIONS "RQ_${library}_VERSION=\"${${library}_VERSION}\"")
endforeach()

# The environment of a real process.
rq_module(tls DIR src/env/tls DEPS rq_env rq_util PkgConfig::OPENSSL)
rq_module(fetch DIR src/env/fetch DEPS rq_env rq_util PkgConfig::CURL PkgConfig::CARES Threads::Threads)
target_compile_definitions(rq_fetch PRIVATE CARES_NO_DEPRECATED) # the c-ares of Debian 12 lacks the replacements
rq_module(platform DIR src/env/platform DEPS rq_util PkgConfig::UV $<TARGET_NAME_IF_EXISTS:PkgConfig::URING>)
target_compile_definitions(rq_platform PRIVATE $<$<BOOL:${RQ_PORTABLE}>:RQ_PORTABLE>)
rq_module(env_uv DIR src/env/uv DEPS rq_fetch rq_platform rq_env rq_util PkgConfig::UV Threads::Threads)

# The services around a node, and the daemon that starts them.
rq_module(disco DIR src/service/cluster/disco DEPS rq_config rq_env rq_http rq_json rq_util)
rq_module(age DIR src/service/backup/age DEPS rq_env PkgConfig::OPENSSL)
rq_module(objstore DIR src/service/backup/objstore DEPS rq_age rq_config rq_env rq_http rq_json rq_util PkgConfig::OPENSSL $<TARGET_NAME_IF_EXISTS:PkgConfig::EXPAT>)
rq_module(otlp DIR src/service/monitor/otlp DEPS rq_env rq_http rq_json rq_util)
rq_module(unpack DIR src/service/extensions/unpack DEPS rq_util $<TARGET_NAME_IF_EXISTS:PkgConfig::LIBARCHIVE>)
rq_module(cli DIR src/format/cli DEPS rq_http rq_util)
rq_module(archive DIR src/service/backup/archive DEPS rq_node rq_objstore)
rq_module(backup DIR src/service/backup DEPS rq_api rq_archive rq_objstore)
rq_module(history DIR src/service/history DEPS rq_api rq_archive)
rq_module(recovery DIR src/service/recovery DEPS rq_backup)
rq_module(http_client DIR src/service/http_client DEPS rq_env rq_http rq_util)
rq_module(cluster DIR src/service/cluster DEPS rq_node rq_http_client rq_disco)
rq_module(capture DIR src/service/capture DEPS rq_cdc rq_config rq_db rq_http rq_json PkgConfig::PCRE2)
rq_module(monitor DIR src/service/monitor DEPS rq_api rq_otlp rq_tls)
rq_module(extensions DIR src/service/extensions DEPS rq_db rq_unpack PkgConfig::OPENSSL)
rq_module(offline DIR src/service/offline DEPS rq_node)
rq_module(daemon DEPS rq_backup rq_recovery rq_history rq_cluster rq_capture rq_monitor rq_extensions rq_cli)
rq_module(runner DIR src/daemon/runner DEPS rq_daemon rq_env_uv rq_platform)

# Clients, libraries, the mount, and the code of the programs.
rq_module(client_pages DIR src/client/pages DEPS rq_wire rq_util)
rq_module(client_lease DIR src/client/lease DEPS rq_client_pages rq_wire rq_util)
rq_module(stepwise DIR src/client/stepwise DEPS rq_json rq_sql rq_util)
rq_module(local DIR src/lib/rqlite-node/local DEPS rq_client_pages rq_node)
rq_module(embed DIR src/lib/rqlite-node/embed DEPS rq_local rq_runner)
rq_module(process DIR src/cmd/rqlited SUBDIRS cluster DEPS rq_offline rq_runner)
target_include_directories(rq_process SYSTEM PRIVATE ${CRYPT_INCLUDE_DIR})
rq_module(client_http DIR src/client/http DEPS rq_client_lease rq_client_pages rq_http rq_util PkgConfig::OPENSSL Threads::Threads ${CMAKE_DL_LIBS})
rq_module(mount_replica DIR src/mount/replica DEPS rq_client_pages rq_env rq_wire rq_util)
rq_module(client_vfs DIR src/client/vfs DEPS rq_client_pages rq_sqlite Threads::Threads)
rq_module(lib_rqlite DIR src/lib/rqlite DEPS rq_client_vfs rq_client_http)
rq_module(node_vfs DIR src/lib/rqlite-node/node_vfs DEPS rq_client_vfs rq_embed rq_local rq_http)
rq_module(shell_text DIR src/cmd/rqlite/text DEPS rq_import rq_http rq_json rq_sql rq_util rq_sqlite)
if(RQ_HAS_SUPERVISOR)
  rq_module(supervisor DIR src/client/supervisor DEPS rq_client_http rq_env_uv rq_platform rq_json)
else()
  add_library(rq_supervisor INTERFACE)
endif()
if(RQ_HAS_MOUNT)
  rq_module(mount_fuse DIR src/mount/fuse DEPS rq_mount_replica rq_supervisor rq_client_http rq_env_uv rq_cli rq_json)
  target_include_directories(rq_mount_fuse SYSTEM PRIVATE ${FUSE_INCLUDE_DIRS})
else()
  add_library(rq_mount_fuse INTERFACE)
endif()
rq_module(shell DIR src/cmd/rqlite SUBDIRS terminal session postgres commands input run DEPS rq_mount_fuse rq_supervisor rq_stepwise rq_shell_text rq_platform rq_fetch rq_client_http rq_wire rq_json rq_sql rq_util rq_sqlite PkgConfig::EDIT PkgConfig::OPENSSL)
target_include_directories(rq_shell SYSTEM PRIVATE ${LIBPQ_INCLUDE_DIRS})
rq_module(bench DIR src/cmd/rqbench DEPS rq_env_uv rq_tls rq_http_client rq_json rq_cli rq_wire rq_util m)

# The simulator.
rq_module(env_sim DIR sim/env DEPS rq_env rq_util)
target_include_directories(rq_env_sim PUBLIC ${CMAKE_SOURCE_DIR}/sim) # "env/world.h"
if(RQ_SANITIZE)
  target_compile_definitions(rq_env_sim PRIVATE RQ_SANITIZED)
endif()
target_compile_options(rq_env_sim PRIVATE ${speed_options})
rq_module(sim DIR sim SUBDIRS common oracle peer cluster history client mount application fault exchange scenario explain DEPS rq_env_sim rq_daemon rq_offline rq_local rq_mount_replica rq_stepwise rq_client_lease rq_client_pages PkgConfig::CJSON PkgConfig::PCRE2 PkgConfig::ZLIB m)
# The HTTP exchanges that the simulator replays are compiled in, so that rqsim runs without the source tree.
file(GLOB exchanges CONFIGURE_DEPENDS sim/exchange/files/*.txt tests/compat/exchanges/*.txt)
list(APPEND exchanges ${CMAKE_SOURCE_DIR}/tests/compat/deviations.txt)
add_custom_command(OUTPUT sim_exchange_files.c DEPENDS ${exchanges} sim/exchange/embed.cmake VERBATIM
  COMMAND ${CMAKE_COMMAND} "-DFILES=${exchanges}" -DOUTPUT=sim_exchange_files.c -P ${CMAKE_SOURCE_DIR}/sim/exchange/embed.cmake)
target_sources(rq_sim PRIVATE ${CMAKE_BINARY_DIR}/sim_exchange_files.c)

# Only these files depend on the optional features and on the layout of the installation.
list(JOIN rq_features " " features)
set_property(SOURCE src/api/admin/api_licenses.c src/cmd/rqlite/main.c src/daemon/runner/runner.c
  src/service/backup/objstore/objstore.c src/service/backup/objstore/objstore_xml.c src/service/extensions/unpack/unpack.c
  src/cmd/rqlite/postgres/pg_source.c
  APPEND PROPERTY COMPILE_DEFINITIONS "RQ_FEATURES=\"${features}\"" RQ_HAS_MOUNT=${RQ_HAS_MOUNT} RQ_HAS_SUPERVISOR=${RQ_HAS_SUPERVISOR}
  RQ_HAS_OBJECT_STORES=${RQ_HAS_OBJECT_STORES} RQ_HAS_EXTENSION_ARCHIVES=${RQ_HAS_EXTENSION_ARCHIVES} RQ_HAS_POSTGRES=${RQ_HAS_POSTGRES})
set_property(SOURCE src/cmd/rqlite/run/launch.c APPEND PROPERTY COMPILE_DEFINITIONS "RQ_BINDIR_TO_LIBDIR=\"${bindir_to_libdir}\"")

if(RQ_SMALL)
  foreach(module console disco age objstore otlp unpack cli archive backup recovery history http_client cluster monitor health extensions offline daemon
          runner process fetch)
    target_compile_options(rq_${module} PRIVATE -Os)
  endforeach()
  file(GLOB rarely_used src/api/admin/*.c src/node/membership/*.c src/node/snapshot/*.c src/node/load/*.c src/node/speed/*.c
       src/node/node_health*.c)
  set_source_files_properties(${rarely_used} PROPERTIES COMPILE_OPTIONS -Os)
endif()

# <rq_commit.h>, for -version.
set(commit_header ${CMAKE_BINARY_DIR}/generated/rq_commit.h)
add_custom_target(commit_header BYPRODUCTS ${commit_header}
  COMMAND ${CMAKE_COMMAND} -DSOURCE=${CMAKE_SOURCE_DIR} -DOUTPUT=${commit_header} -P ${CMAKE_SOURCE_DIR}/tools/cmake/commit.cmake)
add_library(rq_commit INTERFACE)
target_include_directories(rq_commit INTERFACE ${CMAKE_BINARY_DIR}/generated)
add_dependencies(rq_commit commit_header)
foreach(module runner embed)
  target_link_libraries(rq_${module} PRIVATE rq_commit)
  target_compile_definitions(rq_${module} PRIVATE RQ_VERSION="${RQ_VERSION}" RQ_RELEASE="${PROJECT_VERSION}")
endforeach()

# The programs.
add_executable(rqlited src/cmd/rqlited/main.c)
target_link_libraries(rqlited PRIVATE rq_process)
rq_list_modules(rqlited rq_local)
add_executable(rqlite src/cmd/rqlite/main.c)
target_link_libraries(rqlite PRIVATE rq_shell rq_commit)
target_include_directories(rqlite PRIVATE $<TARGET_PROPERTY:rq_shell,RQ_FOLDERS>)
target_compile_definitions(rqlite PRIVATE RQ_VERSION="${RQ_VERSION}" RQ_RELEASE="${PROJECT_VERSION}")
add_executable(rqbench src/cmd/rqbench/main.c)
target_link_libraries(rqbench PRIVATE rq_bench)
add_executable(rqsim sim/main.c)
target_link_libraries(rqsim PRIVATE rq_sim)
get_target_property(folders rq_sim RQ_FOLDERS)
target_include_directories(rqsim PRIVATE ${folders})

# The libraries for applications, and the files for their find_package(rqlite).
include(tools/cmake/librqlite.cmake)
include(tools/cmake/librqlite-node.cmake)
include(CMakePackageConfigHelpers)
configure_file(tools/cmake/rqlite-config.cmake.in rqlite-config.cmake @ONLY)
write_basic_package_version_file(rqlite-config-version.cmake COMPATIBILITY SameMajorVersion)
install(FILES ${CMAKE_BINARY_DIR}/rqlite-config.cmake ${CMAKE_BINARY_DIR}/rqlite-config-version.cmake
  DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/rqlite COMPONENT libraries)

install(TARGETS rqlited rqlite rqbench RUNTIME)
file(GLOB manual_pages CONFIGURE_DEPENDS docs/man/*.1)
if(BUILD_TESTING)
  install(TARGETS rqsim RUNTIME)
else()
  set_target_properties(rqsim rq_sim rq_env_sim PROPERTIES EXCLUDE_FROM_ALL ON)
  list(FILTER manual_pages EXCLUDE REGEX "/rqsim\\.1$")
endif()
install(FILES ${manual_pages} DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
install(FILES docs/man/rqlite_node.3 DESTINATION ${CMAKE_INSTALL_MANDIR}/man3 COMPONENT libraries)
install(FILES tools/completion/rqlite DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)

if(BUILD_TESTING)
  add_dependencies(quick_tests rqlited rqlite rqbench rqsim)
  add_dependencies(programs rqlited rqlite rqbench rqsim)
  rq_test_support()
  rq_tests(util)
  rq_tests(raft LONG safety)
  rq_tests(json)
  rq_tests(sql)
  rq_tests(http)
  rq_tests(config)
  rq_tests(wire LINK rq_raft)
  rq_tests(import LONG forms)
  rq_tests(hrana)
  rq_tests(auth)
  rq_tests(env LINK rq_env_sim)
  rq_tests(platform)
  rq_tests(env_uv)
  rq_tests(fetch LINK rq_env_uv)
  rq_tests(env_sim)
  rq_tests(auth_queue)
  rq_tests(log_store LINK rq_env_sim LONG crash)
  rq_tests(snapshot_store LINK rq_env_sim LONG crash crash_live)
  rq_tests(catalog LINK rq_env_sim LONG catalog)
  rq_tests(cdc LINK rq_env_sim LONG crash)
  rq_tests(db LINK rq_cdc rq_env_sim LONG corpus live load machine_failure page_rows random_mix temp)
  target_link_options(db_test_self_test PRIVATE LINKER:-wrap,sqlite3_libversion_number) # the spelling that zig accepts too
  rq_tests(peer LINK rq_env_sim)
  rq_tests(node LINK rq_env_sim LONG crash_store database_faults databases fork join lagging_member repair series storage_limits upload
    vacuum wal_pace writer writer_holder)
  rq_tests(api LINK rq_env_sim LONG api_conn api_queue)
  rq_tests(tls)
  rq_tests(disco LINK rq_env_uv)
  rq_tests(age)
  rq_tests(objstore LINK rq_env_uv rq_env_sim LONG upload)
  rq_tests(cli)
  rq_tests(archive LINK rq_api rq_env_sim LONG archive)
  target_include_directories(archive_test_archive PRIVATE $<TARGET_PROPERTY:rq_node,RQ_FOLDERS>) # its model reads applied entries
  rq_tests(backup LINK rq_env_sim LONG auto)
  rq_tests(recovery)
  rq_tests(cluster LINK rq_api rq_env_sim LONG bootstrap_loop)
  rq_tests(daemon LINK rq_env_sim)
  rq_tests(embed LONG operations)
  rq_tests(local LINK rq_env_sim LONG writer)
  target_include_directories(local_test_writer PRIVATE $<TARGET_PROPERTY:rq_node,RQ_FOLDERS>) # for the fixture of the nodes
  rq_tests(client_http)
  rq_tests(shell_text)
  rq_tests(bench)
  rq_tests(sim LONG history)
  foreach(extra tests/contract tests fuzz tools/bench)
    add_subdirectory(${extra})
  endforeach()
endif()
