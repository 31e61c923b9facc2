/* main.c — the load generator `rqbench` (docs/use/rqbench.md). */
#include "options.h"
#include "session.h"

int main(int argc, char **argv)
{
    struct bench_options options;
    int status = bench_options_parse(argc, (const char *const *)argv, &options);
    return status >= 0 ? status : session_run(&options);
}
