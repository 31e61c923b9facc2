/* import_columns.c — finds columns by name, and chooses the types of new ones. */
#include "import_columns.h"

#include <rq/import/csv_value.h>
#include <rq/util/text.h>
#include <rq/util/utf8.h>

static_assert(COLUMN_SLOTS >= 2 * (IMPORT_COLUMNS_MAX + 1), "the hash table stays half empty");

const char *import_shown(struct slice text, char out[SHOWN_BYTES])
{
    static const char ellipsis[] = "...";
    size_t at = 0;

    while (at < text.len && at + 4 + sizeof(ellipsis) <= SHOWN_BYTES) {
        const uint8_t *s = text.data + at;
        const size_t len = utf8_len(s, text.len - at);
        const bool is_control =
            s[0] < ' ' || s[0] == 0x7f || (len == 2 && s[0] == 0xc2 && s[1] < 0xa0);
        if (len == 0 || is_control) {
            out[at++] = '?';
        } else {
            memcpy(out + at, s, len);
            at += len;
        }
    }
    (void)text_copy(out + at, SHOWN_BYTES - at, slice_str(at < text.len ? ellipsis : ""));
    return out;
}

/* ---- names ----------------------------------------------------------------------------------- */

void columns_init(struct columns *c, bool are_new)
{
    *c = (struct columns){.are_new = are_new};
    arena_init(&c->names, 2 * IMPORT_RECORD_BYTES);
}

void columns_fini(struct columns *c)
{
    mem_free(c->at);
    arena_fini(&c->names);
}

/* Returns the next byte of a name that is not a gap between words, in lower case; -1 at its end. */
static int letter_next(struct slice *rest)
{
    while (rest->len > 0) {
        const uint8_t c = rest->data[0];
        *rest = slice_of(rest->data + 1, rest->len - 1);
        if (c != '_' && c != '-' && !slice_byte_is_space(c))
            return slice_byte_lower(c);
    }
    return -1;
}

static size_t slot_of(struct slice name)
{
    uint32_t hash = 0;

    for (int c; (c = letter_next(&name)) >= 0;)
        hash = (hash + (uint32_t)c) * 0x9e3779b1U;
    return (hash >> 16) % COLUMN_SLOTS;
}

static bool have_same_letters(struct slice a, struct slice b)
{
    for (int c; (c = letter_next(&a)) == letter_next(&b);)
        if (c < 0)
            return true;
    return false;
}

int columns_add(struct columns *c, struct slice name, enum column_kind kind)
{
    if (c->count == IMPORT_COLUMNS_MAX + (c->are_new ? 0U : 1U)) /* and the rowid */
        return ERR_TOO_BIG;
    if (c->count == c->allocated) {
        struct column *more = mem_realloc(c->at, mem_array_bytes(2 * c->count + 8, sizeof(*more)));
        if (!more)
            return ERR_NOMEM;
        c->at = more;
        c->allocated = 2 * c->count + 8;
    }
    const char *copy = arena_dup(&c->names, name.data, name.len);
    if (!copy)
        return ERR_NOMEM;
    c->at[c->count++] = (struct column){.name = slice_of(copy, name.len), .kind = kind};
    size_t slot = slot_of(name);
    while (c->slots[slot])
        slot = (slot + 1) % COLUMN_SLOTS;
    c->slots[slot] = (uint16_t)c->count;
    return 0;
}

struct column *columns_find(const struct columns *c, struct slice name)
{
    struct column *similar = NULL;
    size_t similar_count = 0;

    for (size_t slot = slot_of(name); c->slots[slot]; slot = (slot + 1) % COLUMN_SLOTS) {
        struct column *column = &c->at[c->slots[slot] - 1];
        if (slice_equal_nocase(column->name, name))
            return column;
        if (!c->are_new && have_same_letters(column->name, name)) {
            similar = column;
            similar_count++;
        }
    }
    return similar_count == 1 ? similar : NULL;
}

void columns_list(const struct columns *c, struct buf *out)
{
    enum { LISTED_BYTES = 160 };
    char shown[SHOWN_BYTES];
    size_t i = 0;

    for (; i < c->count && buf_len(out) < LISTED_BYTES; i++)
        (void)buf_printf(out, "%s%s", i ? ", " : "", import_shown(c->at[i].name, shown));
    if (i < c->count)
        (void)buf_append_str(out, ", ...");
}

/* ---- types ----------------------------------------------------------------------------------- */

enum form {
    FORM_INTEGER = 1 << 0,
    FORM_LARGE_INTEGER = 1 << 1, /* a REAL would round it */
    FORM_REAL = 1 << 2,
    FORM_BLOB = 1 << 3,
    FORM_TEXT = 1 << 4,
    FORM_GUARDED_TEXT = 1 << 5,
    FORM_FORMATTED = 1 << 6,   /* such as 1,50 */
    FORM_PLACEHOLDER = 1 << 7, /* such as n/a */
    FORM_WORD = 1 << 8,        /* the only one, such as a unit, a total or the true header */
    FORM_NUMBER = FORM_INTEGER | FORM_LARGE_INTEGER | FORM_REAL,
    FORM_DOUBTFUL = FORM_FORMATTED | FORM_PLACEHOLDER | FORM_WORD,
};

