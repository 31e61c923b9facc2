/* progress.h — prints the progress of a long task in one line of the terminal. Nothing is printed
 * if standard error is not a terminal, or if the task takes less than a second. */
#ifndef RQ_SHELL_PROGRESS_H
#define RQ_SHELL_PROGRESS_H

#include <stdint.h>

struct progress {
    const char *label;          /* borrowed */
    uint64_t total;             /* bytes; 0: unknown */
    uint64_t rows;              /* printed instead of bytes if it is not 0 */
    const char *unit;           /* of that number; initially "rows" */
    int64_t begun_ms, shown_ms; /* private */
    bool visible;               /* private */
};

void progress_begin(struct progress *p, const char *label, uint64_t total);
/* done: number of bytes. */
void progress_at(struct progress *p, uint64_t done);
/* Erases the line. */
void progress_end(struct progress *p);

/* Returns a monotonic clock in milliseconds. */
int64_t progress_clock_ms(void);

#endif
