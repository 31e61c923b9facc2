/* command_import.c — .import: inserts the rows of a CSV, TSV or JSON lines file in batches. Each
 * batch is one transaction with an idempotency key, so that it is applied completely or not at
 * all. */
#include "command.h"

#include "interrupt.h"
#include "progress.h"
#include "query.h"
#include "reason.h"
#include "target.h"

#include <rq/shell_text/csv.h>
#include <rq/shell_text/insert.h>
#include <rq/shell_text/width.h>
#include <rq/sql/message.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <errno.h>
#include <float.h>
#include <stdlib.h>
#include <sys/stat.h>

enum { CHUNK_BYTES = 1 << 20, BATCH_ROWS = 20000, BATCH_BYTES = 8 << 20, ARENA_MAX = 1 << 28 };

enum format { FORMAT_CSV, FORMAT_TSV, FORMAT_JSONL };
/* The bits of `kinds`. NOT_INTEGER, NOT_REAL: a column of that type would change a value. */
enum { HAS_VALUES = 1, NOT_INTEGER = 2, NOT_REAL = 4, NOT_NUMBER = NOT_INTEGER | NOT_REAL };

struct import {
    struct session *session;
    const char *path, *table, *columns; /* columns: "a,b"; NULL: those of the file */
    enum format format;
    bool create;
    uint64_t skip, batch_rows;

    FILE *file;
    struct buf input; /* bytes that were not parsed yet */
    bool ended;       /* end of the file */
    uint64_t bytes;   /* number of bytes read */
    struct csv_reader csv;
    uint64_t line; /* number of the last record's first line */
    struct insert insert;
    struct arena json; /* of the last line */
    struct buf names;  /* of the columns, each with a terminating NUL */
    bool surveys;      /* the first pass of create, which only fills kinds */
    unsigned *kinds;   /* for each column */
    /* Records that were read, without the header; rows that were written. */
    uint64_t records, rows;
    uint64_t doubtful_rows; /* of a last batch whose outcome is unknown */
    struct progress progress;
};

static bool fail(struct import *m, const char *text)
{
    session_error(m->session, "%s line %llu: %s", m->path, (unsigned long long)m->line, text);
    return false;
}

/* ---- columns --------------------------------------------------------------------------------- */

static void column_add(struct import *m, struct slice name)
{
    insert_column(&m->insert, name);
    (void)buf_append_slice(&m->names, name);
    (void)buf_append_byte(&m->names, '\0');
}

/* Removes all but the significant digits from an unsigned decimal number. Returns their count. */
static int digits_keep(char *number)
{
    int len = 0;

    for (const char *c = number; *c && *c != 'e' && *c != 'E'; c++)
        if (*c != '.' && (len > 0 || *c != '0'))
            number[len++] = *c;
    while (len > 0 && number[len - 1] == '0')
        len--;
    number[len] = '\0';
    return len;
}

/* Returns true if the double does not have all digits of the text that it was parsed from. That
 * text, `number`, is overwritten. */
static bool loses_digits(char *number, double real)
{
    char printed[80];

    (void)snprintf(printed, sizeof(printed), "%.*e", digits_keep(number) - 1, real);
    return digits_keep(printed) > DBL_DECIMAL_DIG || strcmp(number, printed) != 0;
}

/* Returns NOT_INTEGER, NOT_REAL, both or neither: the types that cannot store this value
 * exactly. */
static unsigned kinds_of(struct slice text)
{
    struct slice digits = text;
    char copy[64], *end;
    uint64_t magnitude;

    const bool negative = text_take(&digits, "-");
    if (digits.len == 0 || !text_copy(copy, sizeof(copy), digits))
        return NOT_NUMBER;
    /* 007 and +49 stay text, because a number would lose their first characters. */
    const bool has_other_character = copy[strspn(copy, "0123456789.eE+-")] != '\0';
    const bool has_leading_zero = copy[0] == '0' && copy[1] >= '0' && copy[1] <= '9';
    if (has_other_character || has_leading_zero || strchr("+-", copy[0]))
        return NOT_NUMBER;
    if (text_number(digits, (uint64_t)INT64_MAX + negative, &magnitude))
        return magnitude > UINT64_C(1) << 53 ? NOT_REAL : 0; /* a double has 53 bits */
    errno = 0;
    double real = strtod(copy, &end);
    const bool is_real = *end == '\0' && errno == 0 && strpbrk(copy, ".eE");
    if (!is_real || loses_digits(copy, real))
        return NOT_NUMBER;
    return NOT_INTEGER;
}

