/* fs_import.h — one attempt to import a local file. Only fs_import.c and fs_load.c include it.
 * The functions return 0, or an ERR_* with `why`. */
#ifndef RQ_FS_IMPORT_H
#define RQ_FS_IMPORT_H

#include "fs_int.h"

struct fs_import {
    struct fs *fs;
    struct fs_node *node; /* the local file; its copy.mutex is held. NULL: none */
    int fd;               /* of that file */
    struct stat facts;
    enum mount_kind kind;           /* what its name makes it */
    char path[PATH_MAX];            /* of the main file */
    char saved_path[PATH_MAX + 32]; /* of the copy that fs_load_original_save has made, or empty */
    struct fs_import *next;         /* in imports.running */
    struct err_text why;
};

/* Loads the main file `file` with its WAL or journal, and changes none of them. */
int fs_load_files(struct fs_import *i, int file, uint64_t if_index) MUST_USE;
/* Checks that the WAL or journal with these attributes may change the main file `file`. */
int fs_load_owner_check(struct fs_import *i, int file, const struct stat *companion) MUST_USE;
/* Keeps a copy of the main file, and sets saved_path. */
int fs_load_original_save(struct fs_import *i, int original) MUST_USE;
/* Returns true if the path has a WAL or journal that SQLite would apply. */
bool fs_load_has_companion(const struct fs_import *i);

/* After the refusal of a main file: appends .refused to the names of its WAL and journal. */
void fs_load_set_aside(const struct fs_import *i);
bool fs_load_is_aside(const struct fs_import *i, enum mount_kind kind);
int fs_load_aside_check(struct fs_import *i, enum mount_kind kind) MUST_USE;

#endif
