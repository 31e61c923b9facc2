/* db_regexp.c — the function behind `text REGEXP pattern`, with PCRE2 (docs/reference/sql.md).
 *
 * SQLite cannot interrupt a function, so each match has a limit of work. PCRE2's own limit restarts
 * at each position of the text, and does not count what a repetition scans. So a callout before
 * each item of the pattern counts the distance that the matcher has moved, and what the item may
 * compare before it fails. */
#define PCRE2_CODE_UNIT_WIDTH 8
#include "db_int.h"

#include <pcre2.h>

enum { WORK_BASE = 10 * 1000 * 1000, WORK_PER_BYTE = 40, HEAP_KB_MAX = 16 * 1024 };

struct regexp {
    pcre2_code *code;
    pcre2_match_data *match;
    pcre2_match_context *context;
    const uint8_t *pattern; /* during a match */
    int64_t work_left;
    size_t position;
};

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static void *regexp_alloc(size_t bytes, void *ctx)
{
    (void)ctx;
    return sqlite3_malloc64(bytes);
}

static void regexp_release(void *block, void *ctx)
{
    (void)ctx;
    sqlite3_free(block);
}

static void regexp_free(void *ctx)
{
    struct regexp *r = ctx;

    pcre2_match_context_free(r->context);
    pcre2_match_data_free(r->match);
    pcre2_code_free(r->code);
    sqlite3_free(r);
}

/* Returns the most characters that an item such as \w{600} or \1 compares without moving. */
static int64_t item_work(const struct regexp *r, const pcre2_callout_block *at)
{
    const uint8_t *item = r->pattern + at->pattern_position;
    const size_t len = at->next_item_length;
    const int64_t rest = (int64_t)(at->subject_length - at->current_position);
    int64_t times = 1, width = 1;

    for (size_t i = 0; i < len; i++) {
        int64_t count = 0;
        for (size_t k = i + 1; item[i] == '{' && k < len && k < i + 8 && is_digit(item[k]); k++)
            count = count * 10 + item[k] - '0';
        times = count > times ? count : times;
    }
    const bool refers =
        len > 1 && ((item[0] == '\\' && (is_digit(item[1]) || item[1] == 'g' || item[1] == 'k')) ||
                    (len > 3 && memcmp(item, "(?P=", 4) == 0));
    for (size_t i = 1; refers && i < at->capture_top; i++)
        width += (int64_t)(at->offset_vector[2 * i + 1] - at->offset_vector[2 * i]);
    return 1 + (times * width < rest ? times * width : rest);
}

static int work_count(pcre2_callout_block *at, void *ctx)
{
    struct regexp *r = ctx;
    int64_t moved = (int64_t)at->current_position - (int64_t)r->position;

    r->position = at->current_position;
    r->work_left -= item_work(r, at) + (moved < 0 ? -moved : moved);
    return r->work_left < 0 ? PCRE2_ERROR_MATCHLIMIT : 0;
}

static void error_report(sqlite3_context *c, int error)
{
    PCRE2_UCHAR reason[128];
    char text[160];

    (void)pcre2_get_error_message(error, reason, sizeof(reason));
    (void)snprintf(text, sizeof(text), "REGEXP: %s",
                   error == PCRE2_ERROR_MATCHLIMIT ? "the pattern needs too much work for this text"
                                                   : (const char *)reason);
    sqlite3_result_error(c, text, -1);
}

/* Returns NULL after an error was reported. */
static struct regexp *regexp_compile(sqlite3_context *c, sqlite3_value *pattern)
{
    const uint32_t options = PCRE2_UTF | PCRE2_UCP | PCRE2_NEVER_BACKSLASH_C | PCRE2_AUTO_CALLOUT;
    const uint8_t *text = sqlite3_value_text(pattern);
    pcre2_general_context *memory =
        pcre2_general_context_create(regexp_alloc, regexp_release, NULL);
    pcre2_compile_context *context = memory ? pcre2_compile_context_create(memory) : NULL;
    struct regexp *r = text && context ? sqlite3_malloc(sizeof(*r)) : NULL;
    int error = PCRE2_ERROR_NOMEMORY;
    size_t offset;

    if (r)
        *r = (struct regexp){.code = pcre2_compile(text, (size_t)sqlite3_value_bytes(pattern),
                                                   options, &error, &offset, context),
                             .match = pcre2_match_data_create(1, memory),
                             .context = pcre2_match_context_create(memory)};
    pcre2_compile_context_free(context);
    pcre2_general_context_free(memory);
    if (r && r->code && r->match && r->context) {
        (void)pcre2_set_callout(r->context, work_count, r);
        (void)pcre2_set_heap_limit(r->context, HEAP_KB_MAX);
        return r;
    }
    error_report(c, r && r->code ? PCRE2_ERROR_NOMEMORY : error);
    if (r)
        regexp_free(r);
    return NULL;
}

static void sql_regexp(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    const uint8_t *text = sqlite3_value_text(argv[1]);
    struct regexp *kept = sqlite3_get_auxdata(c, 0);

    (void)argc;
    if (!text || sqlite3_value_type(argv[0]) == SQLITE_NULL) {
        sqlite3_result_int(c, false); /* not NULL: as in libSQL's server */
        return;
    }
    struct regexp *r = kept ? kept : regexp_compile(c, argv[0]);
    if (!r)
        return;
    const int len = sqlite3_value_bytes(argv[1]);
    r->work_left = WORK_BASE + (int64_t)len * WORK_PER_BYTE;
    r->position = 0;
    r->pattern = sqlite3_value_text(argv[0]);
    int rc = pcre2_match(r->code, text, (size_t)len, 0, 0, r->match, r->context);
    if (rc >= 0 || rc == PCRE2_ERROR_NOMATCH)
        sqlite3_result_int(c, rc >= 0);
    else
        error_report(c, rc);
    if (!kept)
        sqlite3_set_auxdata(c, 0, r, regexp_free);
}

int db_regexp_install(sqlite3 *conn)
{
    return sqlite3_create_function(conn, "regexp", 2, DB_PURE_FUNCTION, NULL, sql_regexp, NULL,
                                   NULL);
}
