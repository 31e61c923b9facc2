/* db_vector.h — vectors as libSQL stores them (internals/sql.md, "The SQL of libSQL"). Shared by the
 * functions (db_vector.c), the index (db_vector_index.c) and the search (db_vector_search.c).
 *
 *   32 bits:  | float, little-endian | …
 *   64 bits:  | double, little-endian | … | 2 |      an odd length: the last byte is the type */
#ifndef RQ_DB_VECTOR_H
#define RQ_DB_VECTOR_H

#include "db_int.h"

enum { DB_VECTOR_COUNT_MAX = 65536 };
enum db_vector_type { DB_VECTOR_32 = 1, DB_VECTOR_64 = 2 };
enum db_vector_metric { DB_VECTOR_COSINE, DB_VECTOR_L2 };

struct db_vector {
    enum db_vector_type type;
    uint32_t count;
    const uint8_t *elements; /* not aligned; borrowed from the value, or `parsed` */
    void *parsed;            /* the elements of a text; free it with sqlite3_free */
};

/* Reads a BLOB, or a text such as '[1, 2]', which gets the type text_type. Returns false with the
 * error in why; then there is nothing to free. */
bool db_vector_read(sqlite3_value *value, enum db_vector_type text_type, struct db_vector *out,
                    struct err_text *why) MUST_USE;
/* a and b have the same type and count. The result has the same bits as libSQL's. NaN: the cosine
 * of a vector of zeros. */
float db_vector_distance(enum db_vector_metric metric, const struct db_vector *a,
                         const struct db_vector *b);
/* Returns true only if db_vector_distance is greater than limit. It is several times faster, and
 * returns false if the distance is close to the limit. */
bool db_vector_is_beyond(enum db_vector_metric metric, const struct db_vector *a,
                         const struct db_vector *b, float limit);

struct db_vector_index {
    enum db_vector_metric metric;
    enum db_vector_type type;
    uint32_t count;
    char *query; /* returns vector and key of each row; free it with sqlite3_free */
};
/* Reads the definition of an index from the schema. name may be NULL. Returns false with the error
 * in why, also if the client may not read its table. */
bool db_vector_index_find(sqlite3 *conn, const char *name, struct db_vector_index *out,
                          struct err_text *why) MUST_USE;

#endif
