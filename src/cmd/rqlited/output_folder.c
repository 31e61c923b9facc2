/* output_folder.c — places the files that a tool saves (output_folder.h). */
#include "output_folder.h"

#include <rq/env_replace.h>
#include <rq/http.h>
#include <rq/json/fields.h>
#include <rq/wire/catalog.h>

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

enum { PATH_BYTES = 4096 };

static void file_seen(void *has_files, const char *name)
{
    (void)name;
    *(bool *)has_files = true;
}

int output_folder_create(struct env *e, const char *folder, struct err_text *why)
{
    bool has_files = false;

    if (mkdir(folder, 0700) != 0 && errno != EEXIST)
        return err_set(why, ERR_IO, "cannot create %s: %s", folder, strerror(errno));
    const int rc = env_dir_list(e, folder, file_seen, &has_files);
    if (rc)
        return err_set(why, rc, "cannot use %s: %s", folder, err_text_of(rc));
    if (has_files)
        return err_set(why, ERR_EXISTS, "%s has files: choose a new or empty folder", folder);
    return 0;
}

int output_folder_add(struct env *e, const char *part, const char *folder, const char *name,
                      struct err_text *why)
{
    char path[PATH_BYTES];
    struct env_file *file = NULL;

    (void)snprintf(path, sizeof(path), "%s/%s", folder, name);
    int rc = env_file_open(e, part, 0, &file);
    rc = rc ? rc : env_file_sync(file);
    env_file_close(file);
    rc = rc ? rc : env_file_rename(e, part, path);
    rc = rc ? rc : env_dir_sync(e, folder);
    return rc ? err_set(why, rc, "cannot write %s: %s", path, err_text_of(rc)) : 0;
}

int output_folder_finish(struct env *e, const char *folder, struct buf *text, struct err_text *why)
{
    char path[PATH_BYTES];
    int rc = buf_append_byte(text, '\n');

    (void)snprintf(path, sizeof(path), "%s/databases.json", folder);
    rc = rc ? rc : env_file_replace(e, path, buf_slice(text), NULL);
    return rc ? err_set(why, rc, "cannot write %s: %s", path, err_text_of(rc)) : 0;
}

void output_folder_record_write(const struct wire_database *d, struct json_writer *w)
{
    const uint64_t *limits = d->settings;
    const int64_t statement_ns = (int64_t)(limits[WIRE_DATABASE_STATEMENT_MS] * ENV_MS_NS);
    char text[32];

    if (d->path[0])
        json_put_text(w, "path", d->path);
    json_key_str(w, "limits");
    json_object_begin(w);
    if (limits[WIRE_DATABASE_MAX_BYTES])
        json_put_u64(w, "size", limits[WIRE_DATABASE_MAX_BYTES]);
    if (statement_ns)
        json_put_slice(w, "statement_timeout",
                       slice_of(text, http_duration_text(statement_ns, text)));
    if (limits[WIRE_DATABASE_TRANSACTIONS])
        json_put_u64(w, "transactions", limits[WIRE_DATABASE_TRANSACTIONS]);
    if (limits[WIRE_DATABASE_REQUESTS])
        json_put_u64(w, "requests", limits[WIRE_DATABASE_REQUESTS]);
    json_object_end(w);
}
