/* sim_notation.c — see sim_notation.h. A pattern becomes a regular expression. */
#include "sim_notation.h"
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
#include <rq/util/assert.h>
#include <stdlib.h>

#define LETTERS "abcdefghijklmnopqrstuvwxyz"

static size_t name_find(const struct sim_names *n, struct slice name)
{
    size_t i = 0;

    while (i < n->count && !slice_equal(sim_text_slice(&n->names[i]), name))
        i++;
    return i;
}

void sim_names_set(struct sim_names *n, struct slice name, struct slice value)
{
    const size_t i = name_find(n, name);

    ASSERT(i < SIM_NAMES_MAX);
    if (i == n->count)
        sim_text_put(&n->names[n->count++], name);
    sim_text_truncate(&n->values[i], 0);
    sim_text_put(&n->values[i], value);
}

const struct sim_text *sim_names_get(const struct sim_names *n, struct slice name)
{
    const size_t i = name_find(n, name);

    return i < n->count ? &n->values[i] : NULL;
}

void sim_names_free(struct sim_names *n)
{
    for (; n->count > 0; n->count--) {
        sim_text_free(&n->names[n->count - 1]);
        sim_text_free(&n->values[n->count - 1]);
    }
}

/* ---- names ----------------------------------------------------------------------------------- */

/* Replaces the end of *out, from the brace at `start`, if a known name follows that brace. */
static bool name_replace(const struct sim_names *n, struct sim_text *out, size_t start)
{
    const char *name = sim_text_str(out) + start + 1, *rest = name + strspn(name, LETTERS ".");
    const struct sim_text *value = sim_names_get(n, slice_of(name, (size_t)(rest - name)));
    struct sim_text result = {0};

    if (!value || !strchr("+- ", *rest))
        return false;
    if (*rest == '+' || *rest == '-')
        sim_text_add(&result, "%lld", strtoll(value->data, NULL, 10) + strtoll(rest, NULL, 10));
    else
        for (const char *c = value->data; *c; c++)
            sim_text_put(&result, *c == '$' && *rest ? slice_str(rest + 1) : slice_of(c, 1));
    sim_text_truncate(out, start);
    sim_text_put(out, sim_text_slice(&result));
    sim_text_free(&result);
    return true;
}

void sim_notation_expand(const struct sim_names *n, struct slice text, struct sim_text *out)
{
    size_t starts[64], depth = 0;

    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '{') {
            ASSERT(depth < sizeof(starts) / sizeof(starts[0]));
            starts[depth++] = out->len;
        }
        if (text.data[i] != '}' || depth == 0 || !name_replace(n, out, starts[--depth]))
            sim_text_put(out, slice_of(text.data + i, 1));
    }
}

/* ---- bytes ----------------------------------------------------------------------------------- */

static bool skip(const char **at, const char *prefix)
{
    const bool found = **at == *prefix && strncmp(*at, prefix, strlen(prefix)) == 0;

    *at += found ? strlen(prefix) : 0;
    return found;
}

static const char *byte_take(const char **at)
{
    if (skip(at, "⏎"))
        return "\n";
    if (skip(at, "␍"))
        return "\r";
    return (*at)++;
}

/* Appends one byte, or all of those between « and ». */
static void bytes_take(const char **at, struct sim_text *out)
{
    if (!skip(at, "«")) {
        sim_text_put(out, slice_of(byte_take(at), 1));
        return;
    }
    while (!skip(at, "»")) {
        ASSERT((*at)[0] && (*at)[1]);
        const char digits[] = {(*at)[0], (*at)[1], '\0'};
        sim_text_put(out, slice_of(&(uint8_t){(uint8_t)strtoul(digits, NULL, 16)}, 1));
        *at += 2 + strspn(*at + 2, " ");
    }
}

void sim_notation_bytes(const char *text, struct sim_text *out)
{
    while (*text)
        bytes_take(&text, out);
}

/* ---- matchers -------------------------------------------------------------------------------- */

