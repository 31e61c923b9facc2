/* flags.c — parses flags in Go's syntax with one table (docs/reference/flags.md). flags_check.c checks
 * combinations of flags. */
#include "flags_int.h"

#include <rq/util/assert.h>
#include <rq/util/mask.h>
#include <rq/util/text.h>

#include <stdio.h>
#include <string.h>

static const struct cli_flag flag_table[] = {
#define FLAG_ROW(kind, field, name, value) {name, CLI_##kind, offsetof(struct flags, field)},
    FLAGS_TABLE(FLAG_ROW)
#undef FLAG_ROW
    /* Other names (docs/reference/flags.md). */
    {"raft-timeout", CLI_TIME, offsetof(struct flags, raft_heartbeat_timeout)},
    {"otlp-metrics-interval", CLI_TIME, offsetof(struct flags, otlp_interval)},
};
enum { FLAG_COUNT = sizeof(flag_table) / sizeof(flag_table[0]) };

static const struct flags flag_defaults = {
#define FLAG_DEFAULT(kind, field, name, value) .field = value,
    FLAGS_TABLE(FLAG_DEFAULT)
#undef FLAG_DEFAULT
};

const struct flags *flags_defaults(void)
{
    return &flag_defaults;
}

struct cli_flags flags_rows(void)
{
    return (struct cli_flags){flag_table, FLAG_COUNT};
}

const struct cli_flag *flags_row_find(const char *name, size_t len)
{
    return cli_flag_find(flag_table, FLAG_COUNT, name, len);
}

/* ---- arguments ------------------------------------------------------------------------------- */

static enum flags_outcome refuse_rest(int argc, const char *const *argv, int at,
                                      struct err_text *why)
{
    char rest[300] = "", shown[sizeof(rest)], dir[150];
    size_t len = 0;
    for (int i = at + 1; i < argc && len < sizeof(rest); i++)
        len += (size_t)snprintf(rest + len, sizeof(rest) - len, "%s%s", i > at + 1 ? " " : "",
                                mask_argument(argv[i], shown, sizeof(shown)));
    err_set(why, ERR_INVALID, "arguments after data directory (%s) are not accepted ([%s])",
            mask_argument(argv[at], dir, sizeof(dir)), rest);
    return FLAGS_PLAIN;
}

/* Adds a line to the error if the argument is no flag, but is close to one. */
static void nearest_suggest(const char *argument, struct err_text *why)
{
    const struct err_text error = *why;
    const char *nearest = argument[0] == '-' ? flags_nearest(argument) : NULL;

    if (nearest)
        err_set(why, ERR_INVALID, "%.400s\nDid you mean -%s?", error.text, nearest);
}

/* Without one of these, the node has less protection, or restores something else. -auto-backup
 * and -auto-restore are not among them: an empty value cancels an earlier one for a single node. */
static bool needs_value(const struct cli_flag *flag)
{
    return text_is_one_of(slice_str(flag->name),
                          "auth auth-jwt-key-file node-secret-file http-cert node-cert "
                          "restore-to restore-index restore-database restore-cluster "
                          "restore-as-of");
}

enum cli_outcome flags_store(int argc, const char *const *argv, int *at, struct flags *out,
                             struct err_text *why)
{
    const struct cli_flags flags = flags_rows();
    const struct cli_flag *taken = NULL;

    for (;;) {
        const enum cli_outcome parsed = cli_flag_parse(&flags, argc, argv, at, out, &taken, why);
        if (parsed != CLI_STORED)
            return parsed;
        if (needs_value(taken) && cli_flag_refuse_empty(taken, out, why) != 0)
            return CLI_BAD;
        /* For these two flags 0 is the default, but an error if it is given (flags_check_reap). */
        out->reap_given |= strcmp(taken->name, "raft-reap-node-timeout") == 0;
        out->reap_read_only_given |= strcmp(taken->name, "raft-reap-read-only-node-timeout") == 0;
        out->queue_retry_given |= strcmp(taken->name, "write-queue-retry") == 0;
        out->snapshot_threshold_given |=
            strcmp(taken->name, "raft-snap") == 0 || strcmp(taken->name, "raft-snap-wal-size") == 0;
    }
}

enum flags_outcome flags_parse(int argc, const char *const *argv,
                               bool (*path_exists)(const char *path), struct flags *out,
                               struct err_text *why)
{
    ASSERT(out != NULL);
    ASSERT(why != NULL);
    int at = 0;
    *out = flag_defaults;
    if (argc == 0) {
        err_set(why, ERR_INVALID,
                "failed to parse command-line flags: missing required argument: DataPath");
        return FLAGS_MISSING;
    }
    enum cli_outcome parsed = flags_store(argc, argv, &at, out, why);
    if (parsed == CLI_HELP)
        return FLAGS_HELP;
    if (parsed != CLI_REST) {
        nearest_suggest(argv[at - 1], why);
        return FLAGS_SYNTAX;
    }
    if (out->version)
        return FLAGS_VERSION;
    if (flags_check_reap(out, why) != 0)
        return FLAGS_REFUSED;
    if (argc - at > 1)
        return refuse_rest(argc, argv, at, why);
    if (at < argc && !text_copy(out->dir, sizeof(out->dir), slice_trim(slice_str(argv[at])))) {
        err_set(why, ERR_INVALID, "data directory path is too long");
        return FLAGS_REFUSED;
    }
    return flags_check(out, path_exists, why) == 0 ? FLAGS_RUN : FLAGS_REFUSED;
}
