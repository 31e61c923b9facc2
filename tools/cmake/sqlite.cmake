# sqlite.cmake — the library rq_sqlite: which SQLite is linked, and with which options it is compiled.
#
#   RQ_SQLITE=auto                   (default) pinned if its source is on this machine, otherwise system; it never downloads
#   RQ_SQLITE=pinned                 (in all presets) the version that tools/sqlite names, compiled in; downloaded if necessary
#   RQ_SQLITE=system                 the shared library of the operating system
#   RQ_SQLITE_AMALGAMATION=<folder>  the sqlite3.c, sqlite3.h and sqlite3ext.h in that folder, compiled in
#   RQ_SQLITE_ALLOW_KNOWN_BUGS=ON    accept a version that can corrupt a database, here and when a node starts
#   RQ_SQLITE_REUSE=ON               (in all presets) compile the pinned version once, and keep it in the cache beside its source
#   RQ_SQLITE_QUICK=ON               (in the preset quick) unless the cache has that build, compile with less optimization
#
# Why: internals/sql.md, "The pinned SQLite".
set(RQ_SQLITE "auto" CACHE STRING "SQLite to link: auto, pinned or system")
set_property(CACHE RQ_SQLITE PROPERTY STRINGS auto pinned system)
set(RQ_SQLITE_AMALGAMATION "" CACHE PATH "folder with sqlite3.c and sqlite3.h to compile in instead of the pinned version")
option(RQ_SQLITE_ALLOW_KNOWN_BUGS "accept a SQLite with a known bug that can corrupt a database" OFF)
option(RQ_SQLITE_REUSE "share the compiled SQLite with other build directories of this user" OFF)
option(RQ_SQLITE_QUICK "if SQLite must be compiled, use -O1, and do not share the result" OFF)

# What SQL can do. Options with an influence on results are part of what nodes compare (src/storage/db/sql/db_library.c).
set(sqlite_features
  SQLITE_ENABLE_COLUMN_METADATA # types of result columns
  SQLITE_ENABLE_DBSTAT_VTAB
  SQLITE_ENABLE_FTS3 SQLITE_ENABLE_FTS3_PARENTHESIS SQLITE_ENABLE_FTS4 SQLITE_ENABLE_FTS5
  SQLITE_ENABLE_GEOPOLY SQLITE_ENABLE_RTREE
  SQLITE_ENABLE_MATH_FUNCTIONS
  SQLITE_ENABLE_PERCENTILE # median(), percentile()
  SQLITE_ENABLE_PREUPDATE_HOOK SQLITE_ENABLE_SESSION # the changed rows of a statement
  SQLITE_ENABLE_STMTVTAB
  SQLITE_ENABLE_UPDATE_DELETE_LIMIT # needs a sqlite3.c that was generated with it, as the pinned one is
  SQLITE_MAX_VARIABLE_NUMBER=250000 # as Debian
  SQLITE_SOUNDEX)
# What makes it fast, and what the operating system offers. No influence on results.
set(sqlite_build
  SQLITE_THREADSAFE=1 # the mode is chosen at start: db_library_init
  SQLITE_DEFAULT_MEMSTATUS=0
  SQLITE_OMIT_SHARED_CACHE
  HAVE_FDATASYNC=1 HAVE_GMTIME_R=1 HAVE_ISNAN=1 HAVE_LOCALTIME_R=1 HAVE_USLEEP=1)
if(CMAKE_SYSTEM_NAME STREQUAL "Linux")
  list(APPEND sqlite_build HAVE_STRCHRNUL=1)
endif()

# The first version without a known bug that corrupts databases. A shared library can be replaced, so a node checks it again.
set(sqlite_safe_version 3.54.0)
string(REGEX REPLACE "(.+)\\.(.+)\\.(.+)" "\\1 * 1000000 + \\2 * 1000 + \\3" sqlite_safe_number ${sqlite_safe_version})
math(EXPR sqlite_safe_number ${sqlite_safe_number})
set_property(SOURCE src/storage/db/db_self_test.c tests/unit/db/test_self_test.c APPEND PROPERTY COMPILE_DEFINITIONS
  RQ_SQLITE_SAFE_VERSION="${sqlite_safe_version}" RQ_SQLITE_SAFE_NUMBER=${sqlite_safe_number}
  RQ_SQLITE_ALLOW_KNOWN_BUGS=$<BOOL:${RQ_SQLITE_ALLOW_KNOWN_BUGS}>)

