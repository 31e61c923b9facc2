/* backup_note.h — notes: small JSON objects with fixed names in the folder .archive, which a leader leaves
 * for later verifications (internals/backups.md, "Objects"). They have no data of a database, are never
 * encrypted, and no restore needs them. Both functions overwrite and remove a->download_path. run() */
#ifndef RQ_BACKUP_NOTE_H
#define RQ_BACKUP_NOTE_H

#include <rq/archive.h>
#include <rq/json/fields.h>

enum { BACKUP_NOTE_BYTES_MAX = 128 * 1024 };

/* Replace the note by the text in `json`. Returns 0, json->failed, or an error of the store or of files. */
int backup_note_store(const struct archive_access *a, const char *name, const struct buf *json,
                      struct err_text *why) MUST_USE;
/* Pass the note (untrusted, borrowed) to take(), unless it is missing or damaged, which is no error.
 * Returns 0, the error of take(), or an error of the store or of files. */
typedef int backup_note_fn(void *ctx, const struct json_value *note);
int backup_note_load(const struct archive_access *a, const char *name, backup_note_fn *take,
                     void *ctx, struct err_text *why) MUST_USE;

#endif
