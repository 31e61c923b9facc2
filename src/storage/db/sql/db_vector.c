/* db_vector.c — libSQL's functions for vectors (docs/reference/sql.md). The texts of errors are libSQL's,
 * because clients search them. */
#include "db_vector.h"

#include <rq/json.h>
#include <rq/util/text.h>

#include <float.h>
#include <math.h>

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "elements are copied as they are stored");

enum { NUMBER_BYTES_MAX = 1024, LANES = 16 };

static size_t element_bytes(enum db_vector_type type)
{
    ASSERT(type == DB_VECTOR_32 || type == DB_VECTOR_64);
    return type == DB_VECTOR_32 ? sizeof(float) : sizeof(double);
}

static inline float float_at(const uint8_t *elements, size_t i)
{
    float f;

    memcpy(&f, elements + i * sizeof(f), sizeof(f));
    return f;
}

static double element_get(const struct db_vector *v, size_t i)
{
    ASSERT(i < v->count);
    double d;

    if (v->type == DB_VECTOR_32)
        return float_at(v->elements, i);
    memcpy(&d, v->elements + i * sizeof(d), sizeof(d));
    return d;
}

static void element_set(uint8_t *elements, enum db_vector_type type, size_t i, double d)
{
    const float f = (float)d;

    memcpy(elements + i * element_bytes(type), type == DB_VECTOR_32 ? (const void *)&f : &d,
           element_bytes(type));
}

/* ---- reading --------------------------------------------------------------------------------- */

static bool blob_read(struct slice blob, struct db_vector *out, struct err_text *why)
{
    const unsigned type = blob.len % 2 ? blob.data[--blob.len] : DB_VECTOR_32;

    if (type != DB_VECTOR_32 && type != DB_VECTOR_64)
        return err_set(
            why, 0,
            "vector: unexpected binary type: %u; only vectors of 32 and 64 bits are supported",
            type);
    const size_t size = element_bytes(type);
    if (blob.len % size != 0)
        return err_set(why, 0,
                       "vector: float%zu vector blob length must be divisible by %zu (excluding "
                       "'type'-byte): length=%zu",
                       size * 8, size, blob.len);
    if (blob.len / size > DB_VECTOR_COUNT_MAX)
        return err_set(why, 0, "vector: max size exceeded: %zu > %d", blob.len / size,
                       DB_VECTOR_COUNT_MAX);
    *out = (struct db_vector){type, (uint32_t)(blob.len / size), blob.data, NULL};
    return true;
}

/* Accepts a sign, digits with an optional point, and an exponent. */
static bool number_read(struct slice text, double *out)
{
    size_t at = text.len > 0 && (text.data[0] == '+' || text.data[0] == '-'), digits = 0;
    bool point = false, exponent = false;

    for (; at < text.len && text.len <= NUMBER_BYTES_MAX; at++) {
        const uint8_t c = text.data[at];
        if (c >= '0' && c <= '9') {
            digits++;
        } else if (c == '.' && !point && !exponent) {
            point = true;
        } else if ((c == 'e' || c == 'E') && digits > 0 && !exponent) {
            exponent = true;
            digits = 0;
            at += at + 1 < text.len && (text.data[at + 1] == '+' || text.data[at + 1] == '-');
        } else {
            return false;
        }
    }
    if (digits > 0)
        *out = json_real_parse(text.data[0] == '+' ? slice_of(text.data + 1, text.len - 1) : text);
    return digits > 0;
}

/* list: the text between the brackets, with out->count numbers. */
static bool numbers_read(struct slice list, struct db_vector *out, struct err_text *why)
{
    for (size_t i = 0; i < out->count; i++) {
        const struct slice number = slice_trim(text_cut(&list, ','));
        double d;
        if (!number_read(number, &d))
            return err_set(why, 0, "vector: invalid float at position %zu: '%.*s'", i,
                           (int)number.len, (const char *)number.data);
        element_set(out->parsed, out->type, i, d);
    }
    return true;
}

