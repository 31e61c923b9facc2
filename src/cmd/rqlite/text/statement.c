/* statement.c — determines if a statement is complete, and its kind. sqlite3_complete checks quotes
 * and triggers, SQLite's parser everything else, so the shell needs no grammar. */
#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/sql/message.h>
#include <rq/util/text.h>
#include <sqlite3.h>

/* ---- complete? ------------------------------------------------------------------------------- */

bool statement_is_cut(struct slice text)
{
    struct buf ended;
    buf_init(&ended, SIZE_MAX / 4);
    (void)buf_append_slice(&ended, text);
    (void)buf_append(&ended, "\n;", 3);
    bool open = !ended.failed && !sqlite3_complete((const char *)ended.data);
    buf_fini(&ended);
    return open;
}

/* before: puts sqlite3_complete into the state in which the text begins. */
static bool is_complete_after(const char *before, struct slice text)
{
    struct buf copy;

    buf_init(&copy, SIZE_MAX / 4);
    (void)buf_append_str(&copy, before);
    (void)buf_append_slice(&copy, text);
    (void)buf_append_byte(&copy, '\0');
    bool complete = !copy.failed && sqlite3_complete((const char *)copy.data);
    buf_fini(&copy);
    return complete;
}

bool statement_is_terminated(struct slice text)
{
    return is_complete_after(";", text); /* makes a text without statements complete */
}

bool statement_terminates_trigger(struct slice text)
{
    return is_complete_after("CREATE TRIGGER;", text);
}

void statement_scan_line(struct statement_scan *scan, struct slice line)
{
    for (size_t i = 0; i < line.len; i++) {
        uint8_t c = line.data[i], next = i + 1 < line.len ? line.data[i + 1] : 0;
        if (scan->closer == '*') {
            if (c == '*' && next == '/') {
                scan->closer = 0;
                i++;
            }
        } else if (scan->closer) {
            scan->closer = c == scan->closer ? 0 : scan->closer;
        } else if (c == '-' && next == '-') {
            return;
        } else if (c == '/' && next == '*') {
            scan->closer = '*';
            i++;
        } else if (c != ' ' && (c < '\t' || c > '\r')) {
            scan->last = c;
            if (c == '[')
                scan->closer = ']';
            else if (c == '\'' || c == '"' || c == '`')
                scan->closer = c;
            else
                scan->closer = 0;
        }
    }
}

int statement_line_append(struct statement_scan *scan, struct slice line, struct buf *text)
{
    statement_scan_line(scan, line);
    const bool is_quoted = scan->closer != 0 && scan->closer != '*';
    if (is_quoted || line.len == 0 || line.data[line.len - 1] != '\r')
        return buf_append_slice(text, line);
    (void)buf_append(text, line.data, line.len - 1);
    return buf_append_byte(text, '\n');
}

bool statement_next(struct slice *rest, struct slice *statement)
{
    struct slice more;

    if (!sql_split_next(rest, statement))
        return false;
    /* The semicolons in the body of a trigger do not end its statement. */
    bool is_open =
        sql_begins_with(*statement, "CREATE EXPLAIN") && !statement_is_terminated(*statement);
    while (is_open && sql_split_next(rest, &more)) {
        statement->len = (size_t)(more.data + more.len - statement->data);
        is_open = !statement_terminates_trigger(more);
    }
    return true;
}

enum verdict { VERDICT_OPEN, VERDICT_WRONG, VERDICT_UNKNOWN };

/* Tells a statement that further text can complete (OPEN) from one with a syntax error (WRONG).
 * SQLite has the same error code for both, so only its message shows the difference. */
static enum verdict parser_verdict(sqlite3 *parser, struct slice statement)
{
    sqlite3_stmt *prepared = NULL;
    int len = statement.len < INT32_MAX ? (int)statement.len : INT32_MAX;
    int rc = sqlite3_prepare_v2(parser, (const char *)statement.data, len, &prepared, NULL);
    const enum sql_message message = sql_message_of(slice_str(sqlite3_errmsg(parser)));

    (void)sqlite3_finalize(prepared);
    if (rc == SQLITE_OK)
        return VERDICT_UNKNOWN;
    if (message == SQL_MESSAGE_INCOMPLETE)
        return VERDICT_OPEN;
    return message == SQL_MESSAGE_SYNTAX ? VERDICT_WRONG : VERDICT_UNKNOWN;
}