/* During the first pass, records which types the value rules out for its column. */
static void value_note(struct import *m, size_t column, struct slice text)
{
    if (!m->surveys)
        return;
    if (!m->kinds)
        m->kinds = mem_must_zalloc(m->insert.columns * sizeof(*m->kinds));
    m->kinds[column] |= HAS_VALUES | kinds_of(text);
}

static const char *type_of(unsigned kinds)
{
    if (kinds && !(kinds & NOT_INTEGER))
        return "INTEGER";
    return kinds && !(kinds & NOT_REAL) ? "REAL" : "TEXT";
}

static void put_create(struct import *m, struct buf *sql)
{
    const char *name = (const char *)buf_slice(&m->names).data;

    (void)buf_append_str(sql, "CREATE TABLE ");
    text_quote(sql, slice_str(m->table), '"');
    for (size_t i = 0; i < m->insert.columns; i++, name += strlen(name) + 1) {
        (void)buf_append_str(sql, i ? ", " : " (");
        text_quote(sql, slice_str(name), '"');
        (void)buf_printf(sql, " %s", type_of(m->kinds ? m->kinds[i] : 0));
    }
    (void)buf_append_byte(sql, ')');
}

/* ---- batches --------------------------------------------------------------------------------- */

/* Returns the first error of the results and its position; NULL: none. */
static const struct json_value *first_error(const struct json_value *root, size_t *place)
{
    const struct json_value *results = json_member(root, "results");

    *place = 0;
    for (const struct json_value *r = json_first(results); r; r = r->next, (*place)++)
        if (json_member(r, "error"))
            return json_member(r, "error");
    return NULL;
}

enum send_result {
    SEND_WRITTEN,
    SEND_STATEMENT_FAILED, /* nothing was written; *error and *place describe the statement */
    SEND_FAILED,           /* a message was printed */
};

/* Evaluates a response with status 200. */
static enum send_result response_take(struct import *m, struct err_text *error, size_t *place)
{
    const struct json_value *root = client_reply(m->session->client)->json;
    const struct slice whole = json_member_text(root, "error");
    const struct json_value *first = first_error(root, place);

    if (!root) {
        (void)fail(m, "the response is not one of rqlite's");
        return SEND_FAILED;
    }
    if (json_member(root, "error")) { /* the rows may have been written nevertheless */
        session_error(m->session, "%s: %.*s", m->path, (int)whole.len, (const char *)whole.data);
        return SEND_FAILED;
    }
    if (!first)
        return SEND_WRITTEN;
    err_set(error, ERR_SQL, "%.*s", (int)first->text.len, (const char *)first->text.data);
    return SEND_STATEMENT_FAILED;
}

/* Sends the collected rows as one transaction. single: each row gets its own statement. */
static enum send_result send_rows(struct import *m, bool single, struct err_text *error,
                                  size_t *place)
{
    struct buf body, create;
    enum send_result outcome = SEND_FAILED;

    buf_init(&body, SIZE_MAX / 4);
    buf_init(&create, 1 << 24);
    if (m->create && m->rows == 0)
        put_create(m, &create);
    if (!insert_body(&m->insert, buf_slice(&create), single, &body)) {
        session_error(m->session, "out of memory");
    } else {
        if (query_send(m->session, "db/execute?transaction=", buf_slice(&body)))
            outcome = response_take(m, error, place);
        const struct wire_failure f = client_reply(m->session->client)->failure;
        if (outcome == SEND_FAILED && !(f.rc != 0 && wire_changed_nothing(f.outcome)))
            m->doubtful_rows = m->insert.rows;
    }
    buf_fini(&create);
    buf_fini(&body);
    return outcome;
}

/* place: position of the statement that failed; the first one creates the table. */
static void statement_error_print(struct import *m, const char *text, size_t place)
{
    size_t before = m->create && m->rows == 0 ? 1 : 0;

    if (place < before)
        session_error(m->session, "%s", text);
    else
        session_error(m->session, "%s, record %llu: %s", m->path,
                      (unsigned long long)(m->skip + m->rows + place - before + 1), text);
    if (!m->create && sql_message_of(slice_str(text)) == SQL_MESSAGE_NO_TABLE)
        (void)printf("--create makes the table from the columns of the file\n");
}

