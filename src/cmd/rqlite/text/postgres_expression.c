/* postgres_expression.c — translates the expressions of defaults, checks, indexes and generated columns. It
 * knows the form of each operand, and accepts only operations that give the same result in SQLite.
 *
 * PostgreSQL prints each operation in parentheses, and each conversion as a cast, so there is no precedence to
 * consider. A function or a type of a user has the name of its schema before it. */
#include <rq/shell_text/postgres.h>

#include <rq/util/text.h>

#include <math.h>
#include <sqlite3.h>

enum { DEPTH_MAX = 100, TEXT_BYTES_MAX = 1 << 24 };

#define FORM(name) (1U << POSTGRES_##name)
/* Only integers are computed with, because other numbers would be rounded differently. The order of texts depends on the collation, and that of an
 * enum on its definition. */
enum : unsigned {
    DECIMALS = FORM(WHOLE) | FORM(DECIMAL) | FORM(ROUNDED),
    NUMBERS = FORM(INTEGER) | DECIMALS | FORM(FLOAT),
    STRINGS = FORM(TEXT) | FORM(PADDED),
    ORDERED = NUMBERS | FORM(BOOLEAN) | FORM(UUID) | FORM(BYTES) | FORM(DATE) | FORM(TIME) |
              FORM(TIMESTAMP) | FORM(INSTANT),
    COMPARED = ORDERED | STRINGS | FORM(ENUM),
    ALL_FORMS = ~0U,
};

static const struct infix {
    const char *text; /* in both dialects */
    unsigned operands;
    bool compares; /* otherwise the result has the form of the operands */
} operators[] = {
    {" AND ", FORM(BOOLEAN), false},
    {" OR ", FORM(BOOLEAN), false},
    {" = ", COMPARED, true},
    {" <> ", COMPARED, true},
    {" IS DISTINCT FROM ", COMPARED, true},
    {" < ", ORDERED, true},
    {" <= ", ORDERED, true},
    {" > ", ORDERED, true},
    {" >= ", ORDERED, true},
    {" + ", FORM(INTEGER), false},
    {" - ", FORM(INTEGER), false},
    {" * ", FORM(INTEGER), false},
    {" / ", FORM(INTEGER), false},
    {" % ", FORM(INTEGER), false},
    {" || ", FORM(TEXT), false},
};

static const struct function {
    const char *text, *translation; /* up to the first argument */
    unsigned arguments;
    enum { RETURNS_ITS_FORM, RETURNS_INTEGER, FOLDS_CASE, TAKES_SEVERAL } kind;
} functions[] = {
    {"length(", "length(", STRINGS | FORM(BYTES), RETURNS_INTEGER},
    {"char_length(", "length(", STRINGS, RETURNS_INTEGER},
    {"character_length(", "length(", STRINGS, RETURNS_INTEGER},
    {"lower(", "lower(", FORM(TEXT), FOLDS_CASE},
    {"upper(", "upper(", FORM(TEXT), FOLDS_CASE},
    {"btrim(", "trim(", FORM(TEXT), RETURNS_ITS_FORM},
    {"TRIM(BOTH FROM ", "trim(", FORM(TEXT), RETURNS_ITS_FORM},
    {"abs(", "abs(", NUMBERS, RETURNS_ITS_FORM},
    {"COALESCE(", "coalesce(", ALL_FORMS, TAKES_SEVERAL},
    {"NULLIF(", "nullif(", COMPARED, TAKES_SEVERAL},
};

/* After a failure, `rest` is empty, so the functions return soon, with any form. */
struct parser {
    struct slice rest;
    const struct postgres_scope *scope;
    struct buf *out;
    unsigned depth;
    bool has_failed, folds_ascii;
};

static enum postgres_form operation_take(struct parser *p);

static void require(struct parser *p, bool condition)
{
    if (condition)
        return;
    p->has_failed = true;
    p->rest.len = 0;
}

/* Returns true if the text comes next, and then replaces it. */
static bool replaced(struct parser *p, const char *text, const char *translation)
{
    if (!text_take(&p->rest, text))
        return false;
    (void)buf_append_str(p->out, translation);
    return true;
}

static bool copied(struct parser *p, const char *text)
{
    return replaced(p, text, text);
}

static bool is_in(enum postgres_form form, unsigned forms)
{
    return (1U << form & forms) != 0;
}

/* Returns true if a value of one form is also one of the other. */
static bool converts(enum postgres_form from, enum postgres_form to)
{
    return from == to || (is_in(from, NUMBERS) && to == POSTGRES_FLOAT) ||
           (from == POSTGRES_INTEGER && to == POSTGRES_WHOLE) ||
           (is_in(from, FORM(INTEGER) | DECIMALS) && is_in(to, FORM(DECIMAL) | FORM(ROUNDED))) ||
           (is_in(from, FORM(PADDED) | FORM(ENUM)) && to == POSTGRES_TEXT);
}

