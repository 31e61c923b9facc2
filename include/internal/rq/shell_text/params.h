/* params.h — values that .param binds to the parameters of the following statements. Pure. */
#ifndef RQ_SHELL_TEXT_PARAMS_H
#define RQ_SHELL_TEXT_PARAMS_H

#include <rq/util/buf.h>

struct params {
    struct buf pairs; /* name, NUL, value as JSON, NUL */
};

void params_init(struct params *p);
void params_fini(struct params *p);

/* Set a value. name: with or without its : @ or $; a number for ?. literal: an SQL literal (7, 1.5,
 * 'text', x'00ff', null), or plain text. ERR_INVALID: a quote or a blob is malformed. */
int params_set(struct params *p, struct slice name, struct slice literal) MUST_USE;
/* False if there is none of this name. */
bool params_unset(struct params *p, struct slice name);
void params_clear(struct params *p);
/* Returns name n and its value as JSON; false after the last one. */
bool params_at(const struct params *p, size_t n, const char **name, const char **json);

/* Append a statement as an item of a request's body: its text, or an array with its text and the
 * values of its parameters. A ? without a value is null; other names are missing then. */
void params_statement(const struct params *p, struct slice sql, struct buf *out);
/* True if params_statement would add values to this statement. */
bool params_are_used(const struct params *p, struct slice sql);

#endif
