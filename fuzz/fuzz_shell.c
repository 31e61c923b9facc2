/* fuzz_shell.c — prints server responses in every mode, and classifies and splits user input.
 * Parsing terminates, compact JSON reads back unchanged, and no control character reaches a
 * terminal. */
#include "fuzz_int.h"

#include <rq/shell_text/highlight.h>
#include <rq/shell_text/migration_file.h>
#include <rq/shell_text/options.h>
#include <rq/shell_text/params.h>
#include <rq/shell_text/plan.h>
#include <rq/shell_text/postgres.h>
#include <rq/shell_text/print.h>
#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/sql/script.h>
#include <rq/stepwise.h>
#include <rq/util/assert.h>
#include <rq/util/lines.h>

/* The shell passes all that it writes to a terminal through print_escaped. */
static void check_escaped(const struct buf *out)
{
    struct buf escaped;

    buf_init(&escaped, SIZE_MAX / 8);
    print_escaped(&escaped, buf_slice(out));
    const struct slice text = buf_slice(&escaped);
    for (size_t i = 0; i < text.len; i++)
        ASSERT(text.data[i] >= 0x20 || text.data[i] == '\n' || text.data[i] == '\t');
    ASSERT(print_is_harmless(text));
    buf_fini(&escaped);
}

static void check_json(const struct json_value *v)
{
    struct arena arena;
    struct buf first, second;

    arena_init(&arena, SIZE_MAX / 2);
    buf_init(&first, SIZE_MAX / 8);
    buf_init(&second, SIZE_MAX / 8);
    print_json_value(&first, v);
    const struct json_value *again = json_value_parse(buf_slice(&first), &arena);
    ASSERT(again);
    print_json_value(&second, again);
    ASSERT(slice_equal(buf_slice(&first), buf_slice(&second)));
    buf_fini(&first);
    buf_fini(&second);
    arena_fini(&arena);
}

static void check_reply(struct slice input)
{
    struct arena arena;
    struct buf out;

    arena_init(&arena, SIZE_MAX / 2);
    buf_init(&out, 1 << 24);
    const struct json_value *root = json_value_parse(input, &arena);
    struct json_value *result;
    ASSERT((json_value_read(input, JSON_VALUE_FOLDED, &arena, &result) == 0) == (root != NULL));
    for (int mode = 0; result && mode < PRINT_MODES; mode++) {
        const struct print_style style = {.mode = (enum print_mode)mode,
                                          .null_text = "NULL",
                                          .generated = slice_of("a", 2),
                                          .headers = true,
                                          .guards = input.len % 2 == 0,
                                          .escape = true};
        buf_reset(&out, 1 << 16);
        if (!print_result(&out, result, &style))
            ASSERT(buf_len(&out) == 0);
        else
            check_escaped(&out);
    }
    if (root) {
        check_json(root);
        buf_reset(&out, 1 << 16);
        print_nested(&out, root, NULL);
        (void)plan_print(&out, root);
    }
    buf_fini(&out);
    arena_fini(&arena);
}

/* Colours add escape sequences and change nothing else. */
static void check_colors(struct slice input)
{
    struct buf colored;
    size_t at = 0;

    if (input.len > 0 && memchr(input.data, 0x1b, input.len))
        return;
    buf_init(&colored, SIZE_MAX / 8);
    highlight_line(&colored, input);
    const struct slice text = buf_slice(&colored);
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == 0x1b) {
            while (text.data[i] != 'm')
                i++;
            continue;
        }
        ASSERT(at < input.len);
        ASSERT(text.data[i] == input.data[at]);
        at++;
    }
    ASSERT(at == input.len);
    buf_fini(&colored);
}

/* What is bound goes into a request: it must be JSON. */
static void check_params(struct slice input)
{
    struct arena arena;
    struct params p;
    struct buf out;

    params_init(&p);
    buf_init(&out, SIZE_MAX / 8);
    arena_init(&arena, SIZE_MAX / 2);
    int set = params_set(&p, slice_str("a"), input) | params_set(&p, slice_str("?2"), input);
    params_statement(&p, slice_str("SELECT :a"), &out);
    ASSERT(json_value_parse(buf_slice(&out), &arena));
    buf_reset(&out, 1 << 16);
    params_statement(&p, input, &out);
    ASSERT(json_value_parse(buf_slice(&out), &arena));
    ASSERT(params_unset(&p, slice_str(":a")) == (set == 0));
    arena_fini(&arena);
    buf_fini(&out);
    params_fini(&p);
}

