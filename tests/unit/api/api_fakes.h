/* api_fakes — fakes for the tests of the api module: streams, a clock and a node. The test supplies
 * and reads the bytes, advances the clock and triggers each reply. */
#ifndef TESTS_API_FAKE_H
#define TESTS_API_FAKE_H

#include "api_int.h"

#include <rq/env_impl.h>
#include <rq/node/statements.h>
#include <stdio.h>

enum { FAKE_TIMERS_MAX = 64, FAKE_ADDRESS = 0xab };

struct fake_stream {
    struct env_stream stream; /* first */
    struct buf written;
    size_t pending;
    uint32_t writes;
    bool reading, finished, closed, close_notified;
    bool stuck; /* the client reads nothing: pending grows */
};

struct fake {
    struct env env; /* first */
    uint64_t now_ns;
    struct env_timer *timers[FAKE_TIMERS_MAX];
    uint32_t timer_count;
    struct env_turn *turns;
    struct env_listener listener;
    bool listening;
    struct auth_queue *auth_queue; /* given to fake_api's api */
    struct env_job *job;           /* submitted, not yet run */
    void (*accepted)(void *ctx, struct env_stream *s);
    void *accepted_ctx;
    /* the node */
    int submit_rc;
    uint32_t submitted, forgotten, pulled, canceled;
    bool in_log;              /* node_cancel has no effect */
    struct node_request last; /* its payload is valid until the next one */
    /* Steps ROLLBACK without a ticket, which are not counted above, and released snapshots. */
    uint32_t rollbacks, releases;
    struct node_request last_rollback;
    bool part_out;
    node_reply_fn *reply;
    void *reply_ctx;
    struct node_status status;
    struct node_counters counters;
    uint32_t metas;                /* metadata requests */
    struct api_queue_config queue; /* of the next fake_api */
    /* a database file */
    int upload_rc; /* of node_load_begin */
    bool uploading, upload_last, upload_canceled;
    struct node_load_args upload;
    struct buf uploaded; /* the uploaded bytes; a test that reads them calls buf_init */
    uint32_t upload_gives;
    int order_rc; /* of node_remove and node_stepdown */
    char order_user[32];
};

extern struct fake fake;

void fake_reset(void);
struct api *fake_api(void);
void fake_connect(struct fake_stream *s); /* through the listener */
void fake_send(struct fake_stream *s, const char *bytes);
void fake_hang_up(struct fake_stream *s, int rc);
void fake_pass(uint64_t ms); /* time */
void fake_turn(void);        /* hooks, and closed() of streams */
void fake_job(void);         /* the job that was submitted: run() and done() */
void fake_reply(int rc, const char *body_or_text);
void fake_part(const char *body);                /* more will come when it is pulled */
const char *fake_written(struct fake_stream *s); /* all output since the last call */
void fake_stream_end(struct fake_stream *s);

#endif