static bool text_read(struct slice text, enum db_vector_type type, struct db_vector *out,
                      struct err_text *why)
{
    text = slice_trim(text);
    if (text.len == 0 || text.data[0] != '[')
        return err_set(why, 0, "vector: must start with '['");
    if (text.data[text.len - 1] != ']')
        return err_set(why, 0, "vector: must end with ']'");
    const struct slice list = slice_trim(slice_of(text.data + 1, text.len - 2));
    size_t count = list.len > 0;
    for (size_t i = 0; i < list.len; i++)
        count += list.data[i] == ',';
    if (count > DB_VECTOR_COUNT_MAX)
        return err_set(why, 0, "vector: max size exceeded %d", DB_VECTOR_COUNT_MAX);
    void *elements = sqlite3_malloc64(count * element_bytes(type) + 1);
    if (!elements)
        return err_set(why, 0, "out of memory");
    *out = (struct db_vector){type, (uint32_t)count, elements, elements};
    if (numbers_read(list, out, why))
        return true;
    sqlite3_free(elements);
    return false;
}

static const char *const value_type_names[] = {
    [SQLITE_INTEGER] = "INTEGER", [SQLITE_FLOAT] = "FLOAT", [SQLITE_NULL] = "NULL"};

bool db_vector_read(sqlite3_value *value, enum db_vector_type text_type, struct db_vector *out,
                    struct err_text *why)
{
    const int type = sqlite3_value_type(value);

    if (type != SQLITE_BLOB && type != SQLITE_TEXT)
        return err_set(why, 0, "vector: unexpected value type: got %s, expected TEXT or BLOB",
                       value_type_names[type]);
    const void *data = sqlite3_value_blob(value);
    const struct slice bytes = slice_of(data, data ? (size_t)sqlite3_value_bytes(value) : 0);
    return type == SQLITE_BLOB ? blob_read(bytes, out, why) : text_read(bytes, text_type, out, why);
}

/* ---- distances ------------------------------------------------------------------------------- */

static float cosine_distance(double product, double squares)
{
    return (float)(1.0 - product / sqrt(squares));
}

/* The sums have the precision of the elements, and are computed in their order. */
#define DISTANCE_FUNCTION(name, real)                                                              \
    static float name(enum db_vector_metric metric, const struct db_vector *a,                     \
                      const struct db_vector *b)                                                   \
    {                                                                                              \
        real product = 0, a_square = 0, b_square = 0, apart = 0, x, y;                             \
        for (size_t i = 0; i < a->count; i++) {                                                    \
            memcpy(&x, a->elements + i * sizeof(x), sizeof(x));                                    \
            memcpy(&y, b->elements + i * sizeof(y), sizeof(y));                                    \
            product += x * y;                                                                      \
            a_square += x * x;                                                                     \
            b_square += y * y;                                                                     \
            apart += (x - y) * (x - y);                                                            \
        }                                                                                          \
        return metric == DB_VECTOR_L2 ? (float)sqrt(apart)                                         \
                                      : cosine_distance(product, a_square * b_square);             \
    }
DISTANCE_FUNCTION(distance_32, float)
DISTANCE_FUNCTION(distance_64, double)

float db_vector_distance(enum db_vector_metric metric, const struct db_vector *a,
                         const struct db_vector *b)
{
    ASSERT(a->type == b->type);
    ASSERT(a->count == b->count);
    return a->type == DB_VECTOR_32 ? distance_32(metric, a, b) : distance_64(metric, a, b);
}

/* Returns the sum of a[i] * b[i], or with `apart` that of (a[i] - b[i])². It has several partial
 * sums, so that the compiler can use SIMD instructions. */
static inline float sum_in_lanes(const uint8_t *a, const uint8_t *b, size_t count, bool apart)
{
    float lanes[LANES] = {0}, sum = 0;
    size_t i = 0;

    for (; i + LANES <= count; i += LANES) {
        UNROLL
        for (size_t k = 0; k < LANES; k++) {
            const float x = float_at(a, i + k), y = float_at(b, i + k);
            lanes[k] += apart ? (x - y) * (x - y) : x * y;
        }
    }
    for (; i < count; i++) {
        const float x = float_at(a, i), y = float_at(b, i);
        sum += apart ? (x - y) * (x - y) : x * y;
    }
    for (size_t k = 0; k < LANES; k++)
        sum += lanes[k];
    return sum;
}

/* In any order, the rounding error of a sum of n terms is below n * FLT_EPSILON / 2 times the sum
 * of their magnitudes (Higham, Accuracy and Stability of Numerical Algorithms, chapter 4). */
