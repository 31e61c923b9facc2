/* sim_changes.h — the events that the endpoint of sim_changes.c has received. */
#ifndef SIM_CHANGES_H
#define SIM_CHANGES_H

#include "sim_int.h"

struct change {
    uint64_t row, op;
    bool after_gap; /* the first one after a GAP event */
};

struct sim_changes {
    struct change *at; /* in the order of arrival, with repetitions */
    size_t count;
    bool gap;
};

#endif
