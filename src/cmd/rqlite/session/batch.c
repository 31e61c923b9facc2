/* batch.c — builds the body of a request from statements. Called by query.c, which sends it. */
#include "batch.h"

#include "reason.h"
#include "settings.h"
#include "target.h"

#include <rq/limits.h>
#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/sql/message.h>
#include <rq/util/assert.h>
#include <rq/util/lines.h>

#include <errno.h>
#include <limits.h>
#include <rq/util/utf8.h>
#include <stdlib.h>
#include <unistd.h>

enum { MEMORY_BYTES_MAX = 16 << 20 }; /* of text; a longer one goes to the temporary file */
enum { OWN_STATEMENTS_MAX = 8 };      /* that the shell adds to a request */

bool batch_is_large(size_t count, size_t bytes)
{
    return count > LIMIT_STATEMENTS - OWN_STATEMENTS_MAX || bytes > MEMORY_BYTES_MAX;
}

uint64_t batch_text_append(struct buf *text, struct slice sql)
{
    const bool is_terminated = statement_is_terminated(sql);
    const bool shares_line_end = sql.len > 0 && sql.data[sql.len - 1] == '\r';

    (void)buf_append_slice(text, sql);
    (void)buf_append_str(text, is_terminated ? "\n" : "\n;\n");
    return lines_count(sql) + (is_terminated ? 1 : 2) - shares_line_end;
}

void batch_reset(struct session_batch *b)
{
    if (b->spool)
        (void)fclose(b->spool);
    buf_reset(&b->json, 1 << 16);
    buf_reset(&b->kinds, 1 << 16);
    buf_reset(&b->text, 1 << 16);
    line_map_fini(&b->json_places);
    line_map_fini(&b->text_places);
    *b = (struct session_batch){.json = b->json, .kinds = b->kinds, .text = b->text};
}

void batch_begin(struct session *s, bool transaction)
{
    struct session_batch *b = &s->transaction.batch;

    batch_reset(b);
    b->load = !transaction || s->settings.given;
    settings_put(s, &b->text);
    (void)buf_append_str(&b->text, transaction ? "BEGIN;\n" : "");
    b->text_line = 1 + lines_count(buf_slice(&b->text));
    line_map_init(&b->json_places);
    line_map_init(&b->text_places);
}

/* Moves the text from memory to the temporary file. Returns false after printing a message. */
static bool spool_write(struct session *s, struct session_batch *b)
{
    const struct slice text = buf_slice(&b->text);

    if (!b->spool)
        b->spool = target_temporary(NULL);
    if (!b->spool || fwrite(text.data, text.len, 1, b->spool) != 1 || fflush(b->spool) != 0) {
        session_error(s,
                      "the transaction cannot be written to a temporary file: %s; set TMPDIR, or "
                      "use .restore",
                      reason_of(errno));
        return false;
    }
    buf_consume(&b->text, text.len);
    return true;
}

/* Returns false after printing a message. */
static bool batch_check(struct session *s, const struct session_batch *b)
{
    if (b->text.failed || b->json.failed || b->kinds.failed)
        session_error(s, "out of memory: nothing was sent");
    else if (b->load && b->has_params)
        session_error(s, "values of .param cannot be sent with PRAGMA settings, invalid UTF-8 or a "
                         "transaction of " BATCH_LARGE_TEXT ": write them into the SQL");
    else if (b->load && b->has_reads)
        session_error(s,
                      "nothing was sent: a write or transaction with PRAGMA settings, invalid "
                      "UTF-8 or " BATCH_LARGE_TEXT " cannot return rows; run the query separately");
    else
        return true;
    return false;
}

static bool is_foreign_key_check(struct slice sql)
{
    struct sql_pragma pragma;
    return sql_pragma_parse(sql, &pragma) &&
           slice_equal_str_nocase(pragma.name, "foreign_key_check");
}

