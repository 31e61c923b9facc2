/* sim_history — checks if the history of one register is linearizable. Uses the search of Wing and
 * Gong with the memoisation of Lowe. The simulator and the test corpus of good and bad histories
 * use the same checker. */
#ifndef SIM_HISTORY_H
#define SIM_HISTORY_H

#include <rq/util/err.h>
#include <stddef.h>
#include <stdint.h>

enum sim_op_kind {
    SIM_OP_READ,
    SIM_OP_WRITE, /* value := value */
    SIM_OP_CAS,   /* if value == expected then value := value */
};
enum sim_op_end {
    SIM_END_OPEN, /* still running: as INFO */
    SIM_END_OK,
    SIM_END_FAIL, /* certainly had no effect */
    SIM_END_INFO, /* unknown: may take effect at any time after its invocation, or never */
};
struct sim_op {
    enum sim_op_kind kind;
    enum sim_op_end end;
    uint64_t invoke_ns, return_ns;
    uint32_t process;
    int64_t value;    /* OK READ: the returned value; else the value to write. 0: the initial
                       * value */
    int64_t expected; /* CAS */
    bool swapped;     /* OK CAS: the value was `expected` and was replaced */
};

enum sim_history_result {
    SIM_LINEARIZABLE_YES,
    SIM_LINEARIZABLE_NO,
    SIM_LINEARIZABLE_UNKNOWN, /* the step limit was reached */
    SIM_HISTORY_INVALID, /* the recording is invalid: a value is written twice, a process has two
                          * open operations, or times are reversed */
};

struct sim_history;
struct sim_history *sim_history_create(void);
void sim_history_destroy(struct sim_history *h);
/* Append an operation; returns its number. Written values are unique and not 0. */
size_t sim_history_begin(struct sim_history *h, const struct sim_op *op);
/* Complete it with its result and return time; for a READ also value, for a CAS also swapped. */
void sim_history_end(struct sim_history *h, size_t op, enum sim_op_end end, uint64_t return_ns,
                     int64_t value, bool swapped);
size_t sim_history_count(const struct sim_history *h);
const struct sim_op *sim_history_at(const struct sim_history *h, size_t op);

/* why: for NO the reason and the operations concerned. The reason is one of "value never written",
 * "read from the future", "stale read", "lost write", "resurrected value", "write took effect after
 * it failed", "compare-and-set saw another value", "no order explains the history". */
enum sim_history_result sim_history_check(const struct sim_history *h, uint64_t step_limit,
                                          struct err_text *why);

#endif