/* Sends the collected rows. Returns false after printing a message. */
static bool flush_rows(struct import *m)
{
    struct err_text error;
    size_t place = 0;

    if (m->surveys) {
        insert_clear(&m->insert);
        return true;
    }
    const bool creates_empty_table = m->create && m->rows == 0 && m->ended;
    if (m->insert.rows == 0 && !creates_empty_table)
        return true;
    enum send_result outcome = send_rows(m, false, &error, &place);
    if (outcome == SEND_STATEMENT_FAILED && m->insert.rows > 1) /* find out which row failed */
        outcome = send_rows(m, true, &error, &place);
    if (outcome == SEND_STATEMENT_FAILED)
        statement_error_print(m, error.text, place);
    if (outcome != SEND_WRITTEN)
        return false;
    m->rows += m->insert.rows;
    insert_clear(&m->insert);
    m->progress.rows = m->rows;
    progress_at(&m->progress, m->bytes - buf_len(&m->input));
    return true;
}

/* Ends a row, and sends the batch if it is full. Returns false after printing a message. */
static bool row_done(struct import *m)
{
    insert_row(&m->insert);
    const bool is_full = m->insert.rows >= m->batch_rows || insert_bytes(&m->insert) >= BATCH_BYTES;
    return !is_full || flush_rows(m);
}

/* ---- records --------------------------------------------------------------------------------- */

static bool csv_record_add(struct import *m)
{
    const struct csv_reader *r = &m->csv;
    char text[128];

    if (m->insert.columns == 0) { /* this record is the header */
        for (size_t i = 0; i < r->fields_count; i++)
            column_add(m, r->fields[i].text);
        return true;
    }
    if (m->records++ < m->skip)
        return true;
    if (r->fields_count != m->insert.columns) {
        (void)snprintf(text, sizeof(text), "%zu fields, but there are %zu columns", r->fields_count,
                       m->insert.columns);
        return fail(m, text);
    }
    for (size_t i = 0; i < r->fields_count; i++) {
        const struct csv_field *f = &r->fields[i];
        if (!f->quoted && slice_equal_str(f->text, m->session->null_text)) {
            insert_json(&m->insert, slice_str("null"));
            continue;
        }
        if (insert_text(&m->insert, f->text) != 0)
            return fail(m, "the text is not UTF-8: convert the file first");
        value_note(m, i, f->text);
    }
    return row_done(m);
}

static bool json_value_add(struct import *m, size_t column, const struct json_value *v)
{
    struct buf text;
    int rc = 0;

    if (!v || v->kind == JSON_VALUE_NULL) {
        insert_json(&m->insert, slice_str("null"));
    } else if (v->kind == JSON_VALUE_NUMBER) {
        /* The server would round a number to a double, also for a column of text. */
        const unsigned kinds = m->kinds ? m->kinds[column] : kinds_of(v->text);
        if ((kinds & NOT_NUMBER) == NOT_NUMBER)
            rc = insert_text(&m->insert, v->text);
        else
            insert_json(&m->insert, v->text);
        value_note(m, column, v->text);
    } else if (v->kind == JSON_VALUE_TRUE || v->kind == JSON_VALUE_FALSE) {
        insert_json(&m->insert, slice_str(v->kind == JSON_VALUE_TRUE ? "1" : "0"));
        value_note(m, column, slice_str("1"));
    } else if (v->kind == JSON_VALUE_STRING) {
        rc = insert_text(&m->insert, v->text);
        value_note(m, column, slice_str("text"));
    } else { /* arrays and objects are stored as JSON text */
        buf_init(&text, SIZE_MAX / 4);
        print_json_value(&text, v);
        rc = insert_text(&m->insert, buf_slice(&text));
        value_note(m, column, slice_str("text"));
        buf_fini(&text);
    }
    return rc == 0 || fail(m, "the text is not UTF-8");
}

static bool json_record_add(struct import *m, struct slice line)
{
    arena_reset(&m->json);
    const struct json_value *object = json_value_parse(line, &m->json);
    size_t known = 0;

    if (!object || object->kind != JSON_VALUE_OBJECT)
        return fail(m, "this is no JSON object; each line must be one");
    if (m->insert.columns == 0)
        for (const struct json_value *v = object->child; v; v = v->next)
            column_add(m, v->key);
    if (m->records++ < m->skip)
        return true;
    const char *name = (const char *)buf_slice(&m->names).data;
    for (size_t i = 0; i < m->insert.columns; i++, name += strlen(name) + 1) {
        const struct json_value *v = json_member(object, name);
        known += v != NULL;
        if (!json_value_add(m, i, v))
            return false;
    }
    if (known != object->count && !m->columns)
        return fail(m,
                    "it has a member that the first line has not: name the columns with --columns");
    return row_done(m);
}