bool db_vector_is_beyond(enum db_vector_metric metric, const struct db_vector *a,
                         const struct db_vector *b, float limit)
{
    const float margin = 4 * FLT_EPSILON * (float)(a->count + 2);
    const uint8_t *x = a->elements, *y = b->elements;

    ASSERT(a->type == b->type);
    ASSERT(a->count == b->count);
    if (a->type != DB_VECTOR_32)
        return false;
    if (metric == DB_VECTOR_L2)
        return sqrt(sum_in_lanes(x, y, a->count, true)) > limit * (1 + margin);
    const float squares = sum_in_lanes(x, x, a->count, false) * sum_in_lanes(y, y, a->count, false);
    return isnormal(squares) &&
           cosine_distance(sum_in_lanes(x, y, a->count, false), squares) > limit + margin;
}

/* ---- the functions --------------------------------------------------------------------------- */

struct function {
    const char *name;
    int argument_count;
    void (*call)(sqlite3_context *c, const struct function *f, const struct db_vector *arguments);
    enum db_vector_type type; /* of the result, and of arguments that are texts */
    enum db_vector_metric metric;
};

static void convert(sqlite3_context *c, const struct function *f, const struct db_vector *v)
{
    const size_t bytes = v->count * element_bytes(f->type);
    uint8_t *blob = sqlite3_malloc64(bytes + 1);

    if (!blob) {
        sqlite3_result_error_nomem(c);
        return;
    }
    for (size_t i = 0; i < v->count; i++)
        element_set(blob, f->type, i, element_get(v, i));
    blob[bytes] = (uint8_t)f->type;
    sqlite3_result_blob64(c, blob, bytes + (f->type != DB_VECTOR_32), sqlite3_free);
}

static void extract(sqlite3_context *c, const struct function *f, const struct db_vector *v)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    (void)f;
    sqlite3_str_appendall(text, "[");
    for (size_t i = 0; i < v->count; i++)
        sqlite3_str_appendf(text, "%s%g", i > 0 ? "," : "", element_get(v, i));
    sqlite3_str_appendall(text, "]");
    sqlite3_result_text(c, sqlite3_str_finish(text), -1, sqlite3_free);
}

static void distance(sqlite3_context *c, const struct function *f, const struct db_vector *v)
{
    struct err_text why;

    if (v[0].type == v[1].type && v[0].count == v[1].count) {
        sqlite3_result_double(c, db_vector_distance(f->metric, &v[0], &v[1]));
        return;
    }
    if (v[0].type != v[1].type)
        (void)err_set(&why, 0, "vector_distance: vectors must have the same type: %d != %d",
                      (int)v[0].type, (int)v[1].type);
    else
        (void)err_set(&why, 0, "vector_distance: vectors must have the same length: %u != %u",
                      v[0].count, v[1].count);
    sqlite3_result_error(c, why.text, -1);
}

static void function_call(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    const struct function *f = sqlite3_user_data(c);
    struct db_vector arguments[2];
    struct err_text why;
    int count = 0;

    ASSERT(argc == f->argument_count);
    while (count < argc && db_vector_read(argv[count], f->type, &arguments[count], &why))
        count++;
    if (count == argc)
        f->call(c, f, arguments);
    else
        sqlite3_result_error(c, why.text, -1);
    while (count > 0)
        sqlite3_free(arguments[--count].parsed);
}

int db_vector_functions_install(sqlite3 *conn)
{
    static const struct function functions[] = {
        {"vector", 1, convert, DB_VECTOR_32, 0},
        {"vector32", 1, convert, DB_VECTOR_32, 0},
        {"vector64", 1, convert, DB_VECTOR_64, 0},
        {"vector_extract", 1, extract, DB_VECTOR_32, 0},
        {"vector_distance_cos", 2, distance, DB_VECTOR_32, DB_VECTOR_COSINE},
        {"vector_distance_l2", 2, distance, DB_VECTOR_32, DB_VECTOR_L2},
    };
    int rc = SQLITE_OK;

    for (size_t i = 0; rc == SQLITE_OK && i < sizeof(functions) / sizeof(functions[0]); i++)
        rc = sqlite3_create_function(conn, functions[i].name, functions[i].argument_count,
                                     DB_PURE_FUNCTION, (void *)(uintptr_t)&functions[i],
                                     function_call, NULL, NULL);
    return rc;
}
