/* postgres_form.c — the form of each type of PostgreSQL, and the conversion of its values. */
#include <rq/shell_text/postgres.h>

#include <rq/json.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

#include <float.h>
#include <math.h>
#include <sqlite3.h>

static const struct {
    const char *name; /* before any other that it begins with */
    enum postgres_form form;
} types[] = {
    {"boolean", POSTGRES_BOOLEAN},
    {"smallint", POSTGRES_INTEGER},
    {"integer", POSTGRES_INTEGER},
    {"bigint", POSTGRES_INTEGER},
    {"numeric", POSTGRES_DECIMAL},
    {"real", POSTGRES_FLOAT},
    {"double precision", POSTGRES_FLOAT},
    {"text", POSTGRES_TEXT},
    {"character varying", POSTGRES_TEXT},
    {"character", POSTGRES_PADDED},
    {"bpchar", POSTGRES_PADDED},
    {"uuid", POSTGRES_UUID},
    {"jsonb", POSTGRES_JSON},
    {"json", POSTGRES_JSON},
    {"bytea", POSTGRES_BYTES},
    {"date", POSTGRES_DATE},
    {"time without time zone", POSTGRES_TIME},
    {"timestamp without time zone", POSTGRES_TIMESTAMP},
    {"timestamp with time zone", POSTGRES_INSTANT},
};

enum postgres_form postgres_form_take(struct slice *rest)
{
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if (text_take(rest, types[i].name))
            return types[i].form;
    return POSTGRES_OTHER;
}

enum postgres_form postgres_form_of(struct slice name)
{
    const enum postgres_form form = postgres_form_take(&name);

    return name.len == 0 ? form : POSTGRES_OTHER;
}

/* A column declared as NUMERIC would store 5.00 as an integer, and then divide it like one. One declared as
 * JSON or UUID would turn some texts into numbers. The HTTP API would return a DATE or a TIMESTAMP in another
 * form than the stored one, which a client then could not search for. */
const char *postgres_form_declared(enum postgres_form form)
{
    static const char *const names[POSTGRES_INSTANT + 1] = {
        [POSTGRES_BOOLEAN] = "BOOLEAN", [POSTGRES_INTEGER] = "INTEGER",
        [POSTGRES_WHOLE] = "INTEGER",   [POSTGRES_DECIMAL] = "REAL",
        [POSTGRES_ROUNDED] = "REAL",    [POSTGRES_FLOAT] = "REAL",
        [POSTGRES_BYTES] = "BLOB"};

    return text_or(names[form], "TEXT");
}

bool postgres_form_is_spelled(enum postgres_form form)
{
    return form == POSTGRES_UUID || form == POSTGRES_TIME || form == POSTGRES_TIMESTAMP ||
           form == POSTGRES_INSTANT;
}

static bool is_digit(uint8_t byte)
{
    return byte >= '0' && byte <= '9';
}

static int integer_convert(struct slice text, struct postgres_value *out)
{
    const bool is_negative = text_take(&text, "-");
    uint64_t magnitude;

    if (!text_number(text, (uint64_t)INT64_MAX + is_negative, &magnitude))
        return ERR_INVALID;
    out->type = SQLITE_INTEGER;
    out->integer = (int64_t)(is_negative ? 0 - magnitude : magnitude);
    return 0;
}

/* Returns the number of digits from the first to the last that is not 0. text: without an exponent. */
static size_t significant_digits(struct slice text)
{
    size_t seen = 0, significant = 0;

    for (size_t i = 0; i < text.len; i++) {
        const bool is_significant = is_digit(text.data[i]) && text.data[i] != '0';
        seen += is_significant || (seen > 0 && text.data[i] == '0');
        if (is_significant)
            significant = seen;
    }
    return significant;
}

/* SQLite has no NaN, and would store NULL. Any decimal of DBL_DIG digits can be read back from a double. */
static int real_convert(enum postgres_form form, struct slice text, struct postgres_value *out)
{
    const bool is_negative = text_take(&text, "-");

    out->type = SQLITE_FLOAT;
    if (slice_equal_str(text, "Infinity")) {
        out->real = is_negative ? -HUGE_VAL : HUGE_VAL;
        return 0;
    }
    if (text.len == 0 || !is_digit(text.data[0]))
        return ERR_INVALID;
    const double magnitude = json_real_parse(text);
    out->real = is_negative && magnitude > 0 ? -magnitude : magnitude;
    if (form != POSTGRES_DECIMAL)
        return isfinite(magnitude) ? 0 : ERR_INVALID;
    const size_t digits = significant_digits(text);
    return digits == 0 || (digits <= DBL_DIG && isnormal(magnitude)) ? 0 : ERR_INVALID;
}

