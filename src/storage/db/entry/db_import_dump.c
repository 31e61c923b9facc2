/* db_import_dump.c — executes a file of SQL text on a database file of its own, which is then
 * loaded like the file of a client. Called by src/node for a text that does not fit into one
 * request, or that replaces the database. Independent of the open database.
 *
 * The text is read in pieces, so memory depends on its longest statement only. Its statements are
 * accepted and refused as in a write. The first error ends the work, and the caller removes the
 * file: nothing of the text is kept. */
#include "db_dump_keys.h"
#include "db_int.h"

#include <rq/env_progress.h>
#include <rq/sql/script.h>
#include <rq/util/lines.h>

enum { PIECE_BYTES = 1024 * 1024, REPORT_MS = 10 * 1000 };

struct dump_run {
    const struct db_import_dump *config;
    struct env_file *text;
    uint64_t size, offset; /* of the text; of its first byte that was not read yet */
    struct buf unexecuted;
    uint64_t line; /* of the first byte of `unexecuted` */
    uint64_t reported_ns;
    bool ran, rolled_back; /* there was a statement; the last one was ROLLBACK */
    enum sql_implied implied;
    struct db_dump_keys keys;
    struct db_temp temp;
    struct db_authorizer authorizer;
    struct db_stmts stmts;
    struct db_run run;
    struct err_text failure;
};

static bool is_canceled(const struct dump_run *x)
{
    return atomic_load_explicit(x->config->canceled, memory_order_relaxed);
}

static bool must_stop(void *ctx)
{
    const struct dump_run *x = ctx;

    return is_canceled(x) || db_run_late(&x->run);
}

static int on_progress(void *ctx)
{
    const struct dump_run *x = ctx;

    return db_progress_is_due(x->run.env) && must_stop(ctx);
}

/* Removes the first len bytes of x->unexecuted, and counts their lines. */
static void consume(struct dump_run *x, size_t len)
{
    ASSERT(len <= buf_len(&x->unexecuted));
    x->line += lines_count(slice_of(buf_slice(&x->unexecuted).data, len));
    buf_consume(&x->unexecuted, len);
}

static int sql_run(struct dump_run *x, struct slice sql, struct err_text *why)
{
    bool ok = false;

    ASSERT(x->failure.text[0] == '\0'); /* the first error ends the text */
    if (x->config->timeout_ns)
        x->run.deadline_ns = env_now_ns(x->run.env) + x->config->timeout_ns;
    int rc = db_run_text(&x->run, sql, &ok);
    db_exec_context()->running.sql.len = 0; /* the buffer will move */
    if (is_canceled(x))
        return err_set(why, ERR_CANCELED, "canceled");
    if (rc)
        return err_set(why, rc, "line %llu: %s", (unsigned long long)x->line,
                       db_context_error_text(rc));
    if (!ok)
        return err_set(why, ERR_SQL, "line %llu: %s", (unsigned long long)x->line, x->failure.text);
    return 0;
}

/* statement: part of x->unexecuted. */
static int statement_run(struct dump_run *x, struct slice statement, struct err_text *why)
{
    const uint8_t *start = buf_slice(&x->unexecuted).data;
    const size_t skipped = (size_t)(statement.data - start);
    const char *control = sql_implied_follow(&x->implied, statement);

    if (sql_comment_hides_line(slice_of(start, skipped + statement.len)))
        return err_set(why, ERR_INVALID, SQL_HIDDEN_LINE_TEXT);
    consume(x, skipped);
    int rc = control ? sql_run(x, slice_str(control), why) : 0;
    if (rc == 0)
        rc = sql_run(x, statement, why);
    if (rc)
        return rc;
    x->ran = true;
    x->rolled_back =
        sql_classify(statement) == SQL_CLASS_TRANSACTION && sql_has_word(statement, "ROLLBACK");
    consume(x, statement.len);
    return 0;
}

/* Appends the next piece of the text to x->unexecuted. An incomplete statement is scanned again
 * after each piece, so the pieces grow with the statement, which keeps the total time linear. */
static int piece_read(struct dump_run *x, struct err_text *why)
{
    size_t held = buf_len(&x->unexecuted), len = held < PIECE_BYTES ? PIECE_BYTES : held, got = 0;

    ASSERT(held <= x->offset);
    if (len > x->size - x->offset)
        len = (size_t)(x->size - x->offset);
    uint8_t *to = buf_reserve(&x->unexecuted, len);
    if (!to)
        return err_set(why, ERR_SQL, "line %llu: the statement is too long, or a quote is missing",
                       (unsigned long long)x->line);
    if (env_file_read(x->text, to, len, x->offset, &got) || got != len)
        return err_set(why, ERR_IO, "the text that was received cannot be read");
    if (memchr(to, 0, len))
        return err_set(why, ERR_INVALID, DB_DUMP_NUL_TEXT);
    buf_commit(&x->unexecuted, len);
    if (x->offset == 0)
        consume(x, sql_dump_preamble_bytes(buf_slice(&x->unexecuted)));
    x->offset += len;
    return 0;
}

