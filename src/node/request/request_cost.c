/* request_cost.c — decides if the form of a write limits its cost, so that it can be proposed
 * without being executed first (docs/decisions/0011). Called by request_write.c, and by
 * request_exec.c, which passes unknown forms to db_cost_classify(). */
#include "node_int.h"

/* A request with more different texts is executed first: to examine them takes longer. */
enum { TEXTS_MAX = 1000 };

struct examined {
    struct slice sql; /* the last text, which is often repeated */
    enum request_cost cost;
    uint32_t texts;
};

/* Returns false if the text is equal to the last one. */
static bool examine_text(struct node *n, struct slice sql, struct examined *j)
{
    if (j->texts > 0 && slice_equal(sql, j->sql))
        return false;
    j->sql = sql;
    j->texts++;
    j->cost =
        statement_forms_cost(&n->request.exec.forms, n->request.apply.state.schema_index, sql);
    return true;
}

static bool statement_limited(struct node *n, struct slice sql, struct examined *j)
{
    if (sql.len == 0)
        return true;
    (void)examine_text(n, sql, j);
    return j->cost == NODE_COST_LIMITED && j->texts <= TEXTS_MAX;
}

/* Returns the query of the request's condition; length 0: none. */
static struct slice condition_of(const struct wire_cmd *cmd)
{
    struct slice sql = slice_of(NULL, 0);
    struct wire_cmd condition;
    uint32_t params;

    if (cmd->flags & WIRE_CMD_IF) {
        wire_cmd_if_open(cmd, &condition);
        if (wire_cmd_next(&condition, &sql, &params))
            UNREACHABLE(); /* wire_cmd_open has checked it */
    }
    return sql;
}

static bool payload_limited(const struct request_pending *w)
{
    struct examined examined = {.texts = 0};
    struct wire_cmd cmd;
    struct slice sql;
    uint32_t params;

    if (wire_cmd_open(slice_of(w->payload->payload, w->payload->len), false, &cmd))
        return true; /* it fails when it is applied */
    if (wire_cmd_loads(&cmd))
        return cmd.kind != WIRE_CMD_LOAD_INSTALL;
    if (cmd.kind == WIRE_CMD_QUERY)
        return true; /* a read is interrupted where it runs */
    if (sqlite_build_mixed(w->node))
        return false; /* it is proposed with the rows that it changes (db_rows.c) */
    if ((cmd.flags & WIRE_CMD_MAINTENANCE) ||
        !statement_limited(w->node, condition_of(&cmd), &examined))
        return false;
    while (wire_cmd_next(&cmd, &sql, &params) == 0)
        if (!statement_limited(w->node, sql, &examined))
            return false;
    return true;
}

/* A write that waits for others is examined in each turn, so the result is kept. */
bool request_cost_limited(struct request_pending *w)
{
    uint64_t schema = 1 + w->node->request.apply.state.schema_index;

    if (w->limited_with != schema || sqlite_build_mixed(w->node))
        w->limited_with = payload_limited(w) ? schema : 0;
    return w->limited_with != 0;
}

/* ---- unknown forms --------------------------------------------------------------------------- */

static void learn_text(struct request_exec *x, struct node *n, struct slice sql, struct examined *j)
{
    if (sql.len > 0 && x->learn_count < NODE_EXEC_LEARN && examine_text(n, sql, j) &&
        j->cost == NODE_COST_UNKNOWN)
        x->learn[x->learn_count++] = sql;
}

void request_cost_learn(struct request_pending *w)
{
    struct request_exec *x = &w->node->request.exec;
    struct examined examined = {.texts = 0};
    struct wire_cmd cmd;
    struct slice sql;
    uint32_t params;

    if (wire_cmd_open(slice_of(w->payload->payload, w->payload->len), false, &cmd) ||
        wire_cmd_loads(&cmd))
        return;
    learn_text(x, w->node, condition_of(&cmd), &examined);
    while (examined.texts < TEXTS_MAX && wire_cmd_next(&cmd, &sql, &params) == 0)
        learn_text(x, w->node, sql, &examined);
}

void request_cost_learn_end(struct node *n)
{
    struct request_exec *x = &n->request.exec;
    struct sql_form form;

    for (uint32_t i = 0; i < x->learn_count; i++)
        if (sql_form(x->learn[i], &form))
            statement_forms_put(&x->forms, &form, x->learned[i]);
    x->learn_count = 0;
}
