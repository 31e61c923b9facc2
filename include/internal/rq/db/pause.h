/* pause.h — holds a long write between two instructions of SQLite, so that a snapshot can begin or end.
 * LOOP thread, while a job with db_write is submitted or has just ended. */
#ifndef RQ_DB_PAUSE_H
#define RQ_DB_PAUSE_H

struct db;

/* Asks the write to pause, and returns true once it has. Until db_write_resume, one job of another
 * lane may then call db_snapshot_begin, db_snapshot_end, db_capture_flush and db_state.
 * The write may also end without a pause. */
bool db_write_pause(struct db *d);
/* Ends the pause, or withdraws the request for it. */
void db_write_resume(struct db *d);

#endif
