/* hrana_int.h — JSON as a tree. Private to src/format/hrana. */
#ifndef RQ_HRANA_INT_H
#define RQ_HRANA_INT_H

#include <rq/hrana.h>
#include <rq/json.h>

struct hrana_node {
    enum json_event kind; /* OBJECT_BEGIN, ARRAY_BEGIN, STRING, NUMBER, TRUE, FALSE, NULL */
    bool is_integer;      /* NUMBER: `integer` is exact */
    uint32_t count;       /* number of children */
    struct slice key;     /* for members of an object */
    struct slice text;    /* STRING */
    int64_t integer;
    double real;
    struct hrana_node *next, *child;
};

/* Returns 0 and *out; ERR_INVALID: not JSON, or nested too deeply; ERR_NOMEM. */
int hrana_tree_read(struct slice text, struct arena *arena, struct hrana_node **out) MUST_USE;
/* Returns a member of an object; NULL if n is not an object, or the member is missing or null. */
const struct hrana_node *hrana_member(const struct hrana_node *n, const char *key);

/* Convert a typed value (docs/use/libsql.md). Returns 0, ERR_INVALID, ERR_NOMEM. */
int hrana_value_read(const struct hrana_node *n, struct arena *arena,
                     struct wire_param *out) MUST_USE;

#endif
