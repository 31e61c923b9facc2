/* console — finds a file of the web console by its name, and decompresses it. */
#include "console_int.h"

#include <rq/util/err.h>
#include <rq/util/gzip.h>

const struct console_file *console_find(struct slice name)
{
    for (size_t i = 0; i < console_file_count; i++)
        if (slice_equal_str(name, console_files[i].name))
            return &console_files[i];
    return NULL;
}

int console_decompress(const struct console_file *file, struct buf *out)
{
    struct gunzip *g = gunzip_new();
    struct slice rest = file->gzip;
    int rc = g ? 0 : ERR_NOMEM;

    buf_init(out, file->plain_bytes);
    while (rc == 0 && buf_len(out) < file->plain_bytes)
        rc = gunzip_step(g, &rest, file->plain_bytes - buf_len(out), out);
    gunzip_free(g);
    return rc;
}
