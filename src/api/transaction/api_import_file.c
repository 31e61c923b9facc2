/* api_import_file.c — the file of an import: it is stored, checked, and turned into statements. */
#include "api_import.h"

#include <rq/env_room.h>
#include <rq/util/clamp.h>
#include <rq/util/crc.h>

enum {
    STORE_BYTES = 1024 * 1024, /* are gathered for one job */
    /* Text can take several times the space of its rows. */
    FILE_BYTES_PER_DATABASE_BYTE = 4,
};

static int file_read(void *import, void *dst, size_t len, uint64_t offset, size_t *got)
{
    const struct api_import *m = import;

    return env_file_read(m->file.handle, dst, len, offset, got);
}

int api_import_file_create(struct api_import *m)
{
    /* 1 MB, unless the simulator has lowered the limit. */
    enum { STEP_FACTOR = 32 };
    const struct import_source source = {file_read, m,
                                         STEP_FACTOR * m->api->limits.loop_decode_bytes + 1};

    m->file.memory = api_conn_account(m->op.conn, NODE_MEMORY_EXECUTION);
    node_upload_path(m->api->node, m->place, m->file.path);
    m->file.reader = import_create(&m->options, source);
    return m->file.reader ? 0 : ERR_NOMEM;
}

static int remove_run(void *import, struct err_text *)
{
    const struct api_import *m = import;

    env_file_close(m->file.handle);
    return env_file_remove(m->api->env, m->file.path);
}

void api_import_file_remove(struct api_import *m)
{
    while (m->builder.is_running)
        env_proc_wait_always(&m->proc);
    if (m->file.handle)
        (void)!env_proc_job_always(&m->proc, ENV_LANE_READ, remove_run, m, NULL);
}

/* ---- receiving ------------------------------------------------------------------------------- */

int api_import_size_check(const struct api_import *m, uint64_t bytes, struct err_text *why)
{
    const struct catalog_record *record =
        catalog_find_id(node_catalog(m->api->node), m->database_id);
    const uint64_t limit = record ? record->database.settings[WIRE_DATABASE_MAX_BYTES] : 0;

    if (!m->options.batch_rows && !m->options.after && bytes > IMPORT_TRANSACTION_BYTES)
        return import_size_refuse(&m->options, why);
    if (limit && bytes / FILE_BYTES_PER_DATABASE_BYTE > limit)
        return err_set(why, ERR_TOO_BIG,
                       "the file has more than %d times the size limit of the database: divide it",
                       FILE_BYTES_PER_DATABASE_BYTE);
    return 0;
}

/* It gathers the pieces itself, because they are too many to wake the procedure for each. */
static void body_received(struct api_request *r, struct slice bytes, bool is_last)
{
    struct api_import *m = api_import_of(r);
    struct err_text why = {""};

    m->body.bytes += bytes.len;
    int rc = api_import_size_check(m, m->body.bytes, &why);
    if (rc == 0)
        rc = buf_append_slice(&m->body.unstored, bytes);
    if (rc) {
        api_import_fail(m, rc, why.text);
    } else if (is_last || buf_len(&m->body.unstored) >= STORE_BYTES) {
        m->body.state = is_last ? API_IMPORT_BODY_COMPLETE : API_IMPORT_BODY_PART;
        env_proc_wake(&m->proc);
    } else {
        api_conn_body_want(r->conn);
    }
}

static int file_append(struct env *e, struct api_import_file *f, struct slice bytes)
{
    if (!f->handle) {
        (void)!env_file_remove(e, f->path); /* its removal may have failed earlier */
        TRY(env_file_open(e, f->path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &f->handle));
    }
    if (disk_room_spare_at(e, f->path) < bytes.len)
        return ERR_NOSPC;
    if (bytes.len > 0)
        TRY(env_file_write(f->handle, bytes.data, bytes.len, f->bytes));
    f->checksum = crc32c(f->checksum, bytes.data, bytes.len);
    f->bytes += bytes.len;
    return 0;
}

