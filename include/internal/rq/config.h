/* config.h — the reader of all configuration in JSON (docs/reference/configuration.md).
 * Pure: any thread.
 *
 * A caller parses the text, checks each object against a table of its keys, and then reads values,
 * which cannot fail any more. The functions of json/value.h and json/fields.h also work on the
 * tree, but the functions here accept only trees of config_parse.
 *
 * Each refusal begins with "line L, column C: "; the caller adds the name of the file. It never
 * contains a value, because that may be a secret. `why` may be NULL. */
#ifndef RQ_CONFIG_H
#define RQ_CONFIG_H

#include <rq/json/value.h>

struct config_variables {
    const char *(*get)(void *ctx, const char *name); /* NULL: the variable is not set */
    void *ctx;
};

/* Reads one document. Keys that differ only in case count as repeated.
 *   text       borrowed
 *   variables  NULL: a dollar sign has no meaning
 *   arena      gets the tree and all its texts
 *   returns    0 and *out; ERR_INVALID or ERR_NOMEM with `why` */
int config_parse(struct slice text, const struct config_variables *variables, struct arena *arena,
                 const struct json_value **out, struct err_text *why) MUST_USE;

enum config_type {
    CONFIG_TEXT,
    CONFIG_BOOL,
    CONFIG_INTEGER,
    CONFIG_NUMBER,   /* it may have a fraction */
    CONFIG_DURATION, /* a text such as "15m", or nanoseconds; if positive, at least 1 ms */
    CONFIG_TEXTS,    /* an array of strings */
    CONFIG_OBJECT,
    CONFIG_ANY, /* the caller checks it */
};
struct config_key {
    const char *name; /* NULL: the end of the table */
    enum config_type type;
    const struct config_key *keys; /* of a CONFIG_OBJECT; NULL: the caller checks them */
};

/* Refuses a value that is no object, has a key that is not in the table, or has a member of another
 * type; null stands for an absent member. Case is ignored, as in Go, and each key in the tree gets
 * the spelling of the table. Returns 0 or ERR_INVALID. */
int config_check(const struct json_value *object, const struct config_key *keys,
                 struct err_text *why) MUST_USE;
/* Returns the row of the table with this name; NULL: there is none. */
const struct config_key *config_key_find(const struct config_key *keys, struct slice name);

/* These read a checked object, which may be NULL. An absent member is "", false or `otherwise`. */
const char *config_text(const struct json_value *object, const char *key);
bool config_bool(const struct json_value *object, const char *key);
/* For integers, and for durations in nanoseconds. */
int64_t config_number(const struct json_value *object, const char *key, int64_t otherwise);
/* Returns the text of a string. */
const char *config_string(const struct json_value *string);
/* Returns true if the string is written as "$NAME" or contains "${…}", whether or not variables
 * were replaced. string may be NULL. */
bool config_has_variable(const struct json_value *string);
/* Returns the line in which the value, or its key, begins. */
uint32_t config_line(const struct json_value *v);

/* Refuses the member `key` of v; or v itself, if it lacks that member or key is NULL. If v is NULL,
 * the message has no position. Returns ERR_INVALID. */
int config_refuse(struct err_text *why, const struct json_value *v, const char *key,
                  const char *fmt, ...) PRINTF_LIKE(4, 5);
/* Refuses `name` at the position of v, and suggests the nearest known name.
 *   what   such as "key"
 *   known  names, which spaces separate */
int config_refuse_unknown(struct err_text *why, const struct json_value *v, const char *what,
                          struct slice name, const char *known);

#endif
