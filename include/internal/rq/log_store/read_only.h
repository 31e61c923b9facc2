/* read_only.h — opens the log of a stopped node without changing any file, also if it is damaged
 * (internals/storage.md, "Reading a stopped node"). Thread: run() of any lane, one call at a time. */
#ifndef RQ_LOG_STORE_READ_ONLY_H
#define RQ_LOG_STORE_READ_ONLY_H

#include <rq/log_store.h>

struct log_store_damage {
    struct err_text first; /* why log_store_open would refuse the log; "": it would not */
    bool end_is_lost;      /* entries after last_index may have been acknowledged */
};

/* Finds the same entries as log_store_open. After damage it continues with the next intact batch;
 * log_store_inspect returns ERR_CORRUPT for the entries in between. Only that function and
 * log_store_close may be used with *out.
 *   found    its flags tell what log_store_open would repair; hinted_index is 0 if batches are lost
 *   returns  0; ERR_NOT_FOUND: there is no log; ERR_VERSION, or the reason why the operating system
 *            refused a file, with `why` */
int log_store_open_read_only(struct env *e, const char *dir, struct log_store_recovered *found,
                             struct log_store_damage *damage, struct log_store **out,
                             struct err_text *why) MUST_USE;

#endif
