/* migration_list.h — the migrations of a file or a folder, in the order in which they run. */
#ifndef RQ_SHELL_MIGRATION_LIST_H
#define RQ_SHELL_MIGRATION_LIST_H

#include "migration.h"

struct migration_list {
    struct migration **at; /* owned, like each migration */
    size_t count;
};

/* Reads a file, or the migrations of a folder without those that undo another. A migration whose
 * place in the order is unclear, or that the folder's tool would not run, gets a refusal. online: NULL
 * for ordinary writes. Returns false after printing a message. Call migration_list_fini in both cases. */
bool migration_list_read(struct session *s, const char *path, const struct online_options *online,
                         struct migration_list *list);
void migration_list_fini(struct migration_list *list);

#endif
