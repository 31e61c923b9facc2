/* config_int.h — private types of the config module. A file calls only files below it:
 *
 *      config_parse.c                     objects and arrays
 *      config_scalar.c   config_check.c   strings, numbers and variables; keys and types
 *      config_refuse.c                    messages */
#ifndef RQ_CONFIG_INT_H
#define RQ_CONFIG_INT_H

#include <rq/config.h>

struct config_place {
    uint32_t line, column; /* from 1; a column counts characters */
};

/* Each value in a tree of config_parse is the first field of a node. */
struct config_node {
    struct json_value value;   /* the text of a string is followed by a NUL */
    struct config_place place; /* of the key; of the value, if it has no key */
    int64_t number;            /* of an integer or a duration, after config_check */
    bool has_variable;         /* see config_has_variable */
};

static inline const struct config_node *config_node_of(const struct json_value *v)
{
    return (const struct config_node *)v;
}

struct config_parser {
    struct slice rest;         /* the text that has not been read */
    struct config_place place; /* of its first byte */
    const struct config_variables *variables;
    struct arena *arena;
    struct err_text *why;
};

/* Consumes len bytes. */
void config_advance(struct config_parser *p, size_t len);
/* Reads the string that begins here, without replacing variables. */
int config_key_read(struct config_parser *p, struct slice *out) MUST_USE;
/* Reads a value that is neither an object nor an array, and sets the kind and the text of v. */
int config_scalar_read(struct config_parser *p, struct json_value *v) MUST_USE;
/* Refuses the text that begins here. expected: what would be valid instead. */
int config_refuse_syntax(const struct config_parser *p, const char *expected);
int config_refuse_at(struct err_text *why, struct config_place place, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
int config_lacks_memory(const struct config_parser *p);

enum { CONFIG_NAME_BYTES = 48 };
/* Returns a key or a similar name in quotes, after a space. Returns "" if it does not look like a
 * name: misplaced quotes may have made a secret part of it. */
const char *config_name_show(struct slice name, char dst[CONFIG_NAME_BYTES]);

#endif
