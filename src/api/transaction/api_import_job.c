/* api_import_job.c — the jobs of an import: they store the received file, and read it. */
#include "api_import.h"

#include <rq/util/crc.h>

static int file_open(struct api_import *m)
{
    (void)!env_file_remove(m->api->env, m->work.path); /* its removal may have failed earlier */
    return env_file_open(m->api->env, m->work.path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE,
                         &m->work.file);
}

int api_import_store_run(void *import)
{
    struct api_import *m = import;
    struct api_import_work *w = &m->work;
    const struct slice bytes = buf_slice(&w->received);
    uint64_t free_bytes = 0;
    int rc = w->file ? 0 : file_open(m);

    if (rc == 0)
        rc = env_disk_free(m->api->env, w->path, &free_bytes);
    if (rc == 0 && free_bytes < bytes.len + LIMIT_DISK_RESERVE_BYTES)
        rc = ERR_NOSPC;
    if (rc == 0 && bytes.len > 0)
        rc = env_file_write(w->file, bytes.data, bytes.len, w->file_bytes);
    if (rc)
        return err_set(&m->task.why, rc, "the node cannot store the file: %s", err_text_of(rc));
    w->checksum = crc32c(w->checksum, bytes.data, bytes.len);
    w->file_bytes += bytes.len;
    buf_truncate(&w->received, 0);
    return 0;
}

static int file_read(void *import, void *dst, size_t len, uint64_t offset, size_t *got)
{
    const struct api_import *m = import;

    return env_file_read(m->work.file, dst, len, offset, got);
}

struct import_source api_import_source(struct api_import *m)
{
    /* 1 MB, unless the simulator has lowered the limit. */
    enum { STEP_FACTOR = 32 };

    return (struct import_source){file_read, m, STEP_FACTOR * m->api->limits.loop_decode_bytes + 1};
}

int api_import_check_run(void *import)
{
    struct api_import *m = import;
    const struct mem_scope outer = mem_enter(m->work.memory, MEM_LIMITED);
    const int rc = import_check(m->work.reader, &m->task.why);

    (void)mem_leave(outer);
    return rc;
}

int api_import_step_run(void *import)
{
    struct api_import *m = import;
    struct api_import_work *w = &m->work;
    const struct mem_scope outer = mem_enter(w->memory, MEM_LIMITED);
    const int rc = import_statements(w->reader, w->first, w->end, &w->step, &m->task.why);

    (void)mem_leave(outer);
    return rc;
}

int api_import_remove_run(void *import)
{
    struct api_import *m = import;

    env_file_close(m->work.file);
    return m->work.file ? env_file_remove(m->api->env, m->work.path) : 0;
}