static int text_run(struct dump_run *x, struct err_text *why)
{
    int rc = 0;

    x->reported_ns = env_now_ns(x->run.env);
    while (rc == 0 && x->offset < x->size) {
        rc = piece_read(x, why);
        if (rc == 0) {
            /* Executes the statements that were read completely. */
            struct slice rest = buf_slice(&x->unexecuted), statement;
            while (rc == 0 && sql_split_next(&rest, &statement) &&
                   (rest.len > 0 || x->offset == x->size))
                rc = statement_run(x, statement, why);
        }
        if (!env_progress_is_due(x->run.env, &x->reported_ns, REPORT_MS))
            continue;
        env_log(x->run.env, "load", "executed %llu of %llu MB of SQL text",
                (unsigned long long)(x->offset >> 20), (unsigned long long)(x->size >> 20));
    }
    if (rc)
        return rc;
    ASSERT(x->offset == x->size);
    if (sql_comment_hides_line(buf_slice(&x->unexecuted)))
        return err_set(why, ERR_INVALID, SQL_HIDDEN_LINE_TEXT);
    if (!x->ran)
        return err_set(why, ERR_INVALID, DB_DUMP_EMPTY_TEXT);
    if (x->implied == SQL_IMPLIED_OPEN && (rc = sql_run(x, slice_str("COMMIT"), why)))
        return rc;
    if (!sqlite3_get_autocommit(x->run.conn))
        return err_set(why, ERR_SQL, DB_DUMP_UNENDED_TEXT);
    return x->rolled_back ? err_set(why, ERR_INVALID, DB_DUMP_ROLLBACK_TEXT) : 0;
}

/* bytes: the size of the file. For an empty file, PRAGMA user_version creates the first page. */
static int connection_set_up(struct dump_run *x, sqlite3 *conn, uint64_t bytes,
                             struct err_text *why)
{
    char sql[200];

    (void)snprintf(sql, sizeof(sql), "PRAGMA journal_mode=MEMORY;PRAGMA max_page_count=%llu;%s",
                   (unsigned long long)(x->config->bytes_max / DB_PAGE_BYTES + 1),
                   bytes ? "" : "PRAGMA user_version=0");
    int rc = db_exec(conn, sql, why);
    if (rc == 0)
        rc = db_settings_apply(conn, 0, db_session_initial(x->config->settings));
    db_digits_set(conn, x->config->settings.real_digits);
    (void)sqlite3_limit(conn, SQLITE_LIMIT_SQL_LENGTH, LIMIT_DUMP_STATEMENT_BYTES);
    sqlite3_progress_handler(conn, DB_PROGRESS_STEPS, on_progress, x);
    db_authorizer_install(conn, &x->authorizer);
    x->run.conn = conn;
    return rc;
}

/* After a rollback, SQLite reads the schema only when a statement needs it. */
static int schema_check(struct dump_run *x, struct err_text *why)
{
    const int rc = db_exec_internal(&x->authorizer, "SELECT 1 FROM sqlite_schema LIMIT 1", why);

    return rc ? rc : db_schema_size_check(db_schema_bytes(x->run.conn), why);
}

int db_import_dump(struct env *e, const struct db_import_dump *config, uint64_t *bytes,
                   struct err_text *why)
{
    struct dump_run x = {.config = config, .line = 1, .implied = SQL_IMPLIED_START};
    struct db_import_file *file = NULL;

    buf_init(&x.unexecuted, (size_t)2 * LIMIT_DUMP_STATEMENT_BYTES);
    x.temp.env = e;
    x.temp.space = config->space;
    (void)snprintf(x.temp.dir, sizeof(x.temp.dir), "%s", config->temp_dir);
    atomic_init(&x.temp.serial, 1U << 31); /* other names than those of the open database */
    x.authorizer.mode = DB_AUTHORIZER_WRITER;
    (void)db_stmts_init(&x.stmts, 0);
    x.run = (struct db_run){.stmts = &x.stmts,
                            .authorizer = &x.authorizer,
                            .env = e,
                            .mode = DB_RUN_EXECUTE,
                            .timeout_text = "execute timeout",
                            .dump = true,
                            .dump_keys = &x.keys,
                            .must_stop = must_stop,
                            .on_progress = on_progress,
                            .must_stop_ctx = &x,
                            .failure = &x.failure};

    db_random_seed(e);
    db_context_query(env_wall_ns(e));
    db_exec_context()->temp = &x.temp;
    db_heap_limit(config->memory_bytes);
    int rc = env_file_open(e, config->text_path, 0, &x.text);
    if (rc == 0)
        rc = env_file_size(x.text, &x.size);
    if (rc)
        (void)err_set(why, rc, "%s cannot be read: %s", config->text_path, err_text_of(rc));
    if (rc == 0)
        rc = db_import_open(e, config->database_path, &file, why);
    if (rc == 0)
        rc = connection_set_up(&x, file->conn, file->files.stores[DB_SLOT_MAIN].size, why);
    if (rc == 0)
        rc = text_run(&x, why);
    if (rc == 0)
        rc = schema_check(&x, why);
    if (rc == 0)
        *bytes = file->files.stores[DB_SLOT_MAIN].size;
    db_import_close(file);
    env_file_close(x.text);
    buf_fini(&x.unexecuted);
    db_heap_limit(0);
    db_context_idle();
    return rc;
}
