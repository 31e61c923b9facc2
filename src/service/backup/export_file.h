/* export_file.h — decrypts and decompresses an export that was downloaded to a->download_path. run() */
#ifndef RQ_EXPORT_FILE_H
#define RQ_EXPORT_FILE_H

#include <rq/archive.h>

struct export_content {
    bool is_packed; /* it was encrypted or compressed, so it had a checksum of its own */
    uint32_t crc;   /* CRC-32C of the content; only if is_packed */
};
/* Read the whole content, unless the download is that content already.
 *   path     the new file that gets the content if is_packed; may be NULL
 *   returns  0
 *            ERR_DENIED                the identities cannot decrypt it
 *            ERR_INVALID, ERR_CORRUPT  it is damaged, or plain although there are identities
 *            ERR_CANCELED, ERR_NOMEM, or an error of a file; these without `why` */
int export_file_unpack(const struct archive_access *a, const char *path, struct export_content *out,
                       struct err_text *why) MUST_USE;

#endif
