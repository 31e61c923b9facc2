/* snapshot_phase.c — the transitions of a store, of its update and of its sink. */
#include "snapshot_store_int.h"

#include <rq/util/machine.h>

void snapshot_condition_set(struct snapshot_store *store, enum snapshot_condition to)
{
    static const struct machine_state states[] = {
        [SNAPSHOT_OPENING] = {"opening", TO(SNAPSHOT_USABLE) | TO(SNAPSHOT_BAD_TABLES)},
        [SNAPSHOT_USABLE] = {"usable", TO(SNAPSHOT_BAD_PAGES)},
        [SNAPSHOT_BAD_PAGES] = {"bad pages", TO(SNAPSHOT_USABLE)},
        [SNAPSHOT_BAD_TABLES] = {"bad tables", TO(SNAPSHOT_USABLE)},
    };
    static const struct machine machine = MACHINE("snapshot store", states);

    machine_check(&machine, store->condition, to);
    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE);
    store->condition = to;
}

void snapshot_files_phase_set(struct snapshot_store *store, enum snapshot_files_phase to)
{
    static const struct machine_state states[] = {
        [SNAPSHOT_FILES_HELD] = {"held",
                                 TO(SNAPSHOT_FILES_RELEASED) | TO(SNAPSHOT_FILES_UNSETTLED)},
        [SNAPSHOT_FILES_RELEASED] = {"released", TO(SNAPSHOT_FILES_HELD)},
        [SNAPSHOT_FILES_UNSETTLED] = {"unsettled", TO(SNAPSHOT_FILES_HELD)},
    };
    static const struct machine machine = MACHINE("snapshot files", states);

    machine_check(&machine, store->files, to);
    ASSERT(store->is_lazy);
    store->files = to;
}

void snapshot_update_phase_set(struct snapshot_store *store, enum snapshot_store_phase to)
{
    static const struct machine_state states[] = {
        [SNAPSHOT_STORE_IDLE] = {"idle", TO(SNAPSHOT_UPDATING) | TO(SNAPSHOT_SEALED)},
        [SNAPSHOT_UPDATING] = {"updating", TO(SNAPSHOT_SEALED) | TO(SNAPSHOT_STORE_IDLE)},
        [SNAPSHOT_SEALED] = {"sealed", TO(SNAPSHOT_WRITTEN) | TO(SNAPSHOT_STORE_IDLE)},
        [SNAPSHOT_WRITTEN] = {"written", TO(SNAPSHOT_VERIFYING) | TO(SNAPSHOT_STORE_IDLE)},
        [SNAPSHOT_VERIFYING] = {"verifying", TO(SNAPSHOT_WRITTEN)},
    };
    static const struct machine machine = MACHINE("snapshot update", states);

    machine_check(&machine, store->update.phase, to);
    ASSERT(!snapshot_is_damaged(store));
    store->update.phase = to;
}

void snapshot_sink_phase_set(struct snapshot_sink *sink, enum snapshot_sink_phase to)
{
    static const struct machine_state states[] = {
        [SNAPSHOT_SINK_RECEIVING] = {"receiving", TO(SNAPSHOT_SINK_COMPLETE)},
        [SNAPSHOT_SINK_COMPLETE] = {"complete",
                                    TO(SNAPSHOT_SINK_RECEIVING) | TO(SNAPSHOT_SINK_SETTLED)},
        [SNAPSHOT_SINK_SETTLED] = {"settled", 0},
    };
    static const struct machine machine = MACHINE("snapshot sink", states);

    machine_check(&machine, sink->phase, to);
    ASSERT(to == SNAPSHOT_SINK_RECEIVING || sink->head.metadata.state.data == sink->state);
    sink->phase = to;
}