/* ---- names and constants --------------------------------------------------------------------- */

static struct slice bytes_take(struct parser *p, const char *allowed)
{
    struct slice taken = slice_of(p->rest.data, 0);

    while (taken.len < p->rest.len && taken.data[taken.len] &&
           strchr(allowed, taken.data[taken.len]))
        taken.len++;
    p->rest = slice_of(taken.data + taken.len, p->rest.len - taken.len);
    return taken;
}

/* Appends the text up to the closing quote. The opening one was taken. */
static void quoted_take(struct parser *p, const char *quote, struct buf *out)
{
    for (;;) {
        require(p, p->rest.len > 0 && memchr(p->rest.data, quote[0], p->rest.len));
        (void)buf_append_slice(out, text_cut(&p->rest, quote[0]));
        if (!text_take(&p->rest, quote))
            break;
        (void)buf_append_str(out, quote);
    }
    require(p, !out->failed);
}

static enum postgres_form column_put(struct parser *p, const struct postgres_column *column)
{
    require(p, column != NULL);
    if (!column)
        return POSTGRES_OTHER;
    text_quote(p->out, slice_str(column->name), '"');
    return column->form;
}

static enum postgres_form column_take(struct parser *p)
{
    const struct postgres_column *found = NULL;
    struct buf name;

    buf_init(&name, TEXT_BYTES_MAX);
    if (text_take(&p->rest, "\""))
        quoted_take(p, "\"", &name);
    else
        (void)buf_append_slice(&name, bytes_take(p, "abcdefghijklmnopqrstuvwxyz0123456789_"));
    for (size_t i = 0; i < p->scope->count; i++)
        if (slice_equal_str(buf_slice(&name), p->scope->columns[i].name))
            found = &p->scope->columns[i];
    buf_fini(&name);
    return column_put(p, found);
}

/* Knows the built-in types, and those of the columns. What remains of another name, or a modifier, then makes
 * the caller fail. */
static enum postgres_form type_take(struct parser *p)
{
    const struct postgres_column *longest = NULL;
    struct slice after_built_in = p->rest;
    enum postgres_form form = postgres_form_take(&after_built_in);
    size_t len = p->rest.len - after_built_in.len;

    for (const struct postgres_column *c = p->scope->columns;
         c < p->scope->columns + p->scope->count; c++) {
        if (strlen(c->type) > len && slice_begins_with(p->rest, c->type)) {
            longest = c;
            len = strlen(c->type);
        }
    }
    require(p, len > 0);
    p->rest = slice_of(p->rest.data + len, p->rest.len - len);
    if (longest)
        form = longest->form;
    return text_take(&p->rest, "[]") ? POSTGRES_ARRAY : form;
}

/* text: from which it was converted. */
static void converted_put(struct buf *out, const struct postgres_value *v, struct slice text)
{
    if (v->type == SQLITE_INTEGER)
        (void)buf_append_i64(out, v->integer);
    else if (v->type == SQLITE_FLOAT)
        (void)buf_append_slice(out, text);
    else if (v->type == SQLITE_BLOB)
        (void)buf_printf(out, "x'%.*s'", (int)text.len - 2, (const char *)text.data + 2);
    else
        text_quote(out, v->bytes, '\'');
}

static void value_put(struct parser *p, enum postgres_form form, struct slice text)
{
    struct postgres_value v;
    struct buf scratch;

    if (form == POSTGRES_ARRAY) /* only the empty one needs no parser */
        text = slice_str(slice_equal_str(text, "{}") ? "[]" : "");
    buf_init(&scratch, TEXT_BYTES_MAX);
    require(p, postgres_value_convert(form, p->scope->spelling, text, &scratch, &v) == 0 &&
                   isfinite(v.real));
    if (!p->has_failed)
        converted_put(p->out, &v, text);
    buf_fini(&scratch);
}

/* The opening quote was taken. */
static enum postgres_form string_take(struct parser *p)
{
    struct buf text;

    buf_init(&text, TEXT_BYTES_MAX);
    quoted_take(p, "'", &text);
    require(p, text_take(&p->rest, "::"));
    const enum postgres_form form = type_take(p);
    value_put(p, form, slice_str(text_or(text_terminate(&text), "")));
    buf_fini(&text);
    return form;
}

static enum postgres_form number_take(struct parser *p)
{
    const struct slice text = bytes_take(p, "0123456789.");
    const enum postgres_form form = text_contains(text, ".") ? POSTGRES_DECIMAL : POSTGRES_INTEGER;

    value_put(p, form, text);
    return form;
}

