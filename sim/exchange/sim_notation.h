/* sim_notation — the names, special bytes and matchers in the text of an exchange
 * (sim/exchange/README.md). Pure. */
#ifndef SIM_NOTATION_H
#define SIM_NOTATION_H

#include "sim_text.h"

enum { SIM_NAMES_MAX = 160 };

/* All zeros: no names. */
struct sim_names {
    struct sim_text names[SIM_NAMES_MAX], values[SIM_NAMES_MAX];
    size_t count;
};

void sim_names_set(struct sim_names *n, struct slice name, struct slice value); /* both: copied */
const struct sim_text *sim_names_get(const struct sim_names *n, struct slice name); /* NULL: none */
void sim_names_free(struct sim_names *n);

/* Appends the text, with values in place of {name}, {name+1} and {name argument}. */
void sim_notation_expand(const struct sim_names *n, struct slice text, struct sim_text *out);
/* Appends the bytes that the text stands for. */
void sim_notation_bytes(const char *text, struct sim_text *out);
/* Returns true if the pattern matches, and then sets the names of its matchers. end NULL: it must
 * match all bytes. Otherwise it may match a part, and *end is the offset after that part. */
bool sim_notation_match(struct sim_names *n, const char *pattern, struct slice bytes, size_t *end);

#endif