static void check_typed(struct slice input)
{
    struct statement_words words;
    struct arena arena;

    arena_init(&arena, SIZE_MAX / 2);
    (void)statement_is_open(NULL, input);
    (void)statement_kind_of(input);
    if (statement_split_words(input, "/home", &arena, &words) == 0)
        for (size_t i = 0; i < words.count; i++)
            ASSERT(strlen(words.words[i]) <= input.len + sizeof("/home"));
    arena_fini(&arena);
}

/* Errors name lines, so the changes to a migration or a dump must not add any before its end. */
static void check_migration(struct slice input)
{
    struct migration_name name = migration_name_parse(input);
    struct buf sql;

    ASSERT(migration_version_compare(name.version, name.version) == 0);
    buf_init(&sql, SIZE_MAX / 8);
    struct err_text why;
    if (migration_text_read(input, &sql, &name.tool, &why) == 0)
        ASSERT(lines_count(buf_slice(&sql)) <= lines_count(input));
    buf_reset(&sql, 1 << 16);
    (void)sql_comment_hides_line(input);
    if (sql_implied_insert(input, &sql))
        ASSERT(lines_count(buf_slice(&sql)) <= lines_count(input) + 1);
    buf_fini(&sql);
}

static void check_address(struct slice input)
{
    static char storage[OPTIONS_URL_MAX];
    static struct options o;
    struct err_text why;
    char text[OPTIONS_URL_MAX + 1];
    const char *argv[] = {"rqlite"};
    size_t len = input.len < sizeof(text) ? input.len : sizeof(text) - 1;

    if (len > 0)
        memcpy(text, input.data, len);
    text[len] = '\0';
    ASSERT(options_parse(&o, 1, argv, &why) == 0);
    if (options_url_parse(&o, text, storage, &why) == 0) {
        ASSERT(o.host[0] != '\0');
        ASSERT(o.port >= 0);
        ASSERT(o.port <= UINT16_MAX);
    }
}

static void check_postgres(struct slice input)
{
    static const struct postgres_column columns[] = {{"i", "integer", POSTGRES_INTEGER},
                                                     {"s", "text", POSTGRES_TEXT},
                                                     {"e", "public.e", POSTGRES_ENUM}};
    const struct postgres_scope scope = {
        .columns = columns, .count = 3, .value = columns, .spelling = {true, true}};
    struct postgres_value value;
    struct buf out;

    buf_init(&out, SIZE_MAX / 8);
    if (postgres_expression_translate(input, &scope, NULL, &out) == POSTGRES_UNTRANSLATED) {
        ASSERT(buf_len(&out) == 0);
    } else { /* it cannot leave the parentheses that it is put in */
        struct sql_tokens tokens;
        sql_tokens_init(&tokens, buf_slice(&out));
        ASSERT(sql_tokens_until(&tokens, ",").len == buf_len(&out));
    }
    (void)postgres_default_translate(input, &columns[1], scope.spelling, &out);
    for (enum postgres_form form = POSTGRES_OTHER; form <= POSTGRES_INSTANT; form++)
        if (postgres_value_convert(form, scope.spelling, input, &out, &value) == 0)
            ASSERT(value.bytes.len <= input.len + strlen(".000000"));
    buf_fini(&out);
}

/* Each request must be JSON. */
static void check_stepwise(struct slice input)
{
    static const char response[] =
        "{\"results\":[{\"values\":[[\"table\",0]]},{\"values\":[[\"a\",1]]}]}";
    struct stepwise *run;
    struct arena arena;

    if (stepwise_create(&run, input, false, NULL) != 0)
        return;
    arena_init(&arena, SIZE_MAX / 2);
    do
        ASSERT(json_value_parse(stepwise_request(run).body, &arena));
    while (stepwise_status(run).stage == STEPWISE_NOT_BEGUN &&
           stepwise_take(run, json_value_parse(slice_str(response), &arena), NULL) == 0);
    arena_fini(&arena);
    stepwise_destroy(run);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_reply(slice_of(data, size));
    check_typed(slice_of(data, size));
    check_migration(slice_of(data, size));
    check_colors(slice_of(data, size));
    check_params(slice_of(data, size));
    check_address(slice_of(data, size));
    check_postgres(slice_of(data, size));
    check_stepwise(slice_of(data, size));
    return 0;
}