/* ---- operands -------------------------------------------------------------------------------- */

/* Returns the form that covers both. */
static enum postgres_form forms_join(struct parser *p, enum postgres_form a, enum postgres_form b)
{
    require(p, a == b || (is_in(a, NUMBERS) && is_in(b, NUMBERS)));
    return converts(a, b) ? b : a;
}

static enum postgres_form list_take(struct parser *p)
{
    enum postgres_form form = operation_take(p);

    while (copied(p, ", "))
        form = forms_join(p, form, operation_take(p));
    return form;
}

static enum postgres_form call_take(struct parser *p, const struct function *f)
{
    const enum postgres_form form = f->kind == TAKES_SEVERAL ? list_take(p) : operation_take(p);

    require(p, is_in(form, f->arguments) && copied(p, ")"));
    p->folds_ascii |= f->kind == FOLDS_CASE;
    return f->kind == RETURNS_INTEGER ? POSTGRES_INTEGER : form;
}

static enum postgres_form array_take(struct parser *p)
{
    require(p, is_in(list_take(p), FORM(INTEGER) | FORM(TEXT) | FORM(ENUM)));
    require(p, replaced(p, "]", ")"));
    return POSTGRES_ARRAY;
}

static enum postgres_form primary_take(struct parser *p)
{
    if (copied(p, "(")) {
        const enum postgres_form form = operation_take(p);
        require(p, copied(p, ")"));
        return form;
    }
    for (size_t i = 0; i < sizeof(functions) / sizeof(functions[0]); i++)
        if (replaced(p, functions[i].text, functions[i].translation))
            return call_take(p, &functions[i]);
    if (replaced(p, "ARRAY[]::", "'[]'"))
        return type_take(p);
    if (replaced(p, "ARRAY[", "json_array("))
        return array_take(p);
    if (replaced(p, "NULL::", "NULL"))
        return type_take(p);
    if (text_take(&p->rest, "VALUE"))
        return column_put(p, p->scope->value);
    if (text_take(&p->rest, "'"))
        return string_take(p);
    if (p->rest.len > 0 && p->rest.data[0] >= '0' && p->rest.data[0] <= '9')
        return number_take(p);

    struct parser ahead = *p;
    const struct slice word = bytes_take(&ahead, "abcdefghijklmnopqrstuvwxyz0123456789_");
    if (!text_is_one_of(word, "true false"))
        return column_take(p);
    p->rest = ahead.rest;
    (void)buf_append_byte(p->out, slice_equal_str(word, "true") ? '1' : '0');
    return POSTGRES_BOOLEAN;
}

/* Only casts that keep the value are accepted, so they are simply left out. */
static enum postgres_form operand_take(struct parser *p)
{
    enum postgres_form form = primary_take(p);

    while (text_take(&p->rest, "::")) {
        const enum postgres_form target = type_take(p);
        require(p, (converts(form, target) && !is_in(target, FORM(OTHER) | FORM(ARRAY))) ||
                       (form == POSTGRES_BOOLEAN && target == POSTGRES_INTEGER));
        form = target;
    }
    return form;
}

/* ---- operations ------------------------------------------------------------------------------ */

/* What PostgreSQL has made of IN: `ARRAY[…])`, or `(ARRAY[…])::text[])`. */
static void members_take(struct parser *p, enum postgres_form form)
{
    const bool is_cast = text_take(&p->rest, "(");

    require(p, text_take(&p->rest, "ARRAY[") && is_in(form, COMPARED));
    (void)forms_join(p, form, list_take(p));
    require(p, text_take(&p->rest, is_cast ? "])::text[]" : "]") && copied(p, ")"));
}

static const struct infix *operator_take(struct parser *p)
{
    for (size_t i = 0; i < sizeof(operators) / sizeof(operators[0]); i++)
        if (copied(p, operators[i].text))
            return &operators[i];
    return NULL;
}

static bool test_take(struct parser *p)
{
    return copied(p, " IS NULL") || copied(p, " IS NOT NULL") || replaced(p, " IS TRUE", " IS 1") ||
           replaced(p, " IS NOT TRUE", " IS NOT 1") || replaced(p, " IS FALSE", " IS 0") ||
           replaced(p, " IS NOT FALSE", " IS NOT 0");
}

static enum postgres_form operands_take(struct parser *p)
{
    const bool is_negated = copied(p, "NOT "), has_minus = copied(p, "- ");
    enum postgres_form form = operand_take(p);