set(sqlite_advice "-DRQ_SQLITE=pinned downloads the tested version and compiles it in.")
function(sqlite_check_version version origin)
  message(STATUS "SQLite: ${version} (${origin})")
  set(problem "SQLite ${version} (${origin}) has a known bug that can corrupt a database.")
  if(version VERSION_LESS sqlite_safe_version AND RQ_SQLITE_ALLOW_KNOWN_BUGS)
    message(WARNING "${problem}")
  elseif(version VERSION_LESS sqlite_safe_version)
    rq_missing("SQLite ${sqlite_safe_version} or later.
    ${problem}
    ${sqlite_advice}
    -DRQ_SQLITE_ALLOW_KNOWN_BUGS=ON accepts the risk instead.")
  endif()
endfunction()

# sqlite_folder has the source to compile in. If it stays empty, the system's library is linked.
set(sqlite_folder "")
set(sqlite_tool ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/tools/sqlite)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tools/sqlite)
if(RQ_SQLITE_AMALGAMATION)
  set(sqlite_folder ${RQ_SQLITE_AMALGAMATION})
  if(NOT EXISTS ${sqlite_folder}/sqlite3.c OR NOT EXISTS ${sqlite_folder}/sqlite3.h)
    rq_missing("sqlite3.c and sqlite3.h in ${sqlite_folder} (RQ_SQLITE_AMALGAMATION)")
    return()
  endif()
elseif(RQ_SQLITE STREQUAL "pinned")
  execute_process(COMMAND ${sqlite_tool} OUTPUT_VARIABLE sqlite_folder OUTPUT_STRIP_TRAILING_WHITESPACE)
  if(NOT sqlite_folder)
    rq_missing("the source of the pinned SQLite; the errors of tools/sqlite are above")
    return()
  endif()
elseif(RQ_SQLITE STREQUAL "auto")
  execute_process(COMMAND ${sqlite_tool} --offline OUTPUT_VARIABLE sqlite_folder OUTPUT_STRIP_TRAILING_WHITESPACE)
elseif(NOT RQ_SQLITE STREQUAL "system")
  message(FATAL_ERROR "RQ_SQLITE=${RQ_SQLITE}: expected auto, pinned or system")
endif()

if(NOT sqlite_folder)
  unset(SQLITE_FOUND CACHE) # otherwise CMake keeps the version that it has seen before an upgrade of the library
  pkg_check_modules(SQLITE QUIET IMPORTED_TARGET sqlite3>=3.40)
  if(NOT SQLITE_FOUND)
    rq_missing("SQLite ${sqlite_safe_version} or later.\n    ${sqlite_advice}")
    return()
  endif()
  sqlite_check_version(${SQLITE_VERSION} "the system's library")
  add_library(rq_sqlite INTERFACE)
  target_link_libraries(rq_sqlite INTERFACE PkgConfig::SQLITE)
  # Not every system's library has the hook. Without it, change capture is refused.
  include(CheckFunctionExists)
  set(CMAKE_REQUIRED_LIBRARIES PkgConfig::SQLITE)
  check_function_exists(sqlite3_preupdate_hook RQ_SYSTEM_SQLITE_PREUPDATE)
  unset(CMAKE_REQUIRED_LIBRARIES)
  if(RQ_SYSTEM_SQLITE_PREUPDATE)
    target_compile_definitions(rq_sqlite INTERFACE RQ_SQLITE_HAS_PREUPDATE=1)
  else()
    target_compile_definitions(rq_sqlite INTERFACE RQ_SQLITE_HAS_PREUPDATE=0)
  endif()
  target_compile_definitions(rq_sqlite INTERFACE RQ_SQLITE_HAS_HOOKS=0)
  return()
endif()

