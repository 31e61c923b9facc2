/* command_export.c — .export writes one result to a file, from which an import gets the same values.
 * The file changes only after success. */
#include "command.h"

#include "stored.h"
#include "submit.h"
#include "target.h"

#define OR_RAW ", or use .export --raw if the file is for another program"

struct export_request {
    const char *path;
    enum print_mode mode; /* PRINT_MODES: unknown */
    const char *table;    /* of the mode insert; NULL: that of .mode */
    bool is_raw;
    struct slice sql;
};

/* ---- arguments ------------------------------------------------------------------------------- */

/* Returns the mode that the extension of a file names; PRINT_MODES if it names none. */
static enum print_mode mode_of_path(const char *path)
{
    const char *dot = strrchr(path, '.');

    return dot ? print_mode_of(dot + 1) : PRINT_MODES;
}

/* Takes the words before the query. */
static struct export_request request_of(const struct statement_words *w)
{
    struct export_request e = {.mode = PRINT_MODES, .sql = w->raw};

    for (size_t i = 0; i < w->count; i++) {
        const char *word = w->words[i];
        if (strcmp(word, "--raw") == 0)
            e.is_raw = true;
        else if (!e.path)
            e.path = word;
        else if (e.mode == PRINT_MODES && print_mode_of(word) != PRINT_MODES)
            e.mode = print_mode_of(word);
        else if (e.mode == PRINT_INSERT && !e.table && !statement_returns_rows(e.sql))
            e.table = word;
        else
            break;
        (void)statement_take_word(&e.sql);
    }
    if (e.path && e.mode == PRINT_MODES)
        e.mode = mode_of_path(e.path);
    return e;
}

/* Returns the number of statements, or 0 if one of them is no query. */
static size_t query_count(struct slice sql)
{
    struct slice statement;
    size_t count = 0;

    for (; statement_next(&sql, &statement); count++)
        if (statement_kind_of(statement) != STATEMENT_READ || !statement_returns_rows(statement))
            return 0;
    return count;
}

static bool is_separated(enum print_mode mode)
{
    return mode == PRINT_CSV || mode == PRINT_TSV;
}

static bool is_json(enum print_mode mode)
{
    return mode == PRINT_JSON || mode == PRINT_JSONL;
}

/* Returns the setting with which an import would misread the file, and its remedy; NULL: none. */
static const char *harmful_setting_of(const struct session *s, enum print_mode mode)
{
    const struct print_style *style = &s->style;

    if (s->blobarray && (is_separated(mode) || is_json(mode)))
        return "an import would take its BLOBs for text: enter .blobarray off" OR_RAW;
    if (!is_separated(mode))
        return NULL;
    if (!style->headers)
        return "an import would take its first row for the header: enter .headers on" OR_RAW;
    if (strcmp(style->null_text, "NULL") != 0)
        return "an import would not recognize its NULLs: enter .nullvalue NULL" OR_RAW;
    if (mode == PRINT_CSV && style->separator &&
        (strlen(style->separator) > 1 || !strchr(",;|\t", style->separator[0])))
        return "an import would not find its separator: choose a comma, semicolon, | or \\t with "
               ".separator" OR_RAW;
    return NULL;
}

/* Returns why the file is not written; NULL: it can be. */
static const char *refusal_of(const struct session *s, const struct export_request *e)
{
    if (query_count(e->sql) > 1)
        return "a file holds the result of one query: join them with UNION ALL, or use one .export "
               "for each";
    if (e->mode == PRINT_MODES)
        return "its name does not end with a format that the shell writes, such as .csv, .tsv, "
               ".json or .jsonl: rename it, or give a MODE";
    if (s->transaction.state == SESSION_TRANSACTION_COLLECTING)
        return "collected statements have no result yet: COMMIT or ROLLBACK first";
    if (s->transaction.state == SESSION_TRANSACTION_FAILED)
        return "the transaction has failed: enter ROLLBACK first";
    return e->is_raw ? NULL : harmful_setting_of(s, e->mode);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Runs the query with t as the target of results. Returns false after printing a message. */
static bool rows_write(struct session *s, const struct target *t, const struct export_request *e)
{
    const struct session before = *s;

    s->out = t->file;
    s->out_name = mem_must_strdup(e->path);
    s->raw.out = e->is_raw;
    s->style.mode = e->mode;
    s->style.table = e->table ? e->table : s->style.table;
    s->style.layout = (struct print_layout){0};
    s->exporting = true;
    submit_sql(s, e->sql);
    s->exporting = false;
    s->out = before.out;
    mem_free(s->out_name);
    s->out_name = before.out_name;
    s->raw.out = before.raw.out;
    s->style = before.style;
    return s->failures == before.failures;
}

/* Checks that the file has the stored values of the last response. Returns false after printing a
 * message. */
static bool values_check(struct session *s, const struct export_request *e)
{
    const struct json_value *results = json_member(client_reply(s->client)->json, "results");
    size_t row;

    if (!is_separated(e->mode) && !is_json(e->mode) && e->mode != PRINT_INSERT)
        return true; /* no import reads it */
    const struct json_value *name =
        is_separated(e->mode) ? print_invalid_text_find(json_first(results), &row) : NULL;
    if (name)
        session_error(
            s,
            "%s: row %zu, column %.*s has a text that is not valid UTF-8, which an import "
            "would refuse: export it as json, jsonl or insert" OR_RAW,
            e->path, row, (int)name->text.len, (const char *)name->text.data);
    else if (stored_is_ignored(s))
        session_error(s,
                      "%s: this server converts dates, booleans and BLOBs, so an import would give "
                      "other values: use .dump or rqlited 1.4" OR_RAW,
                      e->path);
    else
        return true;
    return false;
}

void command_export(struct session *s, const struct statement_words *w)
{
    struct export_request e = request_of(w);
    struct err_text why;
    struct target t;

    e.is_raw = e.is_raw || s->raw.all;
    if (query_count(e.sql) == 0)
        session_error(s, "please specify a file and a query: .export FILE [MODE] SELECT …");
    else if (refusal_of(s, &e))
        session_error(s, "%s: %s", e.path, refusal_of(s, &e));
    else if (target_open(&t, e.path, &why) != 0)
        session_error(s, "%s", why.text);
    else if (!rows_write(s, &t, &e) || (!e.is_raw && !values_check(s, &e)))
        target_abort(&t);
    else if (target_commit(&t, &why) != 0)
        session_error(s, "%s", why.text);
}
