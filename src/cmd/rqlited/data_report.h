/* data_report.h — what `rqlited data` prints about a directory, as text or as JSON
 * (use/disaster.md, "Export the databases of a stopped node"). Thread: that of the tool. */
#ifndef RQ_DATA_REPORT_H
#define RQ_DATA_REPORT_H

#include "subcommand.h"

#include <rq/offline.h>

struct data_report {
    struct subcommand_call *call;
    struct offline *offline;
    uint32_t first, end; /* positions of the chosen databases */
    bool only_committed, lists_entries, has_files;
    struct buf findings[OFFLINE_PROBLEM + 1]; /* for each kind its texts, each with its NUL */
    uint64_t problem_count;                   /* also those that did not fit */
};

enum { DATA_FILE_NAME_BYTES = WIRE_DATABASE_MAX + sizeof(".unchecked.sqlite") };
/* Writes the name of the exported file, and returns out. Only a complete database gets NAME.sqlite. */
const char *data_report_file_name(const struct offline_database *d, char out[DATA_FILE_NAME_BYTES]);

void data_report_print(const struct data_report *r);
void data_report_write(const struct data_report *r,
                       struct json_writer *w); /* members of an object */

#endif
