/* api_stream.h — what a client keeps between its requests: a libSQL stream, or the transaction of
 * an ID of /db/transaction. Private to src/api. LOOP. */
#ifndef RQ_API_STREAM_H
#define RQ_API_STREAM_H

#include "api_transaction.h"

enum { API_BATON_MAX = 46 + 1 };

struct api_stored {
    int32_t id;
    size_t len;
    uint8_t *sql; /* owned by this struct */
};
struct api_stream {
    struct list link; /* in the list of idle streams */
    struct api_streams *all;
    uint32_t slot;
    char baton[API_BATON_MAX];
    uint64_t owner;                       /* hash of the credentials that opened it */
    uint64_t idle_ns;                     /* time when it became idle; 0: a request uses it */
    char database[WIRE_DATABASE_MAX + 1]; /* "": `default` */
    uint64_t database_id;
    struct api_stored *texts;
    uint32_t text_count;
    size_t text_bytes;
    struct wire_session session;
    struct api_transaction *transaction; /* owned; NULL: none. It may have failed. */
    /* If a SAVEPOINT has begun the transaction: the names of its savepoints, each a uint64_t as in
     * struct sql_control. */
    struct buf savepoints;
    bool
        begin_may_replace; /* the BEGIN or COMMIT of the transaction has failed, and has ended it */
    bool fixed;            /* its baton stays the same: api_db_transaction.c */
};

/* Creates a stream, which is in use. To make room, it may close an idle stream without a
 * transaction. Returns 0 and *out; ERR_FULL: too many streams are in use; ERR_NOMEM. */
int api_stream_open(const struct api_request *r, bool fixed, struct api_stream **out) MUST_USE;
/* Returns false if the node or its database has reached its limit, or its share, of open transactions. */
bool api_streams_allow_transaction(const struct api_streams *all, uint64_t database_id);
bool api_stream_may_begin(const struct api_stream *s); /* the same, for the database of s */
/* Returns true if the transactions of a database may not keep `more` bytes of records. */
bool api_streams_records_exceed_share(const struct api *a, uint64_t database_id, size_t more);
/* The node remembers for LIMIT_TURNS_MS in which databases its transactions have had conflicts. */
void api_streams_conflict_note(struct api *a, uint64_t database_id);
bool api_streams_had_conflict(const struct api *a, uint64_t database_id);
/* Makes the stream idle. It gets a new baton unless it is fixed. */
void api_stream_keep(struct api_stream *s);
/* Returns true if api_stream_take refuses a fixed stream only because another request uses it. */
bool api_stream_is_busy(const struct api_request *r, struct slice baton);
/* Returns the idle stream with this baton, which is in use from now on; NULL: there is none, other
 * credentials than those of r opened it, or its field `fixed` or its database differs. Sets
 * r->database_id. */
struct api_stream *api_stream_take(struct api_request *r, struct slice baton, bool fixed);
/* Returns true if the client of r has a stream with this baton under another name of a database. */
bool api_stream_is_elsewhere(const struct api_request *r, struct slice baton);
#define API_STREAM_ELSEWHERE_TEXT                                                                  \
    "this transaction or stream began in a database with another name, and cannot continue in "    \
    "this one"
/* Returns the stream with this baton in the database of r, of any owner, idle or in use; NULL: none. */
struct api_stream *api_stream_find(const struct api_request *r, struct slice baton);
/* Frees the stream, and rolls its transaction back unless COMMIT was sent: a pending COMMIT may
 * still be applied. A pending request must have been abandoned. */
void api_stream_close(struct api_stream *s);

enum api_baton_origin {
    API_BATON_INVALID,
    API_BATON_OTHER_NODE,
    API_BATON_EARLIER_START, /* of this node */
    API_BATON_THIS_START,
};
/* Returns who has created a baton. *address: for api_relay, if it was another node. */
enum api_baton_origin api_baton_origin(const struct api *a, struct slice baton, uint32_t *address);
/* Returns the number of the transaction of a fixed stream. It is equal on all nodes, and depends on
 * the credentials of r, because /status shows batons. */
uint64_t api_baton_transaction(const struct api_request *r, struct slice baton);
/* Returns an entry that was committed before that transaction began. */
uint64_t api_baton_begin_index(struct slice baton);
/* Returns false if that transaction began in another database. It compares 24 bits of the id. */
bool api_baton_has_database(struct slice baton, uint64_t database_id);

/* Stores an SQL text. sql: copied. Returns 0; ERR_EXISTS if the id is in use; ERR_FULL;
 * ERR_NOMEM. */
int api_stream_store_text(struct api_stream *s, int32_t id, struct slice sql) MUST_USE;
void api_stream_remove_text(struct api_stream *s, int32_t id); /* no effect if there is none */
/* Returns false if there is no such text. *sql: borrowed until the text is removed. */
bool api_stream_text(struct api_stream *s, int32_t id, struct slice *sql);

/* Ends the transaction as api_stream_close does, but the stream stays and is in autocommit mode
 * again. */
void api_stream_transaction_end(struct api_stream *s);

/* Savepoints are followed only if a SAVEPOINT has begun the transaction, because its RELEASE
 * commits. name: as in struct sql_control. */

/* Returns the number of savepoints up to the latest one with this name; 0: there is none. */
size_t api_stream_savepoint_depth(const struct api_stream *s, uint64_t name);
/* Call it before a SAVEPOINT is executed. Returns false if there is no room for its name. */
bool api_stream_savepoint_push(struct api_stream *s, uint64_t name);
/* Call it after each statement. Ends the transaction if its first SAVEPOINT has failed. */
void api_stream_savepoints_follow(struct api_stream *s, const struct sql_control *c,
                                  bool succeeded);

#endif
