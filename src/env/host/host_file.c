/* host_file.c — reads a small file into memory. Called at program start. */
#include <rq/host_file.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

static int explain(struct err_text *why, const char *verb, const char *path, int number)
{
    char error_text[128];
    if (strerror_r(number, error_text, sizeof(error_text)) != 0)
        (void)snprintf(error_text, sizeof(error_text), "error %d", number);
    if (error_text[0] >= 'A' && error_text[0] <= 'Z')
        error_text[0] = (char)(error_text[0] - 'A' + 'a');
    return err_set(why, number == ENOENT ? ERR_NOT_FOUND : ERR_IO, "%s %s: %s", verb, path,
                   error_text);
}

int host_file_read(const char *path, struct buf *out, struct err_text *why)
{
    char bytes[4096];
    size_t got;
    int rc = 0;
    FILE *f = fopen(path, "rb");
    if (!f)
        return explain(why, "open", path, errno);
    errno = 0;
    while ((got = fread(bytes, 1, sizeof(bytes), f)) > 0 && !out->failed)
        (void)buf_append(out, bytes, got);
    if (ferror(f))
        rc = explain(why, "read", path, errno);
    else if (out->failed)
        rc = err_set(why, out->failed, "read %s: %s", path, err_text_of(out->failed));
    fclose(f);
    return rc;
}
