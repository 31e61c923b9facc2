/* sim_sql_generator — draws schemas and statements from a grammar. All names begin with a prefix.
 * No result depends on the query plan, because the nodes have statistics that the model lacks. */
#ifndef SIM_SQL_GENERATOR_H
#define SIM_SQL_GENERATOR_H

#include "sim_text.h"
#include <rq/util/prng.h>

enum sim_binding { SIM_LITERALS, SIM_POSITIONAL, SIM_NAMED };

struct sim_statement {
    struct sim_text sql;     /* for the server */
    struct sim_text literal; /* for the model: with literals instead of the parameters */
    /* The parameters as a JSON list without brackets: as in
     * reference/http-api.md, "Statement request bodies", and for libSQL. */
    struct sim_text params, args;
    enum sim_binding binding;
    uint32_t param_count;
};

struct sim_rule {
    const char *name;
    const char *const *choices; /* NULL-terminated */
};
#define RULE(name, ...)                                                                            \
    {                                                                                              \
        name, (const char *const[])                                                                \
        {                                                                                          \
            __VA_ARGS__, NULL                                                                      \
        }                                                                                          \
    }

/* sim_hostile_grammar.c. Its rules for whole statements are statement, script, dump and program. */
extern const struct sim_rule sim_hostile_grammar[];

struct sim_sql_generator {
    const struct sim_rule *rules; /* the last one has no name; NULL: those that have a model */
    struct prng *rng;
    char prefix[16];
    int64_t known_id; /* a response has reported it; statements use it as a key */
};

/* Replaces *out. pattern: SQL in which {NAME} is a rule of the grammar. The rules for whole
 * statements are schema, alter, write, read, control, and script (several statements). */
void sim_sql_generate(const struct sim_sql_generator *g, const char *pattern,
                      enum sim_binding binding, struct sim_statement *out);
void sim_statement_free(struct sim_statement *s);

#endif
