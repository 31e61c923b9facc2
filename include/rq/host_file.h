/* host_file.h — reads a small file of the host, such as a certificate or a configuration. It does
 * not go through env. Blocks; any thread. */
#ifndef RQ_HOST_FILE_H
#define RQ_HOST_FILE_H

#include <rq/util/buf.h>

enum { HOST_FILE_PEM_MAX = 1024 * 1024 }; /* bytes of a certificate or key file */

/* Append the complete file to out; the maximum size of out is the limit. Returns 0; ERR_NOT_FOUND,
 * ERR_IO, ERR_TOO_BIG, ERR_NOMEM with a text such as "open PATH: no such file or directory". After
 * an error, out may contain a part of the file. */
int host_file_read(const char *path, struct buf *out, struct err_text *why) MUST_USE;

#endif