static int store_run(void *import, struct err_text *why)
{
    struct api_import *m = import;
    const int rc = file_append(m->api->env, &m->file, buf_slice(&m->body.unstored));

    return rc ? err_set(why, rc, "the node cannot store the file: %s", err_text_of(rc)) : 0;
}

int api_import_file_receive(struct api_import *m, struct err_text *why)
{
    api_import_request(m)->body = body_received;
    while (m->body.state != API_IMPORT_BODY_COMPLETE) {
        m->body.state = API_IMPORT_BODY_WANTED;
        buf_truncate(&m->body.unstored, 0);
        api_conn_body_want(m->op.conn); /* may end the import; the next wait then fails */
        while (m->body.state == API_IMPORT_BODY_WANTED)
            TRY(env_proc_wait(&m->proc, ENV_NEVER));
        TRY(env_proc_job(&m->proc, ENV_LANE_READ, store_run, m, why));
    }
    buf_reset(&m->body.unstored, 0);
    return 0;
}

/* ---- checking -------------------------------------------------------------------------------- */

static int check_run(void *file, struct err_text *why)
{
    const struct api_import_file *f = file;
    const struct mem_scope outer = mem_enter(f->memory, MEM_LIMITED);
    const int rc = import_check(f->reader, why);

    (void)mem_leave(outer);
    return rc;
}

int api_import_file_check(struct api_import *m, struct err_text *why)
{
    while (!m->facts.is_checked) {
        TRY(env_proc_job(&m->proc, ENV_LANE_READ, check_run, &m->file, why));
        m->facts = import_facts(m->file.reader);
    }
    return 0;
}

/* ---- statements ------------------------------------------------------------------------------ */

static int build_run(void *import, struct err_text *why)
{
    struct api_import *m = import;
    struct api_import_builder *b = &m->builder;
    const struct mem_scope outer = mem_enter(m->file.memory, MEM_LIMITED);
    const int rc = import_statements(m->file.reader, b->first, b->end, &b->step, why);

    (void)mem_leave(outer);
    return rc;
}

int api_import_sample_build(struct api_import *m, struct err_text *why)
{
    m->builder.end = m->facts.rows;
    return m->facts.rows > 0 ? env_proc_job(&m->proc, ENV_LANE_READ, build_run, m, why) : 0;
}

uint64_t api_import_batch_end_of(const struct api_import *m, uint64_t row)
{
    const uint64_t size = m->options.batch_rows;

    return size ? min_u64(row + size - (row - m->options.after) % size, m->facts.rows)
                : m->facts.rows;
}

static void builder_run(struct env_job *job)
{
    struct api_import *m = LIST_ENTRY(job, struct api_import, builder.job);

    m->builder.rc = build_run(m, &m->builder.why);
}

static void builder_done(struct env_job *job)
{
    struct api_import *m = LIST_ENTRY(job, struct api_import, builder.job);

    m->builder.is_running = false;
    env_proc_wake(&m->proc);
}

/* Not a job that the procedure awaits: a COMMIT would then hold the writer until the first step of the
 * next batch has been built. */
static void builder_start(struct api_import *m)
{
    struct api_import_builder *b = &m->builder;

    ASSERT(!b->is_running);
    b->is_running = true;
    b->first = m->sent;
    b->end = api_import_batch_end_of(m, m->sent);
    b->job = (struct env_job){.run = builder_run, .done = builder_done};
    env_job_submit(m->api->env, ENV_LANE_READ, &b->job);
}

int api_import_step_take(struct api_import *m, struct import_step *step, struct err_text *why)
{
    struct api_import_builder *b = &m->builder;

    for (;;) {
        while (b->is_running)
            TRY(env_proc_wait(&m->proc, ENV_NEVER));
        if (b->rc) { /* also if it concerns later rows: the reader must not be used any more */
            *why = b->why;
            return b->rc;
        }
        /* Otherwise the batch has begun again, or the job has only skipped rows. */
        if (b->first == m->sent && b->step.rows > 0)
            break;
        builder_start(m);
    }
    const struct import_step used = *step;
    *step = b->step;
    b->step = used;
    b->step.rows = 0;
    m->sent += step->rows;
    if (m->sent < m->facts.rows)
        builder_start(m);
    return 0;
}
