/* keys.h — the time by which the idempotency keys of a database expire. */
#ifndef RQ_DB_KEYS_H
#define RQ_DB_KEYS_H

#include <stdint.h>

struct db;

/* Give the range of the current time for the next db_write, in nanoseconds since 1970. The age of a
 * new key begins at latest_ns, and ages are measured up to earliest_ns, so that no key expires
 * early. earliest_ns 0: no key expires. Any thread, while db_write and db_write_entry do not run. */
void db_keys_time_set(struct db *d, int64_t earliest_ns, int64_t latest_ns);

#endif
