/* older.h — the text with which every program refuses a data directory from before release 1.2. */
#ifndef RQ_UTIL_OLDER_H
#define RQ_UTIL_OLDER_H

/* It follows the name of the directory. */
#define OLDER_TEXT                                                                                 \
    "was written by rqlited 1.1 or earlier; nothing was changed. Run the node with release 1.2 "   \
    "first, which converts the directories of 1.1"

#endif