/* The result of parsing the next record of m->input. */
enum record_result {
    RECORD_TAKEN,
    RECORD_NONE,   /* more bytes are needed, unless the file has ended */
    RECORD_FAILED, /* a message was printed */
};

static enum record_result csv_record_take(struct import *m)
{
    size_t used = 0;
    const int rc = csv_next(&m->csv, buf_slice(&m->input), m->ended, &used);
    enum record_result result = RECORD_NONE;

    m->line = m->csv.line;
    if (rc < 0) {
        (void)fail(m, rc == ERR_PROTOCOL ? "a quote is not closed, or text follows a closing quote"
                                         : err_text_of(rc));
        return RECORD_FAILED;
    }
    if (rc > 0)
        result = csv_record_add(m) ? RECORD_TAKEN : RECORD_FAILED;
    buf_consume(&m->input, used);
    return result;
}

static enum record_result json_record_take(struct import *m)
{
    const struct slice input = buf_slice(&m->input);
    const uint8_t *end = input.len ? memchr(input.data, '\n', input.len) : NULL;

    if (input.len == 0 || (!end && !m->ended))
        return RECORD_NONE;
    const size_t used = end ? (size_t)(end - input.data) + 1 : input.len;
    m->line++;
    const struct slice line = slice_trim(slice_of(input.data, used));
    const bool good = line.len == 0 || json_record_add(m, line);
    buf_consume(&m->input, used);
    return good ? RECORD_TAKEN : RECORD_FAILED;
}

static bool read_more(struct import *m)
{
    uint8_t *room = buf_reserve(&m->input, CHUNK_BYTES);
    size_t got = room ? fread(room, 1, CHUNK_BYTES, m->file) : 0;

    if (!room || ferror(m->file))
        return fail(m, room ? "the file cannot be read" : "out of memory");
    buf_commit(&m->input, got);
    if (m->bytes == 0 && got >= 3 && memcmp(room, "\xef\xbb\xbf", 3) == 0)
        buf_consume(&m->input, 3); /* a byte order mark */
    m->bytes += got;
    m->ended = got == 0;
    return true;
}

static bool import_all(struct import *m)
{
    for (;;) {
        const enum record_result result =
            m->format == FORMAT_JSONL ? json_record_take(m) : csv_record_take(m);
        if (result == RECORD_FAILED)
            return false;
        if (interrupt_pending())
            return fail(m, "interrupted");
        if (result == RECORD_NONE && m->ended)
            break;
        if (result == RECORD_NONE && !read_more(m))
            return false;
    }
    if (m->insert.columns == 0)
        return fail(m, "the file has no header");
    return flush_rows(m);
}

/* ---- the command ----------------------------------------------------------------------------- */

/* Stores an option that has a value. Returns false for an unknown name, or for a value that is
 * invalid or missing (NULL). */
static bool option_store(struct import *m, const char *name, const char *value)
{
    if (!value)
        return false;
    if (strcmp(name, "--skip") == 0)
        return text_number(slice_str(value), UINT64_MAX, &m->skip);
    if (strcmp(name, "--batch") == 0)
        return text_number(slice_str(value), UINT64_MAX, &m->batch_rows) && m->batch_rows > 0;
    if (strcmp(name, "--columns") != 0)
        return false;
    m->columns = value;
    return true;
}

/* Returns false after printing a message. */
static bool options_take(struct import *m, const struct statement_words *w)
{
    for (size_t i = 0; i < w->count; i++) {
        const char *word = w->words[i];
        bool good = true;
        if (strcmp(word, "--csv") == 0)
            m->format = FORMAT_CSV;
        else if (strcmp(word, "--tsv") == 0)
            m->format = FORMAT_TSV;
        else if (strcmp(word, "--jsonl") == 0)
            m->format = FORMAT_JSONL;
        else if (strcmp(word, "--create") == 0)
            m->create = true;
        else if (strncmp(word, "--", 2) == 0)
            good = option_store(m, word, w->words[++i]);
        else if (!m->path)
            m->path = word;
        else if (!m->table)
            m->table = word;
        else
            good = false;
        if (!good) {
            session_error(m->session, "'%s' is not supported here, or its value is wrong", word);
            return false;
        }
    }
    if (!m->table)
        session_error(m->session, "please specify a file and a table: .import FILE TABLE");
    return m->table != NULL;
}

