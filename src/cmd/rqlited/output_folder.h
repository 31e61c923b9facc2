/* output_folder.h — the folder into which a tool saves databases: NAME.sqlite for each, and last
 * databases.json. The shell's `.restore --all` loads it. For run() of a tool; all arguments are
 * borrowed, and an error comes with `why`. */
#ifndef RQ_OUTPUT_FOLDER_H
#define RQ_OUTPUT_FOLDER_H

#include <rq/env.h>
#include <rq/json.h>
#include <rq/wire/catalog.h>

/* Creates the folder, or accepts one without files. */
int output_folder_create(struct env *e, const char *folder, struct err_text *why) MUST_USE;
/* Moves the file `part` into the folder. It gets its name only when it is durable. */
int output_folder_add(struct env *e, const char *part, const char *folder, const char *name,
                      struct err_text *why) MUST_USE;
/* Adds databases.json with this text and a line feed. */
int output_folder_finish(struct env *e, const char *folder, struct buf *text,
                         struct err_text *why) MUST_USE;
/* Writes the members "path" and "limits" as in GET /databases. */
void output_folder_record_write(const struct wire_database *d, struct json_writer *w);

#endif
