/* import_record.c — what the readers of both formats do with a record, and their messages. */
#include "import_int.h"

#include <rq/util/clamp.h>
#include <rq/util/text.h>
#include <rq/util/utf8.h>

#include <stdarg.h>
#include <stdio.h>

#define ENCODING_TEXT "give its encoding, as in --encoding windows-1252, or save it as UTF-8"

int import_fail(const struct import *m, struct err_text *why, const char *format, ...)
{
    struct err_text text;
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text.text, sizeof(text.text), format, arguments);
    va_end(arguments);
    return err_set(why, ERR_INVALID, "line %llu: %s", (unsigned long long)m->pass.line, text.text);
}

int import_value_fail(const struct import *m, const struct column *c, struct slice text,
                      enum value_fault fault, struct err_text *why)
{
    char name[SHOWN_BYTES], value[SHOWN_BYTES];

    return err_set(why, fault == VALUE_NO_MEMORY ? ERR_NOMEM : ERR_INVALID,
                   "line %llu, column %s: \"%s\" %s", (unsigned long long)m->pass.line,
                   import_shown(c->name, name), import_shown(text, value), value_fault_text(fault));
}

int import_window_fill(struct import *m, size_t wanted, struct err_text *why)
{
    struct import_pass *p = &m->pass;
    const int rc = import_text_fill(&p->text, wanted, why);

    if (rc != ERR_PROTOCOL)
        return rc;
    p->line = p->next_line + lines_count(buf_slice(&p->text.window));
    return import_fail(m, why,
                       "the file has bytes that are invalid in its encoding: " ENCODING_TEXT);
}

static int record_refuse(struct import *m, const char *hint, struct err_text *why)
{
    m->pass.line = m->pass.next_line;
    (void)import_fail(m, why, "this record has more than %d MiB, which is the limit%s",
                      IMPORT_RECORD_BYTES >> 20, hint);
    return ERR_TOO_BIG;
}

/* The size doubles, so that a long record is not parsed again for each chunk. */
int import_window_grow(struct import *m, const char *hint, struct err_text *why)
{
    const size_t len = buf_len(&m->pass.text.window);

    if (len > IMPORT_RECORD_BYTES)
        return record_refuse(m, hint, why);
    return import_window_fill(m, min_u64(2 * len, IMPORT_RECORD_BYTES) + 1, why);
}

int import_record_take(struct import *m, size_t bytes, uint64_t line_ends, struct err_text *why)
{
    struct import_pass *p = &m->pass;

    if (bytes > IMPORT_RECORD_BYTES)
        return record_refuse(m, "", why);
    p->record = slice_of(buf_slice(&p->text.window).data, bytes);
    p->line = p->next_line;
    p->next_line += line_ends;
    p->bytes += bytes;
    buf_consume(&p->text.window, bytes);
    if (m->facts.is_checked || utf8_valid(p->record))
        return 0;
    return import_fail(m, why, "the text is not UTF-8: " ENCODING_TEXT);
}

static int unknown_column_fail(const struct import *m, struct slice name, struct err_text *why)
{
    char shown[SHOWN_BYTES];
    struct buf names;

    buf_init(&names, 1024);
    columns_list(&m->columns, &names);
    const int rc =
        import_fail(m, why,
                    "the table has no column \"%s\", only %s. --columns names the columns "
                    "of the file; add --header LINE if it has a header too",
                    import_shown(name, shown), text_terminate(&names));
    buf_fini(&names);
    return rc;
}

int import_column_use(struct import *m, struct slice name, struct column **out,
                      struct err_text *why)
{
    if (name.len > 0 && memchr(name.data, 0, name.len))
        return import_fail(m, why,
                           "a name has a NUL character: if the file is in UTF-16, use --encoding "
                           "UTF-16LE");
    *out = columns_find(&m->columns, name);
    const bool is_rowid = m->allows_rowid && slice_equal_str_nocase(name, "rowid");
    if (!*out && !m->columns.are_new && !is_rowid)
        return unknown_column_fail(m, name, why);
    if (!*out) {
        const int rc = columns_add(&m->columns, name, is_rowid ? COLUMN_NUMBER : COLUMN_ANY);
        if (rc == ERR_TOO_BIG)
            return import_fail(m, why, "a table can have at most %d columns", IMPORT_COLUMNS_MAX);
        if (rc)
            return rc;
        *out = &m->columns.at[m->columns.count - 1];
    }
    return 0;
}
