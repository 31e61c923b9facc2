/* load_int.h — loads a database file or a dump that a client sends. This is what the rest of the
 * node uses; node_load_int.h has the state of one load. LOOP. */
#ifndef RQ_LOAD_INT_H
#define RQ_LOAD_INT_H

#include "slot_int.h"
#include <rq/env_proc.h>
#include <rq/limits.h>

enum { NODE_LOADS = 1 + LIMIT_LOADS };

void node_load_stop(struct node *n);
bool node_load_is_running(const struct node *n); /* any load, until its files are removed */
/* Returns true if a load keeps d open for work that ends by itself, unlike the SQL of a dump. */
bool node_load_needs_place(const struct database *d);
void node_load_end_turn(const struct database *d); /* ends a load that executes a dump for d */
/* Fails loads whose database is gone, renews those that create one, and continues those that wait for
 * one to be open. The leader also drops abandoned incomplete databases. Call it after a change of the
 * catalog or of the open databases, and at intervals. */
void node_load_check_catalog(struct node *n);
/* Removes files of a crashed process. LOG. */
void node_load_remove_leftovers(struct node *n);

/* ---- load_sender.c --------------------------------------------------------------------------- */

/* Proposes the entries of a load or a migration, in the procedure of its owner. That sets the first
 * group of fields, and calls load_sender_init. */
struct load_sender {
    struct env_proc *proc;
    struct database *database;
    struct node_request (*request)(const void *ctx); /* for the next entry, without a payload */
    /* Encodes the next entries into the first of these empty buffers; at the end into none. It may
     * wait. */
    int (*read)(void *ctx, struct buf chunks[LIMIT_LOAD_WINDOW]);
    /* Gets each reply. refusal: why the entry had no effect although a->rc is 0; else NULL. An error
     * that it returns ends the sending. */
    int (*judge)(void *ctx, const struct node_answer *a, const char *refusal);
    /* May be NULL. No chunk is proposed while it returns true; the owner then wakes the procedure. */
    bool (*is_paused)(const void *ctx);
    void *ctx;

    /* The owner may read these. */
    uint32_t pending;     /* proposals without a reply; the last reply wakes the procedure */
    uint64_t chunk_count; /* proposed so far */

    int rc; /* the first error of judge() */
    struct buf chunks[LIMIT_LOAD_WINDOW];
};

void load_sender_init(struct load_sender *s);
void load_sender_fini(struct load_sender *s); /* nothing is pending */

/* Proposes all chunks, `first_window` of them at first, and returns 0 when they are committed. After
 * an error, some may be pending; there must be none at the next call. */
int load_sender_send(struct load_sender *s, uint32_t first_window) MUST_USE;
/* Proposes another entry, and returns as node_submit. */
int load_sender_propose(struct load_sender *s, enum wire_cmd_kind kind,
                        const struct wire_load *load) MUST_USE;
/* Waits until nothing is pending. Returns 0, the error of judge(), or at once ERR_CANCELED. */
int load_sender_await(struct load_sender *s) MUST_USE;

#endif
