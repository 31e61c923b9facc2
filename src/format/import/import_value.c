/* import_value.c — converts a field of CSV to a value. csv_value.c does the reverse. */
#include "import_value.h"

#include <rq/import/csv_value.h>
#include <rq/util/date.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

#include <float.h>
#include <math.h>
#include <stdio.h>

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static size_t digits_at(struct slice text, size_t at)
{
    size_t count = 0;

    while (at + count < text.len && is_digit(text.data[at + count]))
        count++;
    return count;
}

/* The order follows SQLite's rules of affinity. Points and intervals contain "int" by accident. */
enum column_kind column_kind_of(struct slice declared_type)
{
    static const struct {
        const char *part;
        enum column_kind kind;
    } parts[] = {
        {"point", COLUMN_OTHER},    {"interval", COLUMN_OTHER}, {"int", COLUMN_NUMBER},
        {"char", COLUMN_TEXT},      {"clob", COLUMN_TEXT},      {"text", COLUMN_TEXT},
        {"blob", COLUMN_ANY},       {"real", COLUMN_NUMBER},    {"floa", COLUMN_NUMBER},
        {"doub", COLUMN_NUMBER},    {"numeric", COLUMN_NUMBER}, {"number", COLUMN_NUMBER},
        {"decimal", COLUMN_NUMBER}, {"money", COLUMN_NUMBER},   {"bool", COLUMN_BOOLEAN},
        {"date", COLUMN_DATE},      {"timestamp", COLUMN_DATE},
    };

    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        const struct slice part = slice_str(parts[i].part);
        for (size_t at = 0; at + part.len <= declared_type.len; at++)
            if (slice_equal_nocase(slice_of(declared_type.data + at, part.len), part))
                return parts[i].kind;
    }
    return declared_type.len == 0 || slice_equal_str_nocase(declared_type, "ANY") ? COLUMN_ANY
                                                                                  : COLUMN_OTHER;
}

/* ---- numbers --------------------------------------------------------------------------------- */

static struct number plain_parse(struct slice text)
{
    const bool has_plus = text_take(&text, "+");
    const bool is_negative = !has_plus && text.len > 0 && text.data[0] == '-';
    const size_t whole = digits_at(text, is_negative);
    struct number n = {.digits = whole, .text = text};
    size_t at = is_negative + whole;
    uint64_t magnitude;

    n.has_prefix = has_plus || (whole > 1 && text.data[is_negative] == '0');
    if (whole > 0 && at == text.len) {
        const bool fits = text_number(slice_of(text.data + is_negative, whole),
                                      (uint64_t)INT64_MAX + is_negative, &magnitude);
        n.form = fits ? NUMBER_INTEGER : NUMBER_LONG_INTEGER;
        if (fits)
            n.integer = (int64_t)(is_negative ? 0 - magnitude : magnitude);
        return n;
    }
    if (at < text.len && text.data[at] == '.') {
        const size_t fraction = digits_at(text, at + 1);
        n.digits += fraction;
        at += 1 + fraction;
    }
    if (at + 1 < text.len && slice_byte_lower(text.data[at]) == 'e') {
        const size_t sign = text.data[at + 1] == '+' || text.data[at + 1] == '-';
        const size_t exponent = digits_at(text, at + 1 + sign);
        n.has_exponent = exponent > 0;
        at += n.has_exponent ? 1 + sign + exponent : 0;
    }
    n.form = n.digits > 0 && at == text.len ? NUMBER_REAL : NUMBER_NONE;
    return n;
}

/* Returns the length of a separator of thousands at the start of the text, or 0. */
static size_t group_mark_len(struct slice text, uint8_t decimal)
{
    static const char *const marks[] = {",", ".", " ", "'", "\u00a0", "\u202f", "\u2019"};

    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++)
        if (slice_begins_with(text, marks[i]) && text.data[0] != decimal)
            return strlen(marks[i]);
    return 0;
}

/* Returns the number in the notation of SQL; empty if it has another form. */
static struct slice format_remove(struct slice text, uint8_t decimal, uint8_t room[NUMBER_TEXT_MAX])
{
    const size_t sign = text.len > 0 && (text.data[0] == '-' || text.data[0] == '+');
    const size_t first = digits_at(text, sign);
    const bool may_have_groups = first >= 1 && first <= 3 && text.data[sign] != '0';
    size_t len = sign + first, at = len;