bool statement_is_open(struct sqlite3 *parser, struct slice text)
{
    struct slice rest = text, statement, last = slice_of(NULL, 0);
    struct sql_pragma pragma;
    enum verdict verdict = VERDICT_UNKNOWN;

    while (sql_split_next(&rest, &statement))
        last = statement;
    if (parser && last.len > 0 && !sql_pragma_parse(last, &pragma)) /* preparing would execute it */
        verdict = parser_verdict(parser, last);
    return verdict == VERDICT_OPEN || (verdict == VERDICT_UNKNOWN && statement_is_cut(text));
}

/* ---- kind ------------------------------------------------------------------------------------ */

static bool is_row_verb(struct sql_token t)
{
    return text_is_one_of(t.text, "INSERT UPDATE DELETE REPLACE");
}

/* Returns the verb of a statement whose WITH was read. It follows the parentheses of the last table. */
static struct sql_token verb_after_with(struct sql_tokens tokens)
{
    size_t depth = 0;
    bool follows_parentheses = false;

    for (;;) {
        const struct sql_token t = sql_tokens_next(&tokens);
        const bool continues_tables = sql_token_is(t, "AS") || slice_equal_str(t.text, ",");
        if (t.kind == SQL_TOKEN_END || (follows_parentheses && !continues_tables))
            return t;
        depth += slice_equal_str(t.text, "(");
        follows_parentheses = depth > 0 && slice_equal_str(t.text, ")") && --depth == 0;
    }
}

bool statement_changes_rows(struct slice statement)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, statement);
    const struct sql_token first = sql_tokens_next(&tokens);
    return is_row_verb(sql_token_is(first, "WITH") ? verb_after_with(tokens) : first);
}

static enum statement_kind kind_of_one(struct slice statement)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, statement);
    const struct sql_token first = sql_tokens_next(&tokens);
    if (text_is_one_of(first.text, "SELECT VALUES EXPLAIN PRAGMA"))
        return STATEMENT_READ;
    if (sql_token_is(first, "WITH"))
        return is_row_verb(verb_after_with(tokens)) ? STATEMENT_WRITE : STATEMENT_READ;
    if (sql_token_is(first, "BEGIN"))
        return STATEMENT_BEGIN;
    if (sql_token_is(first, "COMMIT") || sql_token_is(first, "END"))
        return STATEMENT_COMMIT;
    if (!sql_token_is(first, "ROLLBACK"))
        return STATEMENT_WRITE;
    return sql_has_word(statement, "TO") ? STATEMENT_WRITE : STATEMENT_ROLLBACK;
}

enum statement_kind statement_kind_of(struct slice text)
{
    enum statement_kind kind = STATEMENT_READ;
    struct slice statement;

    for (size_t count = 0; sql_split_next(&text, &statement); count++) {
        enum statement_kind one = kind_of_one(statement);
        if (count > 0 && (kind != STATEMENT_READ || one != STATEMENT_READ))
            return STATEMENT_WRITE;
        kind = one;
    }
    return kind;
}

/* Returns true for the names of PRAGMAs whose argument is not a new value, such as table_info. */
static bool is_reporting_pragma(struct slice name)
{
    static const char *const ends[] = {"info", "list", "check"};

    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        size_t len = strlen(ends[i]);
        if (name.len > len &&
            sqlite3_strnicmp((const char *)name.data + name.len - len, ends[i], (int)len) == 0)
            return true;
    }
    return false;
}

bool statement_returns_rows(struct slice statement)
{
    struct sql_pragma pragma;

    if (kind_of_one(statement) == STATEMENT_READ)
        return !sql_pragma_parse(statement, &pragma) || !pragma.has_value ||
               is_reporting_pragma(pragma.name);
    return sql_has_word(statement, "RETURNING");
}

/* Returns true for DROP, and for a DELETE or UPDATE without a WHERE outside of parentheses. */
static bool one_is_destructive(struct slice statement)
{
    struct sql_tokens tokens;
    bool unfiltered = false;
    int64_t depth = 0;

    sql_tokens_init(&tokens, statement);
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens)) {
        depth += slice_equal_str(t.text, "(") - slice_equal_str(t.text, ")");
        if (depth != 0 || t.kind != SQL_TOKEN_WORD)
            continue;
        if (sql_token_is(t, "DROP"))
            return true;
        /* After the last three words, UPDATE and DELETE belong to a trigger, an upsert or a foreign
         * key. */
        if (text_is_one_of(t.text, "WHERE CREATE INTO ADD"))
            return false;
        unfiltered = unfiltered || sql_token_is(t, "DELETE") || sql_token_is(t, "UPDATE");
    }
    return unfiltered;
}

