/* query_log.c — reads the configuration of the query log, which db_calls.c writes. */
#include "query_log.h"

#include <rq/config.h>
#include <rq/util/mem.h>

#include <string.h>

enum { FILE_BYTES_MAX = 4096, ARENA_BYTES_MAX = 64 * FILE_BYTES_MAX };

static int settings_read(struct slice text, struct arena *arena, struct db_query_log *out,
                         struct err_text *why)
{
    static const struct config_key keys[] = {
        {.name = "min_duration", .type = CONFIG_DURATION},
        {.name = "no_expanded_sql", .type = CONFIG_BOOL},
        {},
    };
    const struct json_value *root;

    int rc = config_parse(text, NULL, arena, &root, why);
    if (rc == 0)
        rc = config_check(root, keys, why);
    if (rc != 0)
        return rc;
    const int64_t min_ns = config_number(root, "min_duration", (int64_t)ENV_S_NS);
    if (min_ns < 0)
        return config_refuse(why, root, "min_duration", "min_duration must not be negative");
    out->min_ns = (uint64_t)min_ns;
    out->shows_values = !config_bool(root, "no_expanded_sql");
    return 0;
}

static int file_read(struct env *e, const char *path, struct db_query_log *out,
                     struct err_text *why)
{
    struct err_text reason;
    struct arena arena;
    struct buf text;

    buf_init(&text, FILE_BYTES_MAX);
    arena_init(&arena, ARENA_BYTES_MAX);
    int rc = env_file_load(e, path, &text, &reason);
    if (rc != 0)
        (void)err_set(why, rc, "-query-log: %s", reason.text);
    else if ((rc = settings_read(buf_slice(&text), &arena, out, &reason)) != 0)
        (void)err_set(why, rc, "-query-log: %s: %s", path, reason.text);
    arena_fini(&arena);
    buf_fini(&text);
    return rc;
}

int query_log_load(struct env *e, const char *value, struct db_query_log *out, struct err_text *why)
{
    *out = (struct db_query_log){.is_on = value[0] != '\0', .shows_values = true};
    if (!out->is_on || strcmp(value, "stderr") == 0)
        return 0;
    return file_read(e, value, out, why);
}