bool batch_add(struct session *s, struct slice sql)
{
    struct session_batch *b = &s->transaction.batch;
    bool changes_rows = statement_changes_rows(sql);

    line_map_add(&b->text_places, b->text_line, &s->input.place);
    b->text_line += batch_text_append(&b->text, sql);
    const bool is_full = buf_len(&b->text) > MEMORY_BYTES_MAX;
    b->load = b->load || batch_is_large(b->count + 1, buf_len(&b->text)) || !utf8_valid(sql);
    b->has_references |= sql_begins_with(sql, "CREATE") && sql_has_word(sql, "REFERENCES");
    b->has_params = b->has_params || params_are_used(&s->params, sql);
    /* A PRAGMA foreign_key_check at the end does not count as a read, because query.c can repeat it
     * after COMMIT. It does count as soon as another statement follows it. */
    const bool is_check = !changes_rows && sql.len < sizeof(b->check) && is_foreign_key_check(sql);
    const bool follows_check = b->check[0] != '\0';
    if (follows_check || (!is_check && statement_returns_rows(sql)))
        b->has_reads = true;
    (void)snprintf(b->check, sizeof(b->check), "%.*s", is_check ? (int)sql.len : 0,
                   (const char *)sql.data);
    if (!b->load) {
        line_map_add(&b->json_places, b->count, &s->input.place);
        (void)buf_append_byte(&b->json, b->count ? ',' : '[');
        params_statement(&s->params, sql, &b->json);
        (void)buf_append_byte(&b->kinds, changes_rows ? SESSION_BATCH_ROWS : SESSION_BATCH_OTHER);
    }
    b->count++;
    return batch_check(s, b) && (!is_full || spool_write(s, b));
}

/* Unlike a ROLLBACK, a savepoint is allowed with the parameter `transaction`. Without that parameter,
 * the statements after an OR ROLLBACK would be committed. */
void batch_undo(struct session_batch *b)
{
    struct buf json, kinds;

    ASSERT(!b->load);
    ASSERT(b->count > 0);
    buf_init(&json, SIZE_MAX / 4);
    buf_init(&kinds, SIZE_MAX / 4);
    (void)buf_append_str(&json, "[\"SAVEPOINT rqlite_script\",");
    (void)buf_append(&json, buf_slice(&b->json).data + 1, buf_len(&b->json) - 1);
    (void)buf_append_str(&json, ",\"ROLLBACK TO rqlite_script\"");
    (void)buf_append_byte(&kinds, SESSION_BATCH_QUIET);
    (void)buf_append_slice(&kinds, buf_slice(&b->kinds));
    (void)buf_append_byte(&kinds, SESSION_BATCH_QUIET);
    buf_fini(&b->json);
    buf_fini(&b->kinds);
    b->json = json;
    b->kinds = kinds;
    b->is_undone = true;
}

bool batch_finish(struct session *s, bool transaction)
{
    struct session_batch *b = &s->transaction.batch;

    if (b->load) {
        line_map_add(&b->text_places, b->text_line, &s->input.place);
        (void)buf_append_str(&b->text, transaction ? "COMMIT;" : "");
        (void)buf_append_str(&b->text, s->load_tail);
    } else {
        (void)buf_append_byte(&b->json, ']');
    }
    settings_used(s);
    return batch_check(s, b);
}

/* ---- errors ---------------------------------------------------------------------------------- */

struct slice batch_error_locate(struct session *s, struct slice error, size_t index)
{
    const struct session_batch *b = &s->transaction.batch;

    if (b->load)
        (void)line_map_find(&b->text_places, line_map_take_line(&error), &s->input.place);
    else if (index - b->is_undone < b->count)
        (void)line_map_find(&b->json_places, index - b->is_undone, &s->input.place);
    return error;
}

bool batch_becomes_dump(struct session *s, struct slice error)
{
    struct session_batch *b = &s->transaction.batch;

    if (b->load || b->is_undone || b->has_params || b->has_reads || !b->has_references ||
        sql_message_of(error) != SQL_MESSAGE_NO_PARENT)
        return false;
    b->load = true;
    return true;
}
