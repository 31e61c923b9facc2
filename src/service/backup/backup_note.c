/* backup_note.c — stores and loads notes. The first line has the CRC-32C of the rest in hexadecimal. */
#include "backup_note.h"

#include <rq/util/crc.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <inttypes.h>
#include <stdio.h>

enum { HEAD_BYTES = 9 };

static const char *head_of(struct slice json, char out[HEAD_BYTES + 1])
{
    (void)snprintf(out, HEAD_BYTES + 1, "%08" PRIx32 "\n", crc32c(0, json.data, json.len));
    return out;
}

int backup_note_store(const struct archive_access *a, const char *name, const struct buf *json,
                      struct err_text *why)
{
    struct env_file *f = NULL;
    char head[HEAD_BYTES + 1];

    if (json->failed)
        return json->failed;
    const struct slice text = buf_slice(json);
    (void)!env_file_remove(a->env, a->download_path); /* usually it does not exist */
    int rc = env_file_open(a->env, a->download_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &f);
    if (rc == 0)
        rc = env_file_write(f, head_of(text, head), HEAD_BYTES, 0);
    if (rc == 0)
        rc = env_file_write(f, text.data, text.len, HEAD_BYTES);
    if (rc == 0)
        rc = objstore_archive_put(a->store, name, f, HEAD_BYTES + text.len, a->cancel, why);
    env_file_close(f);
    (void)!env_file_remove(a->env, a->download_path);
    return rc;
}

static int parse(struct slice text, backup_note_fn *take, void *ctx)
{
    char head[HEAD_BYTES + 1];
    struct arena arena;
    struct json_fields f = {.arena = &arena};

    if (text.len <= HEAD_BYTES ||
        !text_take(&text, head_of(slice_of(text.data + HEAD_BYTES, text.len - HEAD_BYTES), head)))
        return 0;
    arena_init(&arena, 8 * BACKUP_NOTE_BYTES_MAX);
    const struct json_value *note = json_fields_parse(&f, text);
    const int rc = note ? take(ctx, note) : 0;
    arena_fini(&arena);
    return rc;
}

int backup_note_load(const struct archive_access *a, const char *name, backup_note_fn *take,
                     void *ctx, struct err_text *why)
{
    uint8_t *bytes = mem_alloc(HEAD_BYTES + BACKUP_NOTE_BYTES_MAX);
    struct err_text reason = {""};
    struct env_file *f = NULL;
    size_t len = 0;
    int rc = bytes ? env_file_open(a->env, a->download_path, ENV_FILE_CREATE, &f) : ERR_NOMEM;

    if (rc == 0)
        rc = objstore_archive_get(a->store, name, f, a->timeout_ns, a->cancel, &reason);
    if (rc == 0)
        rc = env_file_read(f, bytes, HEAD_BYTES + BACKUP_NOTE_BYTES_MAX, 0, &len);
    env_file_close(f);
    (void)!env_file_remove(a->env, a->download_path);
    if (rc == 0)
        rc = parse(slice_of(bytes, len), take, ctx);
    mem_free(bytes);
    if (rc == 0 || rc == ERR_NOT_FOUND || rc == ERR_CORRUPT)
        return 0;
    return err_set(why, rc, "%s: %s", name, text_or(reason.text, err_text_of(rc)));
}
