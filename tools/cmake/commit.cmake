# commit.cmake — writes the header that defines RQ_COMMIT. Each build runs it; the file changes only if the commit does.
#
#   cmake -DSOURCE=<tree> -DOUTPUT=<header> -P commit.cmake
#
# The first of these counts: the environment variable RQ_COMMIT; the commit that `git archive` has put into this file; the commit
# of the checkout, with "-dirty" if a tracked file was changed.
cmake_minimum_required(VERSION 4.4)
set(archived "$Format:%H$")
set(commit "$ENV{RQ_COMMIT}")
if(commit STREQUAL "" AND archived MATCHES "^[0-9a-f]+$")
  set(commit ${archived})
elseif(commit STREQUAL "" AND EXISTS ${SOURCE}/.git) # not the repository of a folder above
  set(git git --no-optional-locks -C ${SOURCE})
  execute_process(COMMAND ${git} rev-parse --verify --quiet HEAD OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE)
  execute_process(COMMAND ${git} status --porcelain --untracked-files=no OUTPUT_VARIABLE changes ERROR_QUIET)
  if(NOT commit STREQUAL "" AND NOT changes STREQUAL "")
    string(APPEND commit -dirty)
  endif()
endif()
if(commit STREQUAL "")
  set(commit unknown)
elseif(NOT commit MATCHES "^[0-9A-Za-z._+-]+$")
  message(FATAL_ERROR "RQ_COMMIT=${commit}: expected letters, digits and . _ + -")
endif()
file(CONFIGURE OUTPUT ${OUTPUT} CONTENT "#define RQ_COMMIT \"@commit@\"\n" @ONLY)