    if (text.len == 0 || text.len > NUMBER_TEXT_MAX)
        return slice_of(NULL, 0);
    memcpy(room, text.data, len);
    while (may_have_groups) {
        const size_t mark = group_mark_len(slice_of(text.data + at, text.len - at), decimal);
        if (mark == 0 || digits_at(text, at + mark) != 3)
            break;
        memcpy(room + len, text.data + at + mark, 3);
        len += 3;
        at += mark + 3;
    }
    for (; at < text.len; at++) {
        if (text.data[at] == '.' && decimal != '.')
            return slice_of(NULL, 0);
        room[len++] = text.data[at] == decimal ? '.' : text.data[at];
    }
    return slice_of(room, len);
}

struct number number_parse(struct slice text, uint8_t decimal, uint8_t room[NUMBER_TEXT_MAX])
{
    text = slice_trim(text);
    return plain_parse(decimal ? format_remove(text, decimal, room) : text);
}

bool number_is_formatted(struct slice text)
{
    uint8_t room[NUMBER_TEXT_MAX];
    const struct number with_comma = number_parse(text, ',', room);

    return (with_comma.form != NUMBER_NONE && !with_comma.has_prefix) ||
           (with_comma.form == NUMBER_NONE && memchr(text.data, ',', text.len) &&
            number_parse(text, '.', room).form != NUMBER_NONE);
}

bool number_may_have_thousands(struct slice text)
{
    text = slice_trim(text);
    if (!text_take(&text, "-"))
        (void)text_take(&text, "+");
    const size_t first = digits_at(text, 0);
    return first >= 1 && first <= 3 && text.data[0] != '0' && text.len == first + 4 &&
           text.data[first] == '.' && digits_at(text, first + 1) == 3;
}

/* Copies the significant digits of a number, and returns their count; -1 if a double has fewer. */
static int significant_digits(struct slice number, char out[DBL_DECIMAL_DIG + 1])
{
    int count = 0, zeros = 0;

    for (size_t i = 0; i < number.len && slice_byte_lower(number.data[i]) != 'e'; i++) {
        const uint8_t c = number.data[i];
        zeros += c == '0' && count > 0 && zeros <= DBL_DECIMAL_DIG;
        if (!is_digit(c) || c == '0')
            continue;
        if (count + zeros >= DBL_DECIMAL_DIG)
            return -1;
        for (; zeros > 0; zeros--)
            out[count++] = '0';
        out[count++] = (char)c;
    }
    out[count] = '\0';
    return count;
}

static bool has_digits(struct slice number, const char *digits)
{
    char own[DBL_DECIMAL_DIG + 1];

    return significant_digits(number, own) >= 0 && strcmp(own, digits) == 0;
}

bool number_is_exact(const struct number *n)
{
    char digits[DBL_DECIMAL_DIG + 1], printed[NUMBER_TEXT_MAX];

    if (n->form == NUMBER_INTEGER || (n->digits <= DBL_DIG && !n->has_exponent))
        return true;
    const int count = significant_digits(n->text, digits);
    const double real = json_real_parse(n->text);
    if (count <= 0)
        return count == 0;
    if (isinf(real)) /* SQLite writes an infinity in these ways */
        return text_is_one_of(n->text, "1e999 -1e999 9e999 -9e999 9.0e+999 -9.0e+999");
    if (has_digits(slice_of(printed, json_real_text(real, printed)), digits))
        return true;
    (void)snprintf(printed, sizeof(printed), "%.*e", count - 1, real);
    return has_digits(slice_str(printed), digits);
}

struct wire_param number_value(const struct number *n)
{
    if (n->form == NUMBER_INTEGER)
        return (struct wire_param){.type = WIRE_INTEGER, .integer = n->integer};
    return (struct wire_param){.type = WIRE_REAL, .real = json_real_parse(n->text)};
}

/* ---- BLOBs and dates ------------------------------------------------------------------------- */

bool blob_is_literal(struct slice text)
{
    if (text.len < 3 || text.len % 2 == 0 || slice_byte_lower(text.data[0]) != 'x' ||
        text.data[1] != '\'' || text.data[text.len - 1] != '\'')
        return false;
    for (size_t i = 2; i < text.len - 1; i++)
        if (hex_value(text.data[i]) < 0)
            return false;
    return true;
}

static enum value_fault scratch_value(struct value_rules *rules, enum wire_param_type type,
                                      struct wire_param *out)
{
    *out = (struct wire_param){.type = type, .bytes = buf_slice(&rules->scratch)};
    return rules->scratch.failed ? VALUE_NO_MEMORY : VALUE_GOOD;
}

static enum value_fault blob_decode(struct value_rules *rules, struct slice literal,
                                    struct wire_param *out)
{
    buf_truncate(&rules->scratch, 0);
    for (size_t i = 2; i < literal.len - 1; i += 2)
        (void)buf_append_byte(&rules->scratch, (uint8_t)(hex_value(literal.data[i]) * 16 +
                                                         hex_value(literal.data[i + 1])));
    return scratch_value(rules, WIRE_BLOB, out);
}