file(STRINGS ${sqlite_folder}/sqlite3.h sqlite_version REGEX "^#define SQLITE_VERSION " LIMIT_COUNT 1)
string(REGEX MATCH "[0-9.]+" sqlite_version "${sqlite_version}")
sqlite_check_version("${sqlite_version}" "compiled in")

# SQLite is optimized also in debug builds, and has no sanitizers and warnings: its authors test it, and the simulator and the
# tests spend much of their time in it. On arm64, a fused multiply-add would round some time stamps to another day than on amd64.
set(sqlite_options -O2 -w -fPIC -fvisibility=hidden -ffp-contract=off)

# Only the pinned version gets the hooks for concurrent transactions and for permissions, because they are tested only with it.
set(sqlite_hook_files ${CMAKE_SOURCE_DIR}/src/storage/db/write/db_sqlite_hook.h ${CMAKE_CURRENT_LIST_DIR}/sqlite_cursor_hook.inc
  ${CMAKE_CURRENT_LIST_DIR}/sqlite_rowid_hook.inc ${CMAKE_CURRENT_LIST_DIR}/sqlite_authorizer_hook.inc)
set(sqlite_hook "")
if(NOT RQ_SQLITE_AMALGAMATION)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${sqlite_hook_files})
  foreach(path ${sqlite_hook_files} ${CMAKE_CURRENT_LIST_FILE})
    get_filename_component(name ${path} NAME_WE)
    file(READ ${path} text_of_${name})
    string(APPEND sqlite_hook "${text_of_${name}}")
  endforeach()
endif()

# Inserts text before and after the one place in the variable `source` that has this code.
function(sqlite_insert before code after)
  string(FIND "${source}" "${code}" first)
  string(FIND "${source}" "${code}" last REVERSE)
  if(first EQUAL -1 OR NOT first EQUAL last)
    message(FATAL_ERROR "SQLite has changed at \"${code}\"; review tools/cmake/sqlite_*_hook.inc")
  endif()
  string(REPLACE "${code}" "${before}${code}${after}" changed "${source}")
  set(source "${changed}" PARENT_SCOPE)
endfunction()

function(sqlite_insert_hook from to)
  file(READ ${from} source)
  sqlite_insert("${text_of_db_sqlite_hook}${text_of_sqlite_cursor_hook}" "/*\n** Execute as much of a VDBE program as we can.\n" "")
  sqlite_insert("" "  u32 colCacheCtr = 0;       /* Column cache counter */\n"
    "  struct db_sqlite_hook *const pFollowingHook = rqFollowingHook(db);\n  RqFollower follower = {0, 0};\n")
  sqlite_insert("" "    nVmStep++;\n" "    if( __builtin_expect(pFollowingHook!=0, 0) ) rqFollow(p, pFollowingHook, &follower, pOp);\n")
  sqlite_insert("" "      assert( v>0 );  /* EV: R-40812-03570 */\n    }\n" "${text_of_sqlite_rowid_hook}")
  # In a subquery, SQLite would let a column or an alias of the client give `true` or "text" another meaning inside a view.
  sqlite_insert("#define rqIsStoredView(T) ((T) && IsView(T) && !((T)->tabFlags & TF_Ephemeral))\n" "#define EXCLUDED_TABLE_NUMBER  2\n" "")
  sqlite_insert("${text_of_sqlite_authorizer_hook}" "static int SQLITE_NOINLINE realAuthCheck(\n" "")
  sqlite_insert("        if( rqIsStoredView(pItem->pSTab) ) sqlite3ResolveSelectNames(pParse, pItem->u4.pSubq->pSelect, 0); else\n"
    "        sqlite3ResolveSelectNames(pParse, pItem->u4.pSubq->pSelect, pOuterNC);\n" "")
  sqlite_insert("  if( rqAuthorizeOwnChange(pParse, code, zArg1, zArg3) ) return SQLITE_DENY;\n"
    "  rc = db->xAuth(db->pAuthArg,code,zArg1,zArg2,zArg3,pParse->zAuthContext);\n" "")
  sqlite_insert("      if( rqAuthorizeOwn(pParse, SQLITE_READ, pTab, pFrom) ) return WRC_Abort;\n"
    "      if( !IsVirtual(pTab) && cannotBeFunction(pParse, pFrom) ){\n" "")
  sqlite_insert("" "  pSrc = sqlite3LocateTableItem(pParse, 0, pItem);\n" # INSERT … SELECT * without the query planner
    "  if( rqAuthorizeOwn(pParse, SQLITE_READ, pSrc, pItem) ) return 0;\n")
  # A merge of FTS5 segments keeps the delete flag of a hidden entry, on which programs with SQLite before 3.44 rely
  # (src/storage/db/sql/db_fts5_flags.h). With secure-delete, that flag would keep a deleted term in the file.
  sqlite_insert("" "      pRes->bTermEq = 1;\n      if( p1->iRowid==p2->iRowid ){\n"
    "        if( pIter->pIndex->pConfig->bSecureDelete==0 ) p1->bDel |= p2->bDel;\n")
  file(WRITE ${to}.new "${source}")
  configure_file(${to}.new ${to} COPYONLY) # keeps the time of an unchanged file