static unsigned form_of_integer(int64_t integer)
{
    const int64_t exact = INT64_C(1) << 53;

    return integer >= -exact && integer <= exact ? FORM_INTEGER : FORM_LARGE_INTEGER;
}

static unsigned form_of_field(const struct import_options *o, struct csv_field field)
{
    uint8_t room[NUMBER_TEXT_MAX];
    const bool is_guarded = value_unguard(o, &field);

    if (!field.is_quoted && blob_is_literal(field.text))
        return FORM_BLOB;
    if (is_guarded)
        return FORM_GUARDED_TEXT;
    if (csv_field_is_blank(&field) ||
        (!field.is_quoted && slice_equal(field.text, value_null_text(o))))
        return 0;
    const struct number n = number_parse(field.text, o->decimal, room);
    if (n.form == NUMBER_INTEGER && !n.has_prefix)
        return form_of_integer(n.integer);
    if (n.form != NUMBER_NONE)
        return n.form == NUMBER_REAL && !n.has_prefix && number_is_exact(&n) ? FORM_REAL
                                                                             : FORM_TEXT;
    if (!o->decimal && number_is_formatted(field.text))
        return FORM_FORMATTED;
    const bool is_placeholder = text_is_one_of(
        slice_trim(field.text),
        "- NA N/A NaN None nil null \\N #N/A #DIV/0! #VALUE! #REF! #NUM! #NAME? #NULL!");
    return is_placeholder ? FORM_PLACEHOLDER : FORM_WORD;
}

void column_survey_field(struct column *c, const struct import_options *o, struct csv_field field,
                         uint64_t line)
{
    /* Most fields of a column of text are not worth a closer look. */
    if (((c->forms | c->quoted_forms) & FORM_TEXT) && !blob_is_literal(field.text) &&
        !slice_begins_with(field.text, CSV_GUARD))
        return;
    unsigned form = form_of_field(o, field);
    if (form == FORM_WORD && c->word_count++ > 0)
        form = FORM_TEXT;
    c->number_count += (form & (FORM_NUMBER | FORM_FORMATTED)) != 0;
    *(field.is_quoted ? &c->quoted_forms : &c->forms) |= form;
    const enum value_fault fault =
        form == FORM_FORMATTED ? VALUE_FORMATTED_NUMBER : VALUE_NO_NUMBER;
    if ((form & FORM_DOUBTFUL) && fault > c->doubt.fault) {
        c->doubt = (struct column_doubt){.line = line, .fault = fault};
        (void)import_shown(field.text, c->doubt.text);
    }
}

void column_survey_value(struct column *c, const struct wire_param *value)
{
    static const unsigned forms[] = {
        [WIRE_REAL] = FORM_REAL, [WIRE_TEXT] = FORM_GUARDED_TEXT, [WIRE_BLOB] = FORM_BLOB};

    c->forms |= value->type == WIRE_INTEGER ? form_of_integer(value->integer) : forms[value->type];
}

static const char *type_of(unsigned forms)
{
    if (forms == FORM_BLOB)
        return "BLOB";
    if ((forms & FORM_BLOB) || ((forms & FORM_GUARDED_TEXT) && (forms & FORM_NUMBER)))
        return "";
    if (forms == 0 || (forms & ~(unsigned)FORM_NUMBER))
        return "TEXT";
    if (!(forms & FORM_REAL))
        return "INTEGER";
    return forms & FORM_LARGE_INTEGER ? "" : "REAL";
}

int column_type_choose(struct column *c, const struct value_rules *rules, const char **type,
                       struct err_text *why)
{
    unsigned forms = c->forms | c->quoted_forms;
    char name[SHOWN_BYTES];

    if (rules->quotes_mean_text && (c->quoted_forms & FORM_NUMBER))
        forms = c->forms | (c->quoted_forms & ~(unsigned)FORM_NUMBER) | FORM_TEXT;
    const bool may_be_numbers =
        !(forms & ~(unsigned)(FORM_NUMBER | FORM_DOUBTFUL)) && c->number_count > c->word_count;
    if (may_be_numbers && (forms & FORM_DOUBTFUL) && !rules->options->keeps_text)
        return err_set(why, ERR_INVALID, "line %llu, column %s: \"%s\" %s",
                       (unsigned long long)c->doubt.line, import_shown(c->name, name),
                       c->doubt.text, value_fault_text(c->doubt.fault));
    *type = type_of(forms);
    c->kind = column_kind_of(slice_str(*type));
    return 0;
}
