#!/bin/sh
# A program that links libuv 1.50 cannot promise to make no io_uring call.
#
# Version    libuv 1.48.0 and 1.50.0
# Behaviour  1.50.0 creates an io_uring instance for a loop even with UV_USE_IO_URING=0. With 1.48.0 that variable prevents it.
# Seen       the lines of `expected`
#
# Needs micromamba, python3 and a kernel that allows io_uring. Exit status 0: the behaviour is as above.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

expected='1.48.0 UV_USE_IO_URING=0: 0 rings
1.48.0 UV_USE_IO_URING=1: 2 rings
1.50.0 UV_USE_IO_URING=0: 1 rings
1.50.0 UV_USE_IO_URING=1: 1 rings'

for version in 1.48.0 1.50.0; do
    micromamba create -q -y -p "$work/$version" -c conda-forge "libuv=$version" >/dev/null
    for setting in 0 1; do
        UV_USE_IO_URING=$setting python3 - "$work/$version/lib/libuv.so.1" >>"$work/seen" <<'PYTHON'
import ctypes, os, sys

uv = ctypes.CDLL(sys.argv[1])
uv.uv_version_string.restype = ctypes.c_char_p
uv.uv_default_loop()
rings = sum("[io_uring]" in os.readlink(fd) for fd in os.scandir("/proc/self/fd"))
print(f"{uv.uv_version_string().decode()} UV_USE_IO_URING={os.environ['UV_USE_IO_URING']}: {rings} rings")
PYTHON
    done
done
cat "$work/seen"
[ "$(cat "$work/seen")" = "$expected" ] || { echo "the behaviour has changed" >&2; exit 1; }