static enum format format_of(const char *path)
{
    const char *end = strrchr(path, '.');
    if (end && strcmp(end, ".tsv") == 0)
        return FORMAT_TSV;
    return end && (strcmp(end, ".jsonl") == 0 || strcmp(end, ".ndjson") == 0) ? FORMAT_JSONL
                                                                              : FORMAT_CSV;
}

/* Reads the file from its current position. Returns false after printing a message. */
static bool pass_run(struct import *m)
{
    m->ended = false;
    m->bytes = m->line = m->records = 0;
    csv_init(&m->csv, m->format == FORMAT_TSV ? '\t' : ',');
    insert_init(&m->insert, slice_str(m->table));
    buf_init(&m->input, SIZE_MAX / 4);
    buf_init(&m->names, 1 << 24);
    arena_init(&m->json, ARENA_MAX);
    for (struct slice rest = slice_str(text_or(m->columns, "")); rest.len > 0;)
        column_add(m, slice_trim(text_cut(&rest, ',')));
    bool good = import_all(m);
    arena_fini(&m->json);
    buf_fini(&m->names);
    buf_fini(&m->input);
    insert_fini(&m->insert);
    csv_fini(&m->csv);
    return good;
}

/* Replaces a pipe by a temporary copy, which can be read twice. */
static bool pipe_copy(struct import *m)
{
    FILE *copy = target_temporary(NULL);
    char chunk[BUFSIZ];
    size_t got = 1;

    while (copy && got > 0 && !ferror(copy) && !interrupt_pending()) {
        got = fread(chunk, 1, sizeof(chunk), m->file);
        (void)fwrite(chunk, 1, got, copy);
    }
    bool good = got == 0 && !ferror(m->file) && fflush(copy) == 0;
    if (copy) {
        (void)fclose(m->file);
        m->file = copy;
    }
    return good || fail(m, "it cannot be copied to a temporary file in TMPDIR");
}

/* The first pass of --create: reads the whole file to choose types for the columns with which
 * SQLite changes no value. Returns false after printing a message. */
static bool survey(struct import *m)
{
    if (fseek(m->file, 0, SEEK_SET) != 0 && !pipe_copy(m))
        return false;
    rewind(m->file);
    m->surveys = true;
    bool good = pass_run(m);
    m->surveys = false;
    rewind(m->file);
    return good;
}

static void resumption_print(const struct import *m)
{
    const unsigned long long certain = m->skip + m->rows, possible = certain + m->doubtful_rows;

    if (m->doubtful_rows > 0)
        (void)printf("records %llu to %llu may or may not have been imported: "
                     "go on with --skip %llu if they were, and with --skip %llu if not\n",
                     certain + 1, possible, possible, certain);
    else if (m->rows > 0)
        (void)printf("to go on behind them: --skip %llu\n", certain);
}

static void import_run(struct import *m)
{
    struct stat facts;
    bool good = !m->create || survey(m);

    progress_begin(&m->progress, m->path,
                   fstat(fileno(m->file), &facts) == 0 ? (uint64_t)facts.st_size : 0);
    good = good && pass_run(m);
    progress_end(&m->progress);
    double seconds = (double)(progress_clock_ms() - m->progress.begun_ms + 1) / 1000;
    (void)printf("%llu rows imported in %.1f s (%.0f rows/s)\n", (unsigned long long)m->rows,
                 seconds, (double)m->rows / seconds);
    if (!good)
        resumption_print(m);
    mem_free(m->kinds);
}

void command_import(struct session *s, const struct statement_words *w)
{
    struct import m = {.session = s, .batch_rows = BATCH_ROWS};

    /* The extension of the file gives the default format; an option overrides it. */
    for (size_t i = 0; i < w->count && m.format == FORMAT_CSV; i++)
        m.format = format_of(w->words[i]);
    if (!options_take(&m, w))
        return;
    m.file = session_open(s, m.path);
    if (!m.file)
        return;
    import_run(&m);
    (void)fclose(m.file);
}