static int bytes_convert(struct slice text, struct buf *scratch, struct postgres_value *out)
{
    if (!text_take(&text, "\\x") || text.len % 2 != 0)
        return ERR_INVALID;
    uint8_t *bytes = buf_reserve(scratch, text.len / 2 + 1);
    if (!bytes)
        return ERR_NOMEM;
    for (size_t i = 0; i < text.len / 2; i++) {
        const int high = hex_value(text.data[2 * i]), low = hex_value(text.data[2 * i + 1]);
        if (high < 0 || low < 0)
            return ERR_INVALID;
        bytes[i] = (uint8_t)(high << 4 | low);
    }
    out->type = SQLITE_BLOB;
    out->bytes = slice_of(bytes, text.len / 2);
    return 0;
}

/* Only the years 1 to 9999 sort as text, and work in SQLite's functions. That excludes "infinity" and "BC". */
static int moment_convert(struct slice text, const char *zone, struct postgres_value *out)
{
    enum { DATE_BYTES = 10, YEAR_BYTES = 4 };

    if (text.len < DATE_BYTES + strlen(zone))
        return ERR_INVALID;
    out->bytes.len = text.len - strlen(zone);
    const bool is_usual = text.data[YEAR_BYTES] == '-' && is_digit(text.data[text.len - 1]) &&
                          memcmp(text.data + out->bytes.len, zone, strlen(zone)) == 0;
    return is_usual ? 0 : ERR_INVALID;
}

static int spelled(struct buf *scratch, struct postgres_value *out)
{
    out->bytes = buf_slice(scratch);
    return scratch->failed ? ERR_NOMEM : 0;
}

/* PostgreSQL omits the zeros at the end of a fraction. */
static int fraction_spell(struct postgres_spelling spelling, struct buf *scratch,
                          struct postgres_value *out)
{
    enum { FRACTION_DIGITS = 6 };
    struct slice fraction = out->bytes;
    const struct slice seconds = text_cut(&fraction, '.');

    if (fraction.len == 0 && !spelling.keeps_zero_fraction)
        return 0;
    if (fraction.len > FRACTION_DIGITS)
        return ERR_INVALID;
    (void)buf_append_slice(scratch, seconds);
    (void)buf_append_byte(scratch, '.');
    (void)buf_append_slice(scratch, fraction);
    (void)buf_append(scratch, "000000", FRACTION_DIGITS - fraction.len);
    return spelled(scratch, out);
}

static int hyphens_omit(struct buf *scratch, struct postgres_value *out)
{
    for (struct slice rest = out->bytes; rest.len > 0;)
        (void)buf_append_slice(scratch, text_cut(&rest, '-'));
    return spelled(scratch, out);
}

int postgres_value_convert(enum postgres_form form, struct postgres_spelling spelling,
                           struct slice text, struct buf *scratch, struct postgres_value *out)
{
    *out = (struct postgres_value){.type = SQLITE_TEXT, .bytes = text};
    buf_truncate(scratch, 0);
    switch (form) {
    case POSTGRES_BOOLEAN:
        out->type = SQLITE_INTEGER;
        out->integer = slice_equal_str(text, "t");
        return out->integer || slice_equal_str(text, "f") ? 0 : ERR_INVALID;
    case POSTGRES_INTEGER:
    case POSTGRES_WHOLE:
        return integer_convert(text, out);
    case POSTGRES_DECIMAL:
    case POSTGRES_ROUNDED:
    case POSTGRES_FLOAT:
        return real_convert(form, text, out);
    case POSTGRES_PADDED:
        while (out->bytes.len > 0 && text.data[out->bytes.len - 1] == ' ')
            out->bytes.len--;
        return 0;
    case POSTGRES_ARRAY:
        return slice_begins_with(text, "[") ? 0 : ERR_INVALID;
    case POSTGRES_BYTES:
        return bytes_convert(text, scratch, out);
    case POSTGRES_UUID:
        return spelling.omits_hyphens ? hyphens_omit(scratch, out) : 0;
    case POSTGRES_DATE:
        return moment_convert(text, "", out);
    case POSTGRES_TIME:
        return fraction_spell(spelling, scratch, out);
    case POSTGRES_TIMESTAMP:
    case POSTGRES_INSTANT:
        TRY(moment_convert(text, form == POSTGRES_INSTANT ? "+00" : "", out));
        return fraction_spell(spelling, scratch, out);
    case POSTGRES_OTHER:
    case POSTGRES_TEXT:
    case POSTGRES_ENUM:
    case POSTGRES_JSON:
        break;
    }
    return 0;
}
