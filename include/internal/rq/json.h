/* json.h — streaming JSON reader for request bodies, and a writer with a size limit for responses
 * (RFC 8259). Documents that need neither speed nor 64-bit integers use cJSON instead. Pure.
 *
 * The API uses both for each request; json/value.h builds trees on the reader. The reader
 * accepts untrusted bytes, does not recurse, and returns only valid UTF-8. 64-bit integers and
 * finite doubles are read and written without loss. The first error of a reader or of a writer's
 * buffer is final. */
#ifndef RQ_JSON_H
#define RQ_JSON_H

#include <rq/util/buf.h>
#include <rq/util/mem.h>
#include <rq/util/slice.h>

/* ---- reading --------------------------------------------------------------------------------- */

enum json_event {
    JSON_OBJECT_BEGIN = 1,
    JSON_OBJECT_END,
    JSON_ARRAY_BEGIN,
    JSON_ARRAY_END,
    JSON_KEY,
    JSON_STRING,
    JSON_NUMBER,
    JSON_TRUE,
    JSON_FALSE,
    JSON_NULL,
    JSON_END,  /* the top-level value is complete, and only white space follows it */
    JSON_ERROR /* not JSON; later calls return the same */
};

enum json_number_kind { JSON_INT64, JSON_DOUBLE, JSON_OVERFLOW };

struct json_reader {
    struct slice input;
    size_t at; /* offset of the next byte */
    uint32_t depth;
    uint32_t depth_max;
    uint8_t state;         /* private */
    uint8_t last;          /* private: the last returned event */
    uint8_t in_object[16]; /* private: one bit per level, depth_max <= 128 */
    struct arena *arena;   /* memory for strings with escapes */
    /* Data of the last event: */
    struct slice text; /* KEY, STRING: decoded (in the input or the arena); NUMBER: as written */
    enum json_number_kind number_kind;
    int64_t integer; /* JSON_INT64: the exact integer ("-0" is 0); else 0 */
    double real;     /* both kinds; JSON_OVERFLOW: infinite */
    int failed; /* after JSON_ERROR: ERR_PROTOCOL (syntax), ERR_INVALID (encoding), ERR_NOMEM */
};
/* input, arena: borrowed until the last use of r and its texts. depth_max <= 128. */
void json_reader_init(struct json_reader *r, struct slice input, uint32_t depth_max,
                      struct arena *arena);
/* Returns the next event. Unpaired surrogates and invalid UTF-8 in strings are errors of the
 * encoding (reference/http-api.md, "Statement request bodies"). A byte order mark is a syntax error. */
enum json_event json_next(struct json_reader *r);
/* Skip the rest of the value that began with the last event. Returns its last event; JSON_ERROR if
 * it is not JSON. No effect for scalars and keys. */
enum json_event json_skip(struct json_reader *r);

/* ---- writing --------------------------------------------------------------------------------- */

/* Writes into out, which has a maximum size; errors are stored in out->failed. Compact, or pretty
 * with four spaces per level (reference/http-api.md, "Response documents"). Strings as in
 * reference/http-api.md, "Values" (HTML-safe escapes, U+FFFD for invalid UTF-8), reals as in
 * reference/http-api.md, "Values". */
struct json_writer {
    struct buf *out;
    bool pretty;
    uint32_t depth;
    uint32_t base_depth; /* additional levels of indentation, for a part of a larger document */
    bool has_item;       /* private: of the innermost array or object */
    bool after_key;
    bool not_finite; /* an infinity was written as null: the caller may refuse the document */
};
void json_writer_init(struct json_writer *w, struct buf *out, bool pretty, uint32_t base_depth);
void json_object_begin(struct json_writer *w);
void json_object_end(struct json_writer *w);
void json_array_begin(struct json_writer *w);
void json_array_end(struct json_writer *w);
void json_key(struct json_writer *w, struct slice key);
void json_key_str(struct json_writer *w, const char *key);
void json_string(struct json_writer *w, struct slice text);
void json_string_str(struct json_writer *w, const char *text);
void json_i64(struct json_writer *w, int64_t v);
void json_u64(struct json_writer *w, uint64_t v);
void json_real(struct json_writer *w, double v);
void json_bool(struct json_writer *w, bool v);
void json_null(struct json_writer *w);
/* Write a value that is already encoded, including its indentation. */
void json_raw(struct json_writer *w, struct slice value);
void json_base64(struct json_writer *w, struct slice bytes); /* as a string, with padding */

/* A faster way to write an array of scalars: the position is in a variable of the caller, and no
 * function allocates. Between begin and end, nothing else may use the writer or its buffer. */
struct json_cursor {
    uint8_t *at, *end; /* private */
};
/* Begins an array. */
struct json_cursor json_cursor_begin(const struct json_writer *w);
/* Each adds an item, or returns false and adds nothing: if the writer is pretty, its buffer would
 * have to grow, or the text is not ASCII or needs an escape. */
bool json_cursor_i64(struct json_cursor *c, int64_t v) MUST_USE;
bool json_cursor_string(struct json_cursor *c, struct slice text) MUST_USE;
bool json_cursor_null(struct json_cursor *c) MUST_USE;
/* Ends the array if `complete`. Otherwise the caller continues it with the writer. */
void json_cursor_end(struct json_writer *w, struct json_cursor c, bool complete);

/* Write the shortest decimal text that reads back as the same double, in the notation of
 * reference/http-api.md, "Values". v:
 * finite. dst: at least 32 bytes. Returns the length. Independent of the locale. */
size_t json_real_text(double v, char *dst);
/* Convert the text of a JSON number, correctly rounded. Independent of the locale. */
double json_real_parse(struct slice text);

#endif
