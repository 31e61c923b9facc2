/* db_page_table_int.h — the checksum and the place of each version of each page of a replicated file
 * (vfs/db_page_table.c). Included by db_files_int.h.
 *
 * The caller holds the mutex of the files. Only lane APPLY adds and removes frames, so it may read those
 * without the mutex. A function that meets a damaged record sets is_damaged, and no later lookup succeeds. */
#ifndef RQ_DB_PAGE_TABLE_INT_H
#define RQ_DB_PAGE_TABLE_INT_H

#include <rq/util/err.h>
#include <stdint.h>

/* Where the bytes of a version are. */
enum db_version_place : uint32_t {
    DB_NOWHERE, /* the file has no such page, or no view needs the version */
    DB_IN_MAIN_FILE,
    DB_IN_POOL,
    DB_IN_SPILL_FILE, /* plus the number of its slot */
};

/* Why the table has a version. */
enum db_role : uint8_t {
    DB_CURRENT,  /* the published state or a later one may have it */
    DB_KEPT,     /* only older pins see it, but it costs nothing extra, or a snapshot needs it */
    DB_RETAINED, /* only older pins see it, and it counts against their limit */
    DB_DROPPED,  /* db_page_table_prune removes it */
};

struct db_version {
    uint64_t position, until; /* the states with position <= db_position.frames < until have it */
    uint32_t number, crc;
    uint32_t place; /* enum db_version_place */
    uint32_t older; /* its element of db_page_table.older; 0: it is the newest version */
    enum db_role role;
};

struct db_page_table {
    struct db_page_record {
        uint32_t crc, place;
        uint32_t older; /* the element with the version before; 0: none */
        uint32_t position_low;
        uint16_t position_high;
        uint16_t check; /* of all other fields, also those of db_older_record */
    } *pages;           /* by number: the newest version */
    struct db_older_record {
        struct db_page_record record; /* of a free element: `older` is the next free one */
        uint32_t number;              /* 0: the element is free */
        uint64_t until : 56, role : 8;
    } *older; /* from element 1 on */
    struct db_frame {
        uint32_t number;
        uint32_t replaced; /* the element of `older` with the version before; 0: none */
    } *frames; /* from element 1 on: the newest versions, in the order in which they were written */
    uint32_t page_cap, older_cap, frame_cap;
    uint32_t older_end, older_count, first_free;
    uint32_t frame_count; /* including those of an open transaction of the writer */
    uint64_t dropped;     /* the frames that were appended before the first one */
    /* Counts of versions. */
    uint32_t in_pool, in_spill_file;
    uint32_t retained, retained_in_pool;
    bool is_damaged;
};

void db_page_table_fini(struct db_page_table *t);
/* Records a page of the first state, at position 0. Returns 0 or ERR_NOMEM. */
int db_page_table_set(struct db_page_table *t, uint32_t number, uint32_t crc,
                      uint32_t place) MUST_USE;

/* Finds the version of a page in the state with so many db_position.frames; if there is none, its place
 * is DB_NOWHERE. Returns false if the table is damaged. */
bool db_page_table_find(struct db_page_table *t, uint64_t view, uint32_t number,
                        struct db_version *out);
/* Returns false if that element has no version, or if the table is damaged. */
bool db_page_table_older(struct db_page_table *t, uint32_t element, struct db_version *out);
/* Replaces a version that was just found by the one before it. Returns false if there is none. */
bool db_page_table_before(struct db_page_table *t, struct db_version *v);
/* Stores crc, place and role of a version that was just found. */
void db_page_table_update(struct db_page_table *t, const struct db_version *v);

/* Adds a frame, whose version replaces the newest one of its page. Returns 0, ERR_NOMEM or
 * ERR_CORRUPT. */
int db_page_table_push(struct db_page_table *t, uint32_t number, uint32_t crc,
                       uint32_t place) MUST_USE;
/* Removes the last frame. Returns false instead of its version if the table is damaged. */
bool db_page_table_pop(struct db_page_table *t, struct db_version *out);
/* Forgets the first `count` frames, but not their versions. */
void db_page_table_drop_frames(struct db_page_table *t, uint32_t count);

/* From the state `position` on, the file lacks this page, until a later frame has it. *element: the
 * version that ends there; 0: none. Returns 0 or ERR_NOMEM. */
int db_page_table_cut(struct db_page_table *t, uint32_t number, uint64_t position,
                      uint32_t *element) MUST_USE;
/* If that element is DB_DROPPED, removes it, together with all such versions of its page. */
void db_page_table_prune(struct db_page_table *t, uint32_t element);

#endif
