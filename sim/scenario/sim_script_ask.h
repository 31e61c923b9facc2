/* sim_script_ask — functions for scripts that send single requests and expect certain responses. */
#ifndef SIM_SCRIPT_ASK_H
#define SIM_SCRIPT_ASK_H

#include "sim_scenario.h"

/* A step of SQLite takes long in virtual time, so that a long statement needs little real time. */
enum { STEP_NS = 100 * 1000, STEPS_PER_ROW = 22, PROMPT_MS = 3000 };

#define ENDLESS                                                                                    \
    "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) SELECT -max(i) FROM c"
#define ENDLESS_READ "[\"" ENDLESS "\"]"
#define ENDLESS_WRITE "[\"DELETE FROM child\",\"DELETE FROM kv WHERE k=(" ENDLESS ")\"]"
#define SHORT_WRITE "[\"UPDATE kv SET v=v WHERE k=-1\"]"

void sim_plan_alone(struct sim_plan *p); /* only the script sends requests */
void sim_plan_slow(struct sim_plan *p);  /* the same, and a step of SQLite takes STEP_NS */
void sim_script_pass_ms(struct sim_script *g, uint64_t ms);

/* These violate L1 unless the response contains `part`. `what` names the request in the report. */
/* Frees the answer. */
void sim_require_answer(struct sim_script *g, char *answer, const char *part, const char *what);
/* The response must arrive within PROMPT_MS. */
void sim_require_post(struct sim_script *g, struct sim_server *v, const char *target,
                      const char *body, const char *part, const char *what);
/* The oldest long request (sim_ask_long) must end within limit_ms. */
void sim_require_long(struct sim_script *g, uint64_t limit_ms, const char *part, const char *what);

#endif
