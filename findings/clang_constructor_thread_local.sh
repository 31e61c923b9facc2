#!/bin/sh
# With optimization, clang 14 applies a constructor's assignment to a thread-local variable to all threads.
#
# Versions   clang 14.0.6, the default of Debian 12. gcc 12 and clang 19 do not do this.
# Behaviour  A function with the attribute `constructor` runs in the main thread, and sets a _Thread_local variable to 1. From -O1 on,
#            clang computes that function at compile time, and makes 1 the initial value. So each later thread sees 1 instead of 0.
#            Declaring the variable volatile prevents that.
# Seen       -O0: 0, -O1: 1, -O1 with volatile: 0
#
# Needs micromamba, conda-forge, and gcc for linking. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/clang" --channel conda-forge clang=14.0.6 >/dev/null

cat > mark.c <<'C'
int pthread_create(unsigned long *, const void *, void *(*)(void *), void *);
int pthread_join(unsigned long, void **);
int printf(const char *, ...);

static _Thread_local QUALIFIER int is_main_thread;

__attribute__((constructor)) static void mark(void) { is_main_thread = 1; }

static void *report(void *unused)
{
    printf("%d", is_main_thread);
    return unused;
}

int main(void)
{
    unsigned long thread;
    return pthread_create(&thread, 0, report, 0) || pthread_join(thread, 0);
}
C

in_another_thread() {
    clang/bin/clang -w -fPIE -c "$1" -DQUALIFIER="${2:-}" mark.c && gcc -pthread mark.o && ./a.out
}

seen="-O0: $(in_another_thread -O0), -O1: $(in_another_thread -O1), -O1 with volatile: $(in_another_thread -O1 volatile)"
echo "$seen"
[ "$seen" = "-O0: 0, -O1: 1, -O1 with volatile: 0" ]
