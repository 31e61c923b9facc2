/* local.h — reads the published pages of a database on a thread that the node does not control
 * (docs/internals/library.md). The database never waits for more than one read: when it is closed or
 * replaced, it detaches its readers. Any thread. */
#ifndef RQ_DB_LOCAL_H
#define RQ_DB_LOCAL_H

#include <rq/wire/pages.h>

struct db;
struct db_local;

struct db_local *db_local_create(void);    /* detached; NULL: memory is short */
void db_local_destroy(struct db_local *r); /* may be NULL */
/* d allows reads during this call. Returns false if r was attached to it already, and keeps its
 * snapshot. */
bool db_local_attach(struct db_local *r, struct db *d);
void db_local_detach(struct db_local *r); /* waits for a read that is running */
bool db_local_any_attached(struct db *d); /* d allows reads during this call */
bool db_local_any_pinned(struct db *d);   /* the same, for readers that have a snapshot */
bool db_local_any_has_read(struct db *d); /* the same, for a page read since the last call */

enum db_local_state { DB_LOCAL_DETACHED, DB_LOCAL_CHANGED, DB_LOCAL_UNCHANGED };
/* Tells if the published pages are those of *version, and makes them the snapshot. That sets *version,
 * except its cluster. if_unchanged: otherwise the snapshot and *version stay as they are. */
enum db_local_state db_local_pin(struct db_local *r, struct wire_version *version,
                                 bool if_unchanged);
void db_local_unpin(struct db_local *r);
/* Returns true if the setting real_digits was 15 at the last db_local_pin; on the thread of that call. */
bool db_local_short_digits(const struct db_local *r);
/* page: WIRE_PAGE_BYTES. Returns 0; ERR_EOF: the snapshot has no such page; ERR_ABORTED: there is no
 * snapshot any more; ERR_CORRUPT or a system error, of which the node does not learn. */
int db_local_read(struct db_local *r, uint32_t number, uint8_t *page) MUST_USE;

#endif
