/* salvage.h — applies the log to a snapshot that may have damaged pages, so that all other pages are
 * saved in their newest version (internals/storage.md, "Reading a stopped node"). A node never uses
 * it. Thread: that of db_apply. */
#ifndef RQ_DB_SALVAGE_H
#define RQ_DB_SALVAGE_H

#include <rq/db.h>

struct db_salvage {
    /* Set by the open, and when a load replaces the main file: the pages of the set lack the checksum
     * of the log. db_apply accepts wrong checksums only in such a set. */
    bool is_damaged[DB_SET_LOAD];
    /* An entry has built this page of DB_SET_MAIN from a damaged one. */
    void (*page_is_wrong)(struct db_salvage *s, uint32_t number);
};

/* As db_open. salvage: borrowed until db_close. No SQL may be executed. */
int db_open_to_salvage(struct env *e, const struct db_config *config,
                       const struct db_source *source, struct db_salvage *salvage, struct db **out,
                       struct err_text *why) MUST_USE;

#endif