    require(p, (!is_negated || form == POSTGRES_BOOLEAN) && (!has_minus || is_in(form, NUMBERS)));
    if (test_take(p)) {
        require(p, form != POSTGRES_OTHER); /* a row IS NULL if all its fields are */
        return POSTGRES_BOOLEAN;
    }
    if (replaced(p, " = ANY (", " IN (") || replaced(p, " <> ALL (", " NOT IN (")) {
        members_take(p, form);
        return POSTGRES_BOOLEAN;
    }
    for (const struct infix *o; (o = operator_take(p));) {
        form = forms_join(p, form, operand_take(p));
        require(p, is_in(form, o->operands));
        if (o->compares)
            form = POSTGRES_BOOLEAN;
    }
    return form;
}

static enum postgres_form operation_take(struct parser *p)
{
    require(p, p->depth < DEPTH_MAX);
    if (p->has_failed)
        return POSTGRES_OTHER;
    p->depth++;
    const enum postgres_form form = operands_take(p);
    p->depth--;
    return form;
}

enum postgres_translation postgres_expression_translate(struct slice text,
                                                        const struct postgres_scope *scope,
                                                        const struct postgres_column *target,
                                                        struct buf *out)
{
    struct parser p = {.rest = text, .scope = scope, .out = out};
    const size_t before = buf_len(out);
    const enum postgres_form form = operation_take(&p);

    require(&p, p.rest.len == 0 && (!target || converts(form, target->form)));
    if (out->failed)
        return POSTGRES_UNTRANSLATED;
    if (!p.has_failed)
        return p.folds_ascii ? POSTGRES_FOLDS_ASCII : POSTGRES_TRANSLATED;
    buf_truncate(out, before);
    return POSTGRES_UNTRANSLATED;
}

/* ---- defaults -------------------------------------------------------------------------------- */

/* A program computes a default with its own SQLite, so these use only what version 3.31 has. An older
 * SQLite gives NULL for a modifier such as 'subsec', without an error. */
#define UUID_END "%03x-%04x-%012x', "
#define UUID_RANDOM_END "random() & 0xfff, random() & 0x3fff | 0x8000, random() & 0xffffffffffff)"
#define NOW "strftime('%Y-%m-%d %H:%M:%f000', 'now')"
#define UNIX_MS "CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)"

static const char uuid_4[] =
    "printf('%08x-%04x-4" UUID_END "random() & 0xffffffff, random() & 0xffff, " UUID_RANDOM_END;
static const char uuid_7[] =
    "printf('%08x-%04x-7" UUID_END UNIX_MS " >> 16, " UNIX_MS " & 0xffff, " UUID_RANDOM_END;

/* Returns the expression for the present time in a column of this form; NULL if there is none. */
static const char *now_in(enum postgres_form form, struct postgres_spelling spelling)
{
    if (form == POSTGRES_DATE)
        return "date('now')";
    if (!is_in(form, FORM(TIMESTAMP) | FORM(INSTANT)))
        return NULL;
    return spelling.keeps_zero_fraction ? NOW : "replace(" NOW ", '.000000', '')";
}

enum postgres_translation postgres_default_translate(struct slice text,
                                                     const struct postgres_column *column,
                                                     struct postgres_spelling spelling,
                                                     struct buf *out)
{
    const bool is_zoned = column->form == POSTGRES_INSTANT;
    const bool is_now =
        text_is_one_of(text, "now() CURRENT_TIMESTAMP CURRENT_TIMESTAMP(3) CURRENT_TIMESTAMP(6) "
                             "LOCALTIMESTAMP transaction_timestamp() statement_timestamp() "
                             "clock_timestamp()") ||
        (column->form == POSTGRES_DATE && slice_equal_str(text, "CURRENT_DATE"));
    const bool is_utc_now = slice_equal_str_nocase(text, "timezone('utc'::text, now())") ||
                            slice_equal_str_nocase(text, "(now() AT TIME ZONE 'utc'::text)");

    if ((is_now || is_utc_now) && now_in(column->form, spelling)) {
        (void)buf_append_str(out, now_in(column->form, spelling));
        return is_zoned == is_now ? POSTGRES_TRANSLATED : POSTGRES_USES_UTC;
    }
    if (is_in(column->form, FORM(UUID) | FORM(TEXT)) &&
        text_is_one_of(text, "gen_random_uuid() (gen_random_uuid())::text uuidv4() uuidv7() "
                             "public.gen_random_uuid() public.uuid_generate_v4()")) {
        const char *uuid = slice_equal_str(text, "uuidv7()") ? uuid_7 : uuid_4;
        if (column->form == POSTGRES_UUID && spelling.omits_hyphens)
            (void)buf_printf(out, "replace(%s, '-', '')", uuid);
        else
            (void)buf_append_str(out, uuid);
        return POSTGRES_TRANSLATED;
    }
    /* A default names no column, but it may name the type of its own. */
    const struct postgres_scope scope = {.columns = column, .count = 1, .spelling = spelling};
    return postgres_expression_translate(text, &scope, column, out);
}
