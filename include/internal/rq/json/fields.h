/* fields.h — reads and writes small JSON objects field by field: status reports, and the
 * messages of other services. Pure: any thread.
 *
 * The reader keeps its first error and then continues with empty values, as a struct buf does. So a
 * caller reads all fields and checks once. */
#ifndef RQ_JSON_FIELDS_H
#define RQ_JSON_FIELDS_H

#include <rq/json/value.h>

struct json_fields {
    struct arena *arena;  /* for the tree and for all returned texts */
    struct err_text *why; /* gets the first error; may be NULL */
    int rc;               /* 0, ERR_INVALID or ERR_NOMEM */
};

/* Returns the object in text, which it borrows; NULL after an error. */
const struct json_value *json_fields_parse(struct json_fields *f, struct slice text);
/* Records the error "<key> <problem>", unless there is one already. Returns f->rc. */
int json_fields_fail(struct json_fields *f, const char *key, const char *problem);

/* Returns the last member with this key, as Go does. NULL: it is absent or null, or `object` is no
 * object. For the other two functions, such a field is "" or false; another type is an error. */
const struct json_value *json_field(const struct json_value *object, const char *key);
const char *json_field_text(struct json_fields *f, const struct json_value *object,
                            const char *key);
bool json_field_bool(struct json_fields *f, const struct json_value *object, const char *key);

/* Each writes a key and its value. */
void json_put_text(struct json_writer *w, const char *key, const char *value);
void json_put_slice(struct json_writer *w, const char *key, struct slice value);
void json_put_i64(struct json_writer *w, const char *key, int64_t value);
void json_put_u64(struct json_writer *w, const char *key, uint64_t value);
void json_put_bool(struct json_writer *w, const char *key, bool value);
void json_put_seconds(struct json_writer *w, const char *key, uint64_t ns); /* with a fraction */

#endif
