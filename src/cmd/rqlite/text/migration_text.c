/* migration_text.c — removes the undo parts from the text of a migration. Tools mark the parts with
 * comments: "-- +goose Up", "-- migrate:up", "-- +migrate Up", and the same with "down". */
#include <rq/shell_text/migration_file.h>

#include <rq/shell_text/statement.h>
#include <rq/sql/script.h>
#include <rq/util/lines.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>
#include <rq/util/utf8.h>

#include <ctype.h>

struct parts {
    uint8_t *text;
    size_t len;
    enum { PART_NONE, PART_UP, PART_DOWN } part;
    size_t down_offset;    /* where the current PART_DOWN began */
    size_t heading_offset; /* of the first comment like "-- Down" in no PART_DOWN; len: none */
    enum migration_tool tool;
    struct err_text *why;
};

static int refuse(const struct parts *p, size_t offset, const char *reason)
{
    return err_set(p->why, ERR_INVALID, "line %llu: %s",
                   1 + (unsigned long long)lines_count(slice_of(p->text, offset)), reason);
}

static void blank_out(struct parts *p, size_t from, size_t to)
{
    for (size_t i = from; i < to; i++)
        if (p->text[i] != '\n' && p->text[i] != '\r')
            p->text[i] = ' ';
}

/* A marker ends a statement that lacks its semicolon. */
static void statement_end(struct parts *p, size_t offset, struct slice comment)
{
    blank_out(p, offset, offset + comment.len);
    p->text[offset] = ';';
}

/* ---- comments -------------------------------------------------------------------------------- */

/* Returns true for the comments with which other tools, and people, begin an undo part. */
static bool is_undo_heading(const struct parts *p, size_t offset, struct slice comment)
{
    char letters[32];
    size_t count = 0;

    while (offset > 0 && isblank(p->text[offset - 1]))
        offset--;
    if (offset > 0 && p->text[offset - 1] != '\n')
        return false;
    for (size_t i = 0; i < comment.len && count < sizeof(letters); i++)
        if (isalpha(comment.data[i]))
            letters[count++] = (char)comment.data[i];
    return text_is_one_of(slice_of(letters, count),
                          "down downs undo rollback downmigration migrationdown migratedown "
                          "goosedown createabovedropbelow");
}

static bool prefix_take(struct slice *text, const char *prefix)
{
    const size_t len = strlen(prefix);

    if (text->len < len || !slice_equal_str_nocase(slice_of(text->data, len), prefix))
        return false;
    *text = slice_trim(slice_of(text->data + len, text->len - len));
    return true;
}

static int up_begin(struct parts *p, size_t offset)
{
    if (p->part == PART_NONE && sql_classify(slice_of(p->text, offset)) != SQL_CLASS_EMPTY)
        return refuse(p, offset, "a statement precedes the up part: move it below this line");
    if (p->part == PART_DOWN)
        blank_out(p, p->down_offset, offset);
    p->part = PART_UP;
    return 0;
}

static int down_begin(struct parts *p, size_t offset)
{
    if (p->part == PART_NONE)
        return refuse(p, offset, "the down part follows no up part: mark that too");
    if (p->part == PART_UP)
        p->down_offset = offset + 1; /* after the semicolon of the marker */
    p->part = PART_DOWN;
    return 0;
}

/* words: those after "+goose" or its like. */
static int marker_follow(struct parts *p, size_t offset, struct slice comment, struct slice words)
{
    const struct slice word = statement_take_word(&words);
    const bool is_up = text_is_one_of(word, "up"), is_down = text_is_one_of(word, "down");
    const bool is_switch = text_is_one_of(word, "envsub");

    if (is_up || is_down || text_is_one_of(word, "StatementEnd")) {
        statement_end(p, offset, comment);
        if (is_up)
            return up_begin(p, offset);
        return is_down ? down_begin(p, offset) : 0;
    }
    if (is_switch && p->part != PART_DOWN && !text_is_one_of(words, "off"))
        return refuse(p, offset, "ENVSUB is not supported: write the values into the file");
    if (is_switch || text_is_one_of(word, "StatementBegin") ||
        (text_is_one_of(word, "no") && text_is_one_of(words, "transaction")))
        return 0;
    return refuse(p, offset, "this annotation is unknown: correct or remove it");
}

