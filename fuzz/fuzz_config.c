/* fuzz_config.c — fuzzes the reader of configuration.
 *
 * What it accepts without variables is JSON, and has the same tree as in the reader of requests.
 * The value of a variable cannot change which keys a file has. Each refusal has a position. */
#include "fuzz_int.h"

#include <rq/config.h>
#include <rq/util/assert.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

static const struct config_key keys[] = {
    {.name = "text", .type = CONFIG_TEXT},
    {.name = "bool", .type = CONFIG_BOOL},
    {.name = "count", .type = CONFIG_INTEGER},
    {.name = "time", .type = CONFIG_DURATION},
    {.name = "list", .type = CONFIG_TEXTS},
    {.name = "any", .type = CONFIG_ANY},
    {.name = "sub", .type = CONFIG_OBJECT, .keys = keys},
    {},
};

/* All variables have the value ctx, except those whose name begins with U. */
static const char *variable_get(void *ctx, const char *name)
{
    return name[0] == 'U' ? NULL : ctx;
}

static void trees_compare(const struct json_value *a, const struct json_value *b, bool with_texts)
{
    for (; a && b; a = a->next, b = b->next) {
        ASSERT(a->kind == b->kind);
        ASSERT(a->count == b->count);
        ASSERT(slice_equal(a->key, b->key));
        ASSERT(!with_texts || slice_equal(a->text, b->text));
        trees_compare(a->child, b->child, with_texts);
    }
    ASSERT(!a && !b);
}

static void refusal_check(int rc, const struct err_text *why)
{
    struct slice text = slice_str(why->text);

    ASSERT(rc != ERR_INVALID || text_take(&text, "line "));
}

/* value: of the variables; NULL: there are none. Returns NULL after a refusal. */
static const struct json_value *parse(struct slice text, char *value, struct arena *arena)
{
    const struct config_variables variables = {.get = variable_get, .ctx = value};
    const struct json_value *root;
    struct err_text why = {""};

    refusal_check(config_parse(text, value ? &variables : NULL, arena, &root, &why), &why);
    return root;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static char number[] = "7", members[] = "\\\", \"text\": \"";
    struct slice text = slice_of(data, size);
    struct err_text why = {""};
    struct arena arena;

    arena_init(&arena, 256 * size + 4096);
    const struct json_value *plain = parse(text, NULL, &arena);
    const struct json_value *harmless = parse(text, number, &arena);
    const struct json_value *hostile = parse(text, members, &arena);
    if (plain && text_file_begin(&text, NULL) == 0)
        trees_compare(plain, json_value_parse(text, &arena), true);
    if (hostile)
        trees_compare(hostile, harmless, false);
    if (harmless)
        refusal_check(config_check(harmless, keys, &why), &why);
    arena_fini(&arena);
    return 0;
}