bool date_has_iso_start(struct slice text)
{
    return digits_at(text, 0) == 4 && text.len > 4 && text.data[4] == '-' &&
           digits_at(text, 5) == 2;
}

/* Takes three numbers such as 4.3.2026 from the start of *text, in the given order. */
static bool date_take(struct slice *text, enum import_dates order, struct date *out)
{
    static const char *const orders[] = {
        [IMPORT_DATES_DMY] = "dmy", [IMPORT_DATES_MDY] = "mdy", [IMPORT_DATES_YMD] = "ymd"};

    *out = (struct date){0};
    for (const char *part = orders[order]; *part; part++) {
        const size_t len = digits_at(*text, 0);
        uint64_t n;
        if ((*part == 'y' ? len != 4 : len > 2) ||
            !text_number(slice_of(text->data, len), 9999, &n))
            return false;
        if (*part == 'y')
            out->year = (int64_t)n;
        else
            *(*part == 'm' ? &out->month : &out->day) = (unsigned)n;
        *text = slice_of(text->data + len, text->len - len);
        if (part[1] && !text_take(text, ".") && !text_take(text, "/") && !text_take(text, "-"))
            return false;
    }
    return date_is_valid(out);
}

/* Returns true for three numbers of which the first or the last can be a year, unless they begin a
 * date of ISO 8601. */
static bool has_form_of_date(struct slice text)
{
    size_t lens[3], at = 0;

    for (size_t i = 0; i < 3; i++) {
        lens[i] = digits_at(text, at);
        at += lens[i] + 1;
        if (lens[i] == 0 || (i < 2 && (at > text.len || !memchr("./-", text.data[at - 1], 3))))
            return false;
    }
    const bool has_year = (lens[0] == 4 && lens[2] <= 2) || (lens[2] == 4 && lens[0] <= 2);
    return has_year && lens[1] <= 2 && !date_has_iso_start(text);
}

/* Returns true for nothing, or for a time of 24 hours after a space. */
static bool is_time_or_empty(struct slice text)
{
    if (text.len == 0)
        return true;
    if (!text_take(&text, " ") || text.len < 4 || digits_at(text, 0) == 0 ||
        digits_at(text, 0) > 2 || text.data[digits_at(text, 0)] != ':')
        return false;
    for (size_t i = 0; i < text.len; i++)
        if (!is_digit(text.data[i]) && text.data[i] != ':' && text.data[i] != '.')
            return false;
    return true;
}

/* Writes a date in the order of the option `dates` to rules->scratch, as SQLite's functions need it. */
static bool date_convert(struct value_rules *rules, struct slice text)
{
    struct date d;

    text = slice_trim(text);
    if (!date_take(&text, rules->options->dates, &d) || !is_time_or_empty(text))
        return false;
    buf_truncate(&rules->scratch, 0);
    (void)buf_printf(&rules->scratch, "%04d-%02u-%02u", (int)d.year, d.month, d.day);
    if (text_take(&text, " "))
        (void)buf_append_str(&rules->scratch, digits_at(text, 0) == 1 ? " 0" : " ");
    (void)buf_append_slice(&rules->scratch, text);
    return true;
}

/* ---- fields ---------------------------------------------------------------------------------- */

bool value_unguard(const struct import_options *o, struct csv_field *field)
{
    return !o->is_raw && text_take(&field->text, CSV_GUARD);
}

struct slice value_null_text(const struct import_options *o)
{
    return o->has_null_text ? o->null_text : slice_str("NULL");
}

static enum value_fault text_value(struct slice text, struct wire_param *out)
{
    *out = (struct wire_param){.type = WIRE_TEXT, .bytes = text};
    return VALUE_GOOD;
}

static bool is_shown_as(const struct number *n, struct slice text)
{
    char shown[NUMBER_TEXT_MAX];

    if (n->form == NUMBER_INTEGER)
        return slice_equal(n->text, text);
    return slice_equal(slice_of(shown, json_real_text(json_real_parse(n->text), shown)), text);
}

/* For a column without a type, where only the form of a field shows its type. */
static enum value_fault any_value(const struct import_options *o, enum column_kind kind,
                                  struct slice text, struct wire_param *out)
{
    uint8_t room[NUMBER_TEXT_MAX];
    const struct number n = number_parse(text, o->decimal, room);

    if (n.form == NUMBER_NONE || n.form == NUMBER_LONG_INTEGER || n.has_prefix ||
        !number_is_exact(&n) || (kind == COLUMN_VERBATIM && !is_shown_as(&n, text)))
        return text_value(text, out);
    *out = number_value(&n);
    return VALUE_GOOD;
}