static int comment_follow(struct parts *p, struct slice comment)
{
    const size_t offset = (size_t)(comment.data - p->text);
    struct slice words = comment;

    /* No tool has markers in block comments, so those keep their start and match no prefix. */
    (void)prefix_take(&words, "--");
    if (prefix_take(&words, "+goose")) {
        p->tool = MIGRATION_TOOL_GOOSE;
        return marker_follow(p, offset, comment, words);
    }
    if (prefix_take(&words, "+migrate"))
        return marker_follow(p, offset, comment, words);
    /* In a file without parts, "-- migrate: add the users" is an ordinary comment. */
    if (prefix_take(&words, "migrate:") &&
        (p->part != PART_NONE || sql_begins_with(words, "up down"))) {
        p->tool = MIGRATION_TOOL_DBMATE;
        return marker_follow(p, offset, comment, words);
    }
    if (p->part != PART_DOWN && p->heading_offset == p->len && is_undo_heading(p, offset, comment))
        p->heading_offset = offset;
    return 0;
}

/* ---- the text -------------------------------------------------------------------------------- */

static int parts_choose(struct parts *p)
{
    struct sql_comments comments;
    struct slice comment;

    sql_comments_init(&comments, slice_of(p->text, p->len));
    while (sql_comments_next(&comments, &comment)) {
        const int rc = comment_follow(p, comment);
        if (rc)
            return rc;
    }
    if (p->part == PART_DOWN)
        blank_out(p, p->down_offset, p->len);
    const struct slice headed = slice_of(p->text + p->heading_offset, p->len - p->heading_offset);
    if (sql_classify(headed) != SQL_CLASS_EMPTY)
        return refuse(p, p->heading_offset,
                      "this comment seems to begin an undo part: mark the parts with "
                      "-- migrate:up and -- migrate:down, or reword the comment");
    return 0;
}

/* Flyway also replaces placeholders within strings. */
static int placeholders_check(const struct parts *p)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, slice_of(p->text, p->len));
    for (struct sql_token t; (t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END;) {
        const size_t offset = (size_t)(t.text.data - p->text);
        const size_t len = t.text.len + (offset + t.text.len < p->len); /* "$" ends a token */
        if (text_contains(slice_of(t.text.data, len), "${"))
            return refuse(p, offset,
                          "placeholders are not supported: write the value into the file, or "
                          "'$' || '{' for these characters");
    }
    return 0;
}

int migration_text_read(struct slice content, struct buf *sql, enum migration_tool *tool,
                        struct err_text *why)
{
    struct statement_scan scan = {0};

    if (text_file_begin(&content, why))
        return ERR_INVALID;
    for (unsigned long long number = 1; content.len > 0; number++) {
        const struct slice line = lines_take(&content);
        if (!utf8_valid(line))
            return err_set(why, ERR_INVALID,
                           "line %llu: it is not valid UTF-8: save the file as UTF-8", number);
        if (statement_line_append(&scan, line, sql))
            return err_set(why, ERR_NOMEM, "out of memory");
    }
    if (buf_len(sql) == 0)
        return 0;
    struct parts p = {.text = sql->data + sql->start,
                      .len = buf_len(sql),
                      .heading_offset = buf_len(sql),
                      .tool = *tool,
                      .why = why};
    const int rc = parts_choose(&p);
    *tool = p.tool;
    return rc == 0 && p.tool == MIGRATION_TOOL_FLYWAY ? placeholders_check(&p) : rc;
}
