/* import_options.c — parses the options of an import. Messages name an option as the shell does. */
#include <rq/import.h>

#include <rq/util/text.h>

struct choice {
    const char *word;
    int value;
};

static const struct choice switches[] = {{"", 1},      {"true", 1}, {"1", 1},
                                         {"false", 0}, {"0", 0},    {NULL, 0}};
static const struct choice formats[] = {
    {"csv", IMPORT_FORMAT_CSV}, {"json", IMPORT_FORMAT_JSON}, {NULL, 0}};
static const struct choice quotes[] = {
    {"on", IMPORT_QUOTES_ON}, {"off", IMPORT_QUOTES_OFF}, {NULL, 0}};
static const struct choice dates[] = {
    {"dmy", IMPORT_DATES_DMY}, {"mdy", IMPORT_DATES_MDY}, {"ymd", IMPORT_DATES_YMD}, {NULL, 0}};
static const struct choice decimals[] = {
    {"comma", ','}, {",", ','}, {"point", '.'}, {".", '.'}, {NULL, 0}};
static const struct choice separators[] = {{"comma", ','},
                                           {",", ','},
                                           {"semicolon", ';'},
                                           {";", ';'},
                                           {"tab", '\t'},
                                           {"\t", '\t'},
                                           {"\\t", '\t'},
                                           {"|", '|'},
                                           {":", ':'},
                                           {"space", ' '},
                                           {"none", IMPORT_NO_SEPARATOR},
                                           {NULL, 0}};

/* One option, and what was expected if its value is invalid. */
struct parsing {
    struct slice key, value;
    const char *expected;
};

static int choice_of(struct parsing *p, const struct choice *choices, const char *expected)
{
    for (const struct choice *c = choices; c->word; c++)
        if (slice_equal_str_nocase(p->value, c->word))
            return c->value;
    p->expected = expected;
    return 0;
}

static bool switch_of(struct parsing *p)
{
    return choice_of(p, switches, "no value") != 0;
}

static uint64_t count_of(struct parsing *p, uint64_t min)
{
    uint64_t count = 0;

    if (!text_number(p->value, INT64_MAX, &count) || count < min)
        p->expected = min ? "a number from 1" : "a number";
    return count;
}

/* iconv takes a slash for the start of a flag that drops or replaces invalid bytes. */
static struct slice encoding_of(struct parsing *p)
{
    if (p->value.len == 0 || p->value.len > 40 || memchr(p->value.data, '/', p->value.len) ||
        memchr(p->value.data, ',', p->value.len))
        p->expected = "a name such as windows-1252";
    return p->value;
}

static bool option_store(struct import_options *o, struct parsing *p)
{
    if (slice_equal_str(p->key, "table"))
        o->table = p->value;
    else if (slice_equal_str(p->key, "name"))
        o->name = p->value;
    else if (slice_equal_str(p->key, "columns"))
        o->columns = p->value;
    else if (slice_equal_str(p->key, "null"))
        o->null_text = p->value;
    else if (slice_equal_str(p->key, "encoding"))
        o->encoding = encoding_of(p);
    else if (slice_equal_str(p->key, "format"))
        o->format = (enum import_format)choice_of(p, formats, "csv or json");
    else if (slice_equal_str(p->key, "quotes"))
        o->quotes = (enum import_quotes)choice_of(p, quotes, "on or off");
    else if (slice_equal_str(p->key, "dates"))
        o->dates = (enum import_dates)choice_of(p, dates, "dmy, mdy or ymd");
    else if (slice_equal_str(p->key, "decimal"))
        o->decimal = (uint8_t)choice_of(p, decimals, "comma or point");
    else if (slice_equal_str(p->key, "separator"))
        o->separator =
            (uint8_t)choice_of(p, separators, "comma, semicolon, tab, space, |, : or none");
    else if (slice_equal_str(p->key, "create"))
        o->create = switch_of(p);
    else if (slice_equal_str(p->key, "keep_text"))
        o->keeps_text = switch_of(p);
    else if (slice_equal_str(p->key, "raw"))
        o->is_raw = switch_of(p);
    else if (slice_equal_str(p->key, "header"))
        o->header_line = count_of(p, 1);
    else if (slice_equal_str(p->key, "after"))
        o->after = count_of(p, 0);
    else if (slice_equal_str(p->key, "batch"))
        o->batch_rows = count_of(p, 1);
    else
        return false;
    return true;
}

int import_option_set(struct import_options *o, struct slice key, struct slice value,
                      struct err_text *why)
{
    struct parsing p = {key, value, NULL};

    if (!option_store(o, &p))
        return ERR_NOT_FOUND;
    o->has_null_text |= slice_equal_str(key, "null");
    if (value.len > 0 && memchr(value.data, 0, value.len))
        p.expected = "a text without NUL";
    if (p.expected)
        return err_set(why, ERR_INVALID, "the option %.*s takes %s", (int)key.len,
                       (const char *)key.data, p.expected);
    return 0;
}