static bool loses_as_number(struct slice text)
{
    const struct number n = plain_parse(slice_trim(text));

    return n.form != NUMBER_NONE && (n.has_prefix || !number_is_exact(&n));
}

enum value_fault value_of_text(const struct import_options *o, enum column_kind kind,
                               struct slice text, struct wire_param *out)
{
    const bool converts = kind == COLUMN_OTHER || column_kind_is_strict(kind);

    if (converts && !o->keeps_text && loses_as_number(text))
        return VALUE_TOO_MANY_DIGITS;
    return text_value(text, out);
}

/* For a column of numbers, booleans or dates. */
static enum value_fault typed_value(const struct import_options *o, enum column_kind kind,
                                    struct slice text, struct wire_param *out)
{
    uint8_t room[NUMBER_TEXT_MAX];
    const struct number n = number_parse(text, o->decimal, room);

    if (n.form == NUMBER_LONG_INTEGER && !number_is_exact(&n))
        return VALUE_TOO_MANY_DIGITS;
    if (n.form != NUMBER_NONE) {
        *out = number_value(&n);
        return VALUE_GOOD;
    }
    if (kind == COLUMN_DATE)
        return date_has_iso_start(text) ? text_value(text, out) : VALUE_NO_DATE;
    if (text_is_one_of(slice_trim(text), "true false")) {
        *out = (struct wire_param){.type = WIRE_INTEGER,
                                   .integer = slice_equal_str_nocase(slice_trim(text), "true")};
        return VALUE_GOOD;
    }
    if (kind == COLUMN_BOOLEAN)
        return VALUE_NO_BOOLEAN;
    return !o->decimal && number_is_formatted(text) ? VALUE_FORMATTED_NUMBER : VALUE_NO_NUMBER;
}

enum value_fault value_of_field(struct value_rules *rules, enum column_kind kind,
                                struct csv_field field, struct wire_param *out)
{
    const struct import_options *o = rules->options;
    const bool is_typed = column_kind_is_strict(kind);

    if (value_unguard(o, &field))
        return !field.is_quoted && blob_is_literal(field.text)
                   ? blob_decode(rules, field.text, out)
                   : value_of_text(o, kind, field.text, out);
    const bool is_text = kind == COLUMN_TEXT || (field.is_quoted && rules->quotes_mean_text);
    if ((slice_equal(field.text, value_null_text(o)) && (is_typed || !field.is_quoted)) ||
        ((is_typed || !is_text) && csv_field_is_blank(&field))) {
        *out = (struct wire_param){.type = WIRE_NULL};
        return VALUE_GOOD;
    }
    if (o->dates && date_convert(rules, field.text))
        return scratch_value(rules, WIRE_TEXT, out);
    if (o->dates && !o->keeps_text && has_form_of_date(slice_trim(field.text)))
        return VALUE_OTHER_DATE;
    if (kind == COLUMN_OTHER && !o->keeps_text && loses_as_number(field.text))
        return VALUE_TOO_MANY_DIGITS;
    if (kind != COLUMN_TEXT && !field.is_quoted && blob_is_literal(field.text))
        return blob_decode(rules, field.text, out);
    if (!is_typed)
        return is_text ? text_value(field.text, out) : any_value(o, kind, field.text, out);
    const enum value_fault fault = typed_value(o, kind, field.text, out);
    return fault && o->keeps_text ? text_value(field.text, out) : fault;
}

const char *value_fault_text(enum value_fault fault)
{
#define OR_KEEP ", or --keep-text to store it as text"
    static const char *const texts[] = {
        [VALUE_NO_NUMBER] = "is not a number: correct it, give it to --null if it means that there "
                            "is no value" OR_KEEP,
        [VALUE_FORMATTED_NUMBER] =
            "can be read in several ways: use --decimal comma or --decimal point" OR_KEEP,
        [VALUE_TOO_MANY_DIGITS] = "would lose digits, because this column makes it a number: use a "
                                  "column of the type TEXT, or --keep-text to accept that",
        [VALUE_NO_BOOLEAN] = "is neither true, false nor a number: correct it" OR_KEEP,
        [VALUE_NO_DATE] = "is not a date such as 2026-12-31: use --dates dmy, mdy or ymd for three "
                          "numbers with a year of four digits" OR_KEEP,
        [VALUE_OTHER_DATE] = "is no valid date in the order of --dates, or its time does not have "
                             "24 hours: use the other order, correct it" OR_KEEP,
        [VALUE_NO_MEMORY] = "needs more memory than the node has",
    };

    return texts[fault];
}
