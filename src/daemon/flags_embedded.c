/* flags_embedded.c — the options of rqlite_node_open: how they differ from a command line. */
#include "flags_int.h"
#include "raft_timeouts.h"

#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <string.h>

enum { PATHS_BYTES_MAX = 64 * 1024 };

/* Names of flags: those that affect the whole process, which the library does not own; those that
 * need an HTTP port; and those whose value is a path. */
static const char of_process[] = "version log-timezone cpu-profile mem-profile trace-profile";
static const char of_http[] =
    "http-allow-host "
    "http-adv-addr http-allow-origin http-cert http-key http-verify-client http-verify-common-name "
    "http-pprof libsql-local-reads "
    "database-domain database-auto-create write-queue-capacity write-queue-batch-size "
    "write-queue-timeout write-queue-tx write-queue-retry";
static const char with_path[] =
    "extensions-path http-ca-cert http-cert http-key auth auth-jwt-key-file node-secret-file "
    "node-ca-cert node-cert node-key auto-backup auto-restore otlp-ca-cert otlp-cert otlp-key "
    "on-disk-path";

/* Replaces *paths by a copy in e->arena with absolute paths, because the program may change its
 * working directory later. separator: between the elements of *paths; NUL if it is one path. */
static int make_absolute(const struct flags_embedded *e, const char **paths, char separator,
                         struct err_text *why)
{
    struct buf all;
    int rc = 0;

    buf_init(&all, PATHS_BYTES_MAX);
    for (struct slice rest = slice_str(*paths); rest.len > 0;) {
        const struct slice path = text_cut(&rest, separator);
        const bool is_relative = path.len > 0 && path.data[0] != '/';
        if (is_relative && e->working_dir[0] == '\0')
            rc = err_set(why, ERR_INVALID,
                         "%.200s is relative, and the working directory is unknown", *paths);
        if (is_relative)
            (void)buf_printf(&all, "%s/", e->working_dir);
        (void)buf_append_slice(&all, path);
        if (rest.len > 0)
            (void)buf_append_byte(&all, (uint8_t)separator);
    }
    const char *copy = all.failed ? NULL : arena_dup(e->arena, buf_slice(&all).data, buf_len(&all));
    if (copy)
        *paths = copy;
    else if (all.failed && all.failed != ERR_NOMEM)
        rc = err_set(why, ERR_INVALID, "the path %.100s... is too long", *paths);
    else
        rc = err_set(why, ERR_NOMEM, "out of memory");
    buf_fini(&all);
    return rc;
}

/* For a flag that was set: refuses it if it does not apply to the library, or makes its path
 * absolute. */
static int flag_adapt(const struct flags_embedded *e, const struct cli_flag *row, struct flags *f,
                      struct err_text *why)
{
    const struct slice name = slice_str(row->name);
    void *value = (char *)f + row->offset;

    if (text_is_one_of(name, of_process))
        return err_set(why, ERR_INVALID, "-%s is only for rqlited, not for the library", row->name);
    if (text_is_one_of(name, of_http) && !flags_has_http(f))
        return err_set(why, ERR_INVALID, "-%s requires -http-addr", row->name);
    /* -disco-config is a path unless it begins like JSON or a variable. -cdc-config may stay
     * relative: it is read only once, before rqlite_node_open returns. */
    const bool is_disco_path =
        value == &f->disco_config && !strchr("{[$ \t\r\n", f->disco_config[0]);
    if (text_is_one_of(name, with_path) || is_disco_path)
        return make_absolute(e, value, value == &f->extensions_path ? ',' : '\0', why);
    return 0;
}

int flags_parse_embedded(int argc, const char *const *argv, const struct flags_embedded *e,
                         struct flags *out, struct err_text *why)
{
    const struct cli_flags all = flags_rows();
    const char *dir = e->dir;
    int at = 0;

    *out = *flags_defaults();
    out->embedded = true;
    out->http_addr = "";
    const enum cli_outcome parsed = flags_store(argc, argv, &at, out, why);
    if (parsed == CLI_HELP)
        return err_set(why, ERR_INVALID, "-h is only for rqlited, not for the library");
    if (parsed != CLI_REST)
        return ERR_INVALID;
    if (at < argc)
        return err_set(why, ERR_INVALID, "\"%.200s\" is not an option: write -name=value",
                       argv[at]);
    int rc = flags_check_reap(out, why);
    for (size_t i = 0; rc == 0 && i < all.count; i++)
        if (!flags_is_default(out, &all.table[i]))
            rc = flag_adapt(e, &all.table[i], out, why);
    if (rc == 0 && dir[0] != '\0')
        rc = make_absolute(e, &dir, '\0', why);
    if (rc == 0 && !text_copy(out->dir, sizeof(out->dir), slice_str(dir)))
        rc = err_set(why, ERR_INVALID, "data directory path is too long");
    rc = rc ? rc : raft_timeouts_of(out, &(struct raft_timeouts){0}, why);
    return rc ? rc : flags_check(out, e->path_exists, why);
}