endfunction()

# SQLite takes about as long to compile as all the rest, so build directories share one archive. The name of that archive does not
# depend on the compiler, so that the fuzzers, which are built with clang, use it too.
set(sqlite_archive "")
if(RQ_SQLITE_REUSE AND NOT RQ_SQLITE_AMALGAMATION AND NOT CMAKE_CROSSCOMPILING AND NOT CMAKE_C_FLAGS)
  list(APPEND sqlite_options -g1)
  cmake_host_system_information(RESULT sqlite_system QUERY OS_PLATFORM DISTRIB_ID DISTRIB_VERSION_ID)
  string(MD5 sqlite_key "${sqlite_system};${sqlite_features};${sqlite_build};${sqlite_options};${sqlite_hook}")
  set(sqlite_archive ${sqlite_folder}/compiled-${sqlite_key}.a)
endif()

if(EXISTS "${sqlite_archive}")
  add_library(rq_sqlite STATIC IMPORTED GLOBAL)
  set_target_properties(rq_sqlite PROPERTIES IMPORTED_LOCATION ${sqlite_archive})
else()
  set(sqlite_source ${sqlite_folder}/sqlite3.c)
  if(NOT RQ_SQLITE_AMALGAMATION)
    set(sqlite_source ${CMAKE_BINARY_DIR}/sqlite/sqlite3.c)
    sqlite_insert_hook(${sqlite_folder}/sqlite3.c ${sqlite_source})
  endif()
  add_library(rq_sqlite STATIC ${sqlite_source})
  target_include_directories(rq_sqlite SYSTEM PRIVATE ${sqlite_folder})
  target_compile_definitions(rq_sqlite PRIVATE ${sqlite_features} ${sqlite_build})
  target_compile_options(rq_sqlite PRIVATE ${sqlite_options} ${speed_options})
  if(RQ_SQLITE_QUICK) # the later options win; this build stays out of the cache, where benchmarks would find it
    target_compile_options(rq_sqlite PRIVATE -O1 -g0)
  elseif(sqlite_archive) # copy and rename, so that a concurrent build never reads half an archive
    string(MD5 own_suffix ${CMAKE_BINARY_DIR})
    add_custom_command(TARGET rq_sqlite POST_BUILD VERBATIM
      COMMAND ${CMAKE_COMMAND} -E copy $<TARGET_FILE:rq_sqlite> ${sqlite_archive}.${own_suffix}
      COMMAND ${CMAKE_COMMAND} -E rename ${sqlite_archive}.${own_suffix} ${sqlite_archive})
  endif()
endif()
target_include_directories(rq_sqlite SYSTEM INTERFACE ${sqlite_folder})
target_compile_definitions(rq_sqlite INTERFACE RQ_SQLITE_HAS_PREUPDATE=1 RQ_SQLITE_HAS_HOOKS=$<NOT:$<BOOL:${RQ_SQLITE_AMALGAMATION}>>)
target_link_libraries(rq_sqlite INTERFACE Threads::Threads m dl)

# Compiles SQLite unless the cache has it. rq_sqlite cannot be named instead, because it is an imported target in that case.
add_custom_target(compile_sqlite)
add_dependencies(compile_sqlite rq_sqlite)
