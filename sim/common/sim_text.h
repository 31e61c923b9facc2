/* sim_text — a growing text for the simulator's own use. Its memory is from malloc, so it belongs
 * to no host. All zeros is an empty text. */
#ifndef SIM_TEXT_H
#define SIM_TEXT_H

#include <rq/util/err.h>
#include <rq/util/slice.h>

struct sim_text {
    char *data; /* NUL-terminated; NULL before the first byte */
    size_t len, cap;
};

void sim_text_put(struct sim_text *t, struct slice bytes);
void sim_text_add(struct sim_text *t, const char *fmt, ...) PRINTF_LIKE(2, 3);
void sim_text_add_json(struct sim_text *t, struct slice text); /* as a JSON string */
void sim_text_add_url(struct sim_text *t, struct slice text);  /* percent-encoded */
/* Appends a comma, unless the text is empty or ends with '[' or '{'. */
void sim_text_separate(struct sim_text *t);
void sim_text_truncate(struct sim_text *t, size_t len);
/* Replaces the text by what it decompresses to. Returns false unless it was exactly one complete
 * gzip stream. */
bool sim_text_gunzip(struct sim_text *t);
void sim_text_free(struct sim_text *t);

/* Both are borrowed until t changes. */
static inline const char *sim_text_str(const struct sim_text *t)
{
    return t->data ? t->data : "";
}
static inline struct slice sim_text_slice(const struct sim_text *t)
{
    return slice_of(sim_text_str(t), t->len);
}

/* Returns true if the JSON text `actual` has the values of `pattern` in the same order. In the
 * pattern:
 *   "*"       is any value
 *   "*text"   is a string that ends with the text
 *   "?name"   as a key is a member that may be missing
 *   "..."     as a key stands for any members before the next one of the pattern; its value is 0
 * *at: the offset in `actual` after the first difference. */
bool sim_json_matches(struct slice pattern, struct slice actual, size_t *at);

#endif
