/* db_capture_int.h — the events of the next entry (reference/changes.md, "Groups and events").
 * db_events.c encodes them, for the SQL of clients (db_capture.c) and for the pages of programs
 * (db_page_rows.c). */
#ifndef RQ_DB_CAPTURE_INT_H
#define RQ_DB_CAPTURE_INT_H

#include "db_schema_int.h"

struct db_events {
    const struct db_capture_sink *sink;
    struct buf text; /* JSON objects, each followed by a comma */
    struct buf gaps; /* see db_events_gap */
    size_t full_len; /* of `text` when it reached its limit; 0: it has room */
    bool no_memory;  /* an allocation has failed, so events may be missing */
};

/* A row before or after its change. */
struct db_row {
    const struct db_table *table; /* NULL: the row does not exist then */
    int64_t rowid;
    sqlite3_stmt
        *query;    /* of table->rows_sql, at that row; NULL: the row of the pre-update hook … */
    sqlite3 *conn; /* … of this connection */
    bool is_old;
};
static inline struct db_row db_row_of_query(const struct db_table *t, sqlite3_stmt *query)
{
    return (struct db_row){
        .table = t, .rowid = sqlite3_column_int64(query, (int)t->column_count), .query = query};
}
/* Returns the value of table->columns[i]; NULL if SQLite is out of memory. */
sqlite3_value *db_row_value(const struct db_row *r, uint32_t i);

#define DB_GAP_UNREADABLE "the leader cannot read the table"

void db_events_init(struct db_events *e, const struct db_capture_sink *sink);
void db_events_fini(struct db_events *e);
void db_events_truncate(struct db_events *e, size_t len); /* 0 also frees memory */
/* Returns true if consumers get events about this object. If that is unknown, they get a GAP. */
bool db_events_include(struct db_events *e, const struct db_schema *s, struct db_object *o);
/* Returns false once the events have reached their limit. Then the table gets a GAP. */
bool db_events_have_room(struct db_events *e, const char *table);
/* Adds an INSERT, UPDATE or DELETE. Returns as db_events_have_room. */
bool db_events_row(struct db_events *e, const struct db_row *before, const struct db_row *after);
void db_events_vacuum(struct db_events *e);
/* Says that changes of the table are missing, unless an event says so already. table: NULL for all. */
void db_events_gap(struct db_events *e, const char *table, const char *reason);
/* Adds the SCHEMA events for one part of a change, and the rows of each new table. */
void db_events_schema(struct db_events *e, struct db_schema *before, struct db_schema *after,
                      enum db_changes part);

/* db_capture.c */
struct db_events *db_capture_buffer(struct db_capture *c);
void db_capture_roll_back(struct db_capture *c); /* for SQLite's rollback hook */
/* Returns ERR_NOSPC if the current writes and their events do not fit on the disk; ERR_NOMEM if no
 * memory can be reserved for copies of the events; else 0. end: of the WAL. */
int db_capture_room_check(struct db *d, uint64_t end) MUST_USE;

#endif
