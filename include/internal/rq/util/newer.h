/* newer.h — the text with which every program refuses the data of a newer release. */
#ifndef RQ_UTIL_NEWER_H
#define RQ_UTIL_NEWER_H

/* It follows the name of the data. */
#define NEWER_TEXT "was written by a newer release: use that release or a later one"

#endif