bool statement_is_destructive(struct slice text)
{
    struct slice statement;

    while (sql_split_next(&text, &statement))
        if (kind_of_one(statement) == STATEMENT_WRITE && one_is_destructive(statement))
            return true;
    return false;
}

bool statement_needs_semicolon(struct slice text)
{
    struct slice statement, last = slice_of(NULL, 0);
    struct sql_tokens tokens;
    int64_t depth = 0;

    while (sql_split_next(&text, &statement))
        last = statement;
    if (kind_of_one(last) != STATEMENT_WRITE)
        return false;
    sql_tokens_init(&tokens, last);
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens)) {
        depth += slice_equal_str(t.text, "(") - slice_equal_str(t.text, ")");
        if (depth == 0 && text_is_one_of(t.text, "UPDATE DELETE SELECT"))
            return true;
    }
    return false;
}

/* ---- words ----------------------------------------------------------------------------------- */

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t';
}

/* Returns the length of the first word, including quotes. ERR_INVALID: a quote is not closed. */
static int word_measure(struct slice text, size_t *len)
{
    uint8_t quote = 0;
    size_t i = 0;

    for (; i < text.len && (quote || !is_blank(text.data[i])); i++) {
        if (quote)
            quote = text.data[i] == quote ? 0 : quote;
        else if (text.data[i] == '"' || text.data[i] == '\'')
            quote = text.data[i];
    }
    *len = i;
    return quote ? ERR_INVALID : 0;
}

struct slice statement_take_word(struct slice *text)
{
    size_t len = 0;

    (void)word_measure(*text, &len); /* an open quote extends to the end */
    const struct slice word = slice_of(text->data, len);
    if (len > 0)
        *text = slice_trim(slice_of(text->data + len, text->len - len));
    return word;
}

/* Copies a word without quotes and replaces ~. Returns NULL if memory is short. */
static char *word_copy(struct slice word, const char *home, struct arena *storage)
{
    bool tilde =
        home && word.len > 0 && word.data[0] == '~' && (word.len == 1 || word.data[1] == '/');
    size_t home_len = tilde ? strlen(home) : 0;
    char *copy = arena_alloc(storage, home_len + word.len + 1);
    size_t at = home_len;
    uint8_t quote = 0;

    if (!copy)
        return NULL;
    if (tilde)
        memcpy(copy, home, home_len);
    for (size_t i = tilde; i < word.len; i++) {
        uint8_t c = word.data[i];
        if (quote && c == quote)
            quote = 0;
        else if (!quote && (c == '"' || c == '\''))
            quote = c;
        else
            copy[at++] = (char)c;
    }
    copy[at] = '\0';
    return copy;
}

int statement_split_words(struct slice argument, const char *home, struct arena *storage,
                          struct statement_words *w)
{
    argument = slice_trim(argument);
    struct slice rest = argument;
    size_t len = 0;

    *w = (struct statement_words){.all = "", .raw = argument};
    while (rest.len > 0) {
        int rc = word_measure(rest, &len);
        if (rc != 0)
            return rc;
        if (w->count == STATEMENT_WORDS_MAX)
            return ERR_TOO_BIG;
        w->words[w->count] = word_copy(slice_of(rest.data, len), home, storage);
        if (!w->words[w->count++])
            return ERR_NOMEM;
        rest = slice_trim(slice_of(rest.data + len, rest.len - len));
    }
    if (w->count > 0)
        w->all = w->count == 1 ? w->words[0] : word_copy(argument, home, storage);
    return w->all ? 0 : ERR_NOMEM;
}

static bool has_at_sign_after(struct slice text, const char *command)
{
    const size_t len = strlen(command);

    for (size_t i = 0; i + len < text.len; i++)
        if (sqlite3_strnicmp((const char *)text.data + i, command, (int)len) == 0 &&
            is_blank(text.data[i + len]))
            return memchr(text.data + i, '@', text.len - i) != NULL;
    return false;
}

bool statement_has_credentials(struct slice text)
{
    return has_at_sign_after(text, ".connect") || has_at_sign_after(text, ".migrate") ||
           (text_contains(text, "://") && text_contains(text, "password="));
}