static const char *const matchers[][2] = {
    {"secs", "\\d+(?:\\.\\d+)?(?:e-\\d+)?"},
    {"int", "\\d+"},
    {"positive", "[1-9]\\d*"},
    {"number", "-?\\d+(?:\\.\\d+)?(?:e[+-]\\d+)?"},
    {"julian", "24\\d{5}\\.\\d{6}"},
    {"text", "(?:[^\"\\\\\\n]|\\\\.)*"},
    {"line", "[^\\n]*"},
    {"version", "v?\\d[0-9A-Za-z.+-]*"},
    {"duration", "(?:\\d+h)?(?:\\d+m)?\\d+(?:\\.\\d+)?(?:ns|µs|ms|s)"},
    {"date", "\\d{4}-\\d\\d-\\d\\dT\\d\\d:\\d\\d:\\d\\d(?:\\.\\d+)?(?:Z|[+-]\\d\\d:\\d\\d)"},
    {"any", ".*"},
    {"v2", ",\"error_v2\":\\{\"message\":\"(?:[^\"\\\\\\n]|\\\\.)+\""
           "(?:,\"sqlite\":\\{\"code\":\\d+,\"extended_code\":\\d+\\})?\\}"},
    {"counts", "(?:\"last_insert_id\":-?\\d+,?)?(?:\"rows_affected\":\\d+)?"},
    {"flat", "[^][{}]*"},
    {"list", "\\[[^]]*\\]"},
    {" digits", "\\d"}, /* these follow a count */
    {" HEX", "[0-9A-F]"},
    {" bytes", "."},
};

/* Appends the expression for the matcher at *at, if there is one. groups: the names so far. */
static bool matcher_take(const char **at, struct sim_names *groups, struct sim_text *out)
{
    for (size_t i = 0; **at == '<' && i < sizeof(matchers) / sizeof(matchers[0]); i++) {
        const int digits = (int)strspn(*at + 1, "0123456789");
        const char *name = *at + 1 + digits;
        if (!skip(&name, matchers[i][0]))
            continue;
        const size_t len = skip(&name, ":") ? strspn(name, LETTERS) : 0;
        const size_t group = name_find(groups, slice_of(name, len));
        if (name[len] != '>')
            continue;
        if (group < groups->count)
            sim_text_add(out, "\\g{%zu}", group + 1);
        else if (digits > 0)
            sim_text_add(out, "(%s%s{%.*s})", len ? "" : "?:", matchers[i][1], digits, *at + 1);
        else
            sim_text_add(out, "(%s%s)", len ? "" : "?:", matchers[i][1]);
        if (len > 0)
            sim_names_set(groups, slice_of(name, len), slice_str(""));
        *at = name + len + 1;
        return true;
    }
    return false;
}

static pcre2_code *pattern_compile(const char *pattern, bool whole, struct sim_names *groups)
{
    struct sim_text expression = {0}, bytes = {0};
    size_t offset;
    int error;

    while (*pattern) {
        sim_text_truncate(&bytes, 0);
        if (!matcher_take(&pattern, groups, &expression))
            bytes_take(&pattern, &bytes);
        for (size_t i = 0; i < bytes.len; i++) {
            if (strchr("\\^$.[|()?*+{", bytes.data[i]))
                sim_text_put(&expression, slice_str("\\"));
            sim_text_put(&expression, slice_of(bytes.data + i, 1));
        }
    }
    pcre2_code *code = pcre2_compile(
        sim_text_slice(&expression).data, expression.len,
        PCRE2_DOTALL | (whole ? PCRE2_ANCHORED | PCRE2_ENDANCHORED : 0), &error, &offset, NULL);
    ASSERT(code);
    sim_text_free(&expression);
    sim_text_free(&bytes);
    return code;
}

bool sim_notation_match(struct sim_names *n, const char *pattern, struct slice bytes, size_t *end)
{
    struct sim_names groups = {0};
    pcre2_code *code = pattern_compile(pattern, !end, &groups);
    pcre2_match_data *match = pcre2_match_data_create_from_pattern(code, NULL);

    ASSERT(match);
    const bool found = pcre2_match(code, bytes.data, bytes.len, 0, 0, match, NULL) > 0;
    const size_t *spans = pcre2_get_ovector_pointer(match);
    for (size_t i = 1; found && i <= groups.count; i++)
        sim_names_set(n, sim_text_slice(&groups.names[i - 1]),
                      slice_of(bytes.data + spans[2 * i], spans[2 * i + 1] - spans[2 * i]));
    if (found && end)
        *end = spans[1];
    pcre2_match_data_free(match);
    pcre2_code_free(code);
    sim_names_free(&groups);
    return found;
}
