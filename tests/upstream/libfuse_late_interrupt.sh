#!/bin/sh
# A FUSE server with several threads can leak at its exit although it has answered every request.
#
# Seen with  libfuse 3.17.4 and 3.18.2
# Behaviour  One thread may answer a request while another has just read its FUSE_INTERRUPT. libfuse then queues the interrupt,
#            and frees it at the next request. If none follows, fuse_session_destroy does not free it.
# Seen       the lines of `expected`
# Workaround src/mount/fuse/fs_session.c
#
# Needs micromamba, and cc with LeakSanitizer. It mounts nothing. Exit status 0: the behaviour is as above.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

expected='last message: interrupt, leaked requests: 1
last message: request, leaked requests: 0'

cat >"$work/server.c" <<'C'
#define FUSE_USE_VERSION 35
#include <fuse3/fuse_lowlevel.h>
#include <linux/fuse.h>
#include <string.h>

static struct fuse_session *session;

static void deliver(uint32_t opcode, uint64_t unique, const void *body, size_t len)
{
    struct {
        struct fuse_in_header header;
        char body[128];
    } m = {{.len = sizeof(m.header) + len, .opcode = opcode, .unique = unique, .nodeid = 1}};

    memcpy(m.body, body, len);
    fuse_session_process_buf(session, &(struct fuse_buf){.size = m.header.len, .mem = &m});
}

int main(int argc, char **argv)
{
    struct fuse_args args = FUSE_ARGS_INIT(1, argv);
    const struct fuse_lowlevel_ops ops = {0};
    const struct fuse_init_in init = {.major = 7, .minor = 31};
    const struct fuse_interrupt_in interrupt = {.unique = 4};

    session = fuse_session_new(&args, &ops, sizeof(ops), NULL);
    if (argc != 2 || !session || fuse_session_mount(session, "/dev/fd/3"))
        return 1;
    deliver(FUSE_INIT, 2, &init, sizeof(init));
    deliver(FUSE_STATFS, 4, "", 0);
    deliver(FUSE_INTERRUPT, 5, &interrupt, sizeof(interrupt));
    if (strcmp(argv[1], "request") == 0)
        deliver(FUSE_STATFS, 6, "", 0);
    fuse_session_destroy(session);
    fuse_opt_free_args(&args);
    return 0;
}
C

prefix=$work/libfuse
micromamba create -q -y -p "$prefix" -c conda-forge libfuse3 >/dev/null
cc -fsanitize=leak -I"$prefix/include" -o "$work/server" "$work/server.c" "$prefix/lib/libfuse3.so" -Wl,-rpath,"$prefix/lib"
for last in interrupt request; do
    LSAN_OPTIONS=exitcode=0:use_stacks=0:use_registers=0 "$work/server" "$last" 2>"$work/report" 3>/dev/null
    echo "last message: $last, leaked requests: $(grep -c ' in fuse_ll_alloc_req ' "$work/report")" >>"$work/seen"
done
cat "$work/seen"
[ "$(cat "$work/seen")" = "$expected" ] || { echo "the behaviour has changed" >&2; exit 1; }
