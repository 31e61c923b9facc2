# dependencies.cmake — finds what the build needs, and decides which optional features are built (use/install.md, "Build from source").
#
# No search stops the configuration. Each one records what it has not found, and rq_report_dependencies() lists all of it at once.
option(RQ_ALL_FEATURES "require the libraries of all optional features that are not turned OFF" OFF)

function(rq_missing text)
  set_property(GLOBAL APPEND_STRING PROPERTY RQ_MISSING "  - ${text}\n")
endfunction()

# rq_require(<prefix> <module of pkg-config> <Debian package>): defines the target PkgConfig::<prefix>.
function(rq_require prefix module package)
  pkg_check_modules(${prefix} QUIET IMPORTED_TARGET ${module})
  if(NOT ${prefix}_FOUND)
    rq_missing("${module} (Debian: ${package})")
  endif()
endfunction()

# rq_require_files(<prefix> <library> <header> <Debian package>): for a library that some systems ship without a file for
# pkg-config. Sets <prefix>_LIBRARY and <prefix>_INCLUDE_DIR.
function(rq_require_files prefix library header package)
  find_library(${prefix}_LIBRARY ${library})
  find_path(${prefix}_INCLUDE_DIR ${header})
  if(NOT ${prefix}_LIBRARY OR NOT ${prefix}_INCLUDE_DIR)
    rq_missing("lib${library} (Debian: ${package})")
  endif()
endfunction()

# rq_feature(<name> <prefix> <module of pkg-config> <Debian package>): for the name object-stores, it adds the option
# RQ_WITH_OBJECT_STORES and sets RQ_HAS_OBJECT_STORES to 1 or 0. The list rq_features gets "+object-stores" or "-object-stores".
function(rq_feature name prefix module package)
  string(MAKE_C_IDENTIFIER ${name} id)
  string(TOUPPER ${id} id)
  set(RQ_WITH_${id} AUTO CACHE STRING "build the feature ${name}: ON, OFF, or AUTO (if ${module} is found)")
  set_property(CACHE RQ_WITH_${id} PROPERTY STRINGS AUTO ON OFF)
  if(RQ_WITH_${id})
    pkg_check_modules(${prefix} QUIET IMPORTED_TARGET ${module})
  endif()
  if(RQ_WITH_${id} AND ${prefix}_FOUND)
    set(RQ_HAS_${id} 1 PARENT_SCOPE)
    set(rq_features ${rq_features} +${name} PARENT_SCOPE)
    return()
  endif()

  set(RQ_HAS_${id} 0 PARENT_SCOPE)
  set(rq_features ${rq_features} -${name} PARENT_SCOPE)
  if(RQ_WITH_${id} STREQUAL "AUTO" AND NOT RQ_ALL_FEATURES)
    message(STATUS "Building without ${name}, which needs ${module} (Debian: ${package})")
  elseif(RQ_WITH_${id})
    rq_missing("${module} (Debian: ${package}), or -DRQ_WITH_${id}=OFF")
  endif()
endfunction()

function(rq_report_dependencies)
  get_property(missing GLOBAL PROPERTY RQ_MISSING)
  if(missing)
    message(FATAL_ERROR "The build needs the following, which were not found:\n${missing}"
                        "On Debian, tools/prepare installs them. For other systems, see docs/use/install.md#build-from-source.")
  endif()
  list(JOIN rq_features " " features)
  message(STATUS "Features: ${features}")
endfunction()

find_package(Threads REQUIRED)
find_package(PkgConfig QUIET)
if(NOT PKG_CONFIG_FOUND)
  rq_missing("pkg-config (Debian: pkg-config). Without it, installed libraries are listed here too.")
endif()
find_package(Python3 3.14 QUIET COMPONENTS Interpreter)
if(NOT Python3_FOUND)
  rq_missing("Python 3.14 or later")
endif()

rq_require(UV libuv libuv1-dev)
rq_require(CJSON libcjson libcjson-dev)
rq_require(ZSTD libzstd libzstd-dev)
rq_require(ZLIB zlib zlib1g-dev)
rq_require(OPENSSL openssl>=3.0 libssl-dev)
rq_require(CURL libcurl>=7.80 libcurl4-openssl-dev)
rq_require(EDIT libedit libedit-dev)
rq_require(CARES libcares libc-ares-dev)
rq_require(PCRE2 libpcre2-8 libpcre2-dev)
rq_require_files(WSLAY wslay wslay/wslay.h libwslay-dev)
rq_require_files(CRYPT crypt crypt.h libcrypt-dev)
pkg_check_modules(CRYPT QUIET libcrypt) # its version only: for /licenses
find_package(Iconv QUIET) # part of glibc, but a library of its own on macOS and with conda-forge
if(NOT Iconv_FOUND)
  rq_missing("iconv")
endif()
if(BUILD_TESTING)
  rq_require(CMOCKA cmocka libcmocka-dev)
endif()

if(CMAKE_SYSTEM_NAME STREQUAL "Linux" AND NOT RQ_PORTABLE)
  set(RQ_HAS_SUPERVISOR 1)
  rq_require(URING liburing>=2.2 liburing-dev)
else()
  set(RQ_HAS_SUPERVISOR 0)
  set(RQ_WITH_MOUNT OFF)
endif()
rq_feature(mount FUSE fuse3>=3.7 libfuse3-dev) # only its headers: the library is loaded when it is needed
rq_feature(object-stores EXPAT expat libexpat1-dev)
rq_feature(extension-archives LIBARCHIVE libarchive libarchive-dev)
rq_feature(postgres LIBPQ libpq libpq-dev) # only its headers, as for the mount
