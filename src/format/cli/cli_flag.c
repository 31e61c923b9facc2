/* cli_flag.c — parses flags in the syntax of Go's flag package (docs/reference/flags.md). No side
 * effects. */
#include <rq/cli.h>
#include <rq/http.h>
#include <rq/util/assert.h>
#include <rq/util/hex.h>

#include <limits.h>
#include <stdio.h>
#include <string.h>

const struct cli_flag *cli_flag_find(const struct cli_flag *table, size_t count, const char *name,
                                     size_t len)
{
    for (size_t i = 0; i < count; i++)
        if (strlen(table[i].name) == len && memcmp(table[i].name, name, len) == 0)
            return &table[i];
    return NULL;
}

/* ---- values ---------------------------------------------------------------------------------- */

static bool bool_parse(const char *text, bool *out)
{
    static const char *const yes[] = {"1", "t", "T", "true", "TRUE", "True"};
    static const char *const no[] = {"0", "f", "F", "false", "FALSE", "False"};
    for (size_t i = 0; i < sizeof(yes) / sizeof(yes[0]); i++) {
        if (strcmp(text, yes[i]) == 0 || strcmp(text, no[i]) == 0) {
            *out = strcmp(text, yes[i]) == 0;
            return true;
        }
    }
    return false;
}

/* Parses the prefix "0x", "0o", "0b" or a leading "0", and moves *text after it. */
static unsigned base_parse(const char **text)
{
    const char *t = *text;
    if (t[0] != '0' || t[1] == '\0')
        return 10;
    switch (slice_byte_lower((uint8_t)t[1])) {
    case 'x':
        *text += 2;
        return 16;
    case 'o':
        *text += 2;
        return 8;
    case 'b':
        *text += 2;
        return 2;
    default:
        *text += 1;
        return 8;
    }
}

/* Parses the magnitude of a Go integer literal; "_" may be only between digits or after the prefix.
 * Returns 0, ERR_INVALID (not a number) or ERR_TOO_BIG (over 64 bits). */
static int magnitude_parse(const char *text, uint64_t *out)
{
    const char *const all = text;
    unsigned base = base_parse(&text);
    bool digit_before = text != all; /* a prefix counts */
    bool too_big = false, any = base == 8 && text == all + 1;
    *out = 0;
    for (; *text != '\0'; text++) {
        if (*text == '_') {
            if (!digit_before)
                return ERR_INVALID;
            digit_before = false;
            continue;
        }
        unsigned digit = (unsigned)hex_value((uint8_t)*text); /* -1 is above every base */
        if (digit >= base)
            return ERR_INVALID;
        too_big = too_big || *out > (UINT64_MAX - digit) / base;
        *out = *out * base + digit;
        digit_before = any = true;
    }
    if (!digit_before || !any)
        return ERR_INVALID;
    return too_big ? ERR_TOO_BIG : 0;
}

static int int_parse(const char *text, int64_t *out)
{
    bool negative = text[0] == '-';
    uint64_t magnitude = 0;
    int rc = magnitude_parse(text + (negative || text[0] == '+'), &magnitude);
    if (rc != 0)
        return rc;
    if (magnitude > (uint64_t)INT64_MAX + negative)
        return ERR_TOO_BIG;
    *out = negative ? (int64_t)(0 - magnitude) : (int64_t)magnitude;
    return 0;
}

/* Formats the text like Go's %q, for usual characters. */
static void quote(const char *text, char *dst, size_t cap)
{
    size_t at = 0;
    dst[at++] = '"';
    for (; *text != '\0' && at + 4 < cap; text++) {
        if (*text == '"' || *text == '\\')
            dst[at++] = '\\';
        dst[at++] = *text;
    }
    dst[at++] = '"';
    dst[at] = '\0';
}

static int value_store(const struct cli_flag *flag, const char *text, void *out,
                       struct err_text *why)
{
    void *field = (char *)out + flag->offset;
    char quoted[400];
    uint64_t magnitude = 0;
    int rc = 0;
    switch (flag->kind) {
    case CLI_TEXT:
        *(const char **)field = text;
        return 0;
    case CLI_BOOL:
        if (bool_parse(text, field))
            return 0;
        quote(text, quoted, sizeof(quoted));
        return err_set(why, ERR_INVALID, "invalid boolean value %s for -%s: parse error", quoted,
                       flag->name);
    case CLI_INT:
        rc = int_parse(text, field);
        break;
    case CLI_UINT:
        rc = magnitude_parse(text, &magnitude);
        if (rc == 0)
            *(uint64_t *)field = magnitude;
        break;
    case CLI_TIME:
        rc = http_duration_parse(slice_str(text), field);
        break;
    }
    if (rc == 0)
        return 0;
    quote(text, quoted, sizeof(quoted));
    return err_set(why, ERR_INVALID, "invalid value %s for flag -%s: %s", quoted, flag->name,
                   rc == ERR_TOO_BIG ? "value out of range" : "parse error");
}

/* ---- arguments ------------------------------------------------------------------------------- */

static bool is_flag(const char *arg)
{
    return arg[0] == '-' && arg[1] != '\0';
}

static bool asks_for_help(const char *name, size_t len)
{
    return (len == 1 && name[0] == 'h') || (len == 4 && memcmp(name, "help", 4) == 0);
}

enum cli_outcome cli_flag_parse(const struct cli_flags *flags, int argc, const char *const *argv,
                                int *at, void *out, const struct cli_flag **taken,
                                struct err_text *why)
{
    ASSERT(*at <= argc);
    if (*at == argc || !is_flag(argv[*at]))
        return CLI_REST;
    const char *arg = argv[(*at)++];
    if (strcmp(arg, "--") == 0)
        return CLI_REST;
    const char *name = arg + (arg[1] == '-' ? 2 : 1);
    if (name[0] == '\0' || name[0] == '-' || name[0] == '=') {
        err_set(why, ERR_INVALID, "bad flag syntax: %s", arg);
        return CLI_BAD;
    }
    size_t len = strcspn(name, "=");
    const char *value = name[len] == '=' ? name + len + 1 : NULL;
    *taken = cli_flag_find(flags->table, flags->count, name, len);
    if (!*taken) {
        if (asks_for_help(name, len))
            return CLI_HELP;
        err_set(why, ERR_INVALID, "flag provided but not defined: -%.*s",
                (int)(len > 400 ? 400 : len), name);
        return CLI_BAD;
    }
    if (!value && (*taken)->kind == CLI_BOOL)
        value = "true";
    if (!value && *at < argc)
        value = argv[(*at)++];
    if (!value) {
        err_set(why, ERR_INVALID, "flag needs an argument: -%s", (*taken)->name);
        return CLI_BAD;
    }
    return value_store(*taken, value, out, why) == 0 ? CLI_STORED : CLI_BAD;
}

int cli_flag_refuse_empty(const struct cli_flag *taken, const void *out, struct err_text *why)
{
    const void *field = (const char *)out + taken->offset;

    if (taken->kind != CLI_TEXT || (*(const char *const *)field)[0] != '\0')
        return 0;
    return err_set(why, ERR_INVALID, "-%s is empty: give it a value, or omit the flag",
                   taken->name);
}
