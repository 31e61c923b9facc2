/* fuzz_unpack.c — any bytes as zip, as tar.gz and as tar: no name leaves the directory, and the
 * content stays within the limit. */
#include "fuzz_int.h"

#include <rq/unpack.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/gzip.h>

enum { BYTES_MAX = 100 * 1000 };

static int on_file(void *ctx, const char *name, struct slice content, struct err_text *why)
{
    size_t *bytes = ctx;

    (void)why;
    ASSERT(name[0] != '\0');
    ASSERT(strlen(name) <= UNPACK_NAME_MAX);
    ASSERT(!strchr(name, '/'));
    ASSERT(strcmp(name, ".") != 0);
    ASSERT(strcmp(name, "..") != 0);
    (void)crc32c(0, content.data, content.len); /* reads each byte */
    *bytes += content.len;
    ASSERT(*bytes <= BYTES_MAX);
    return 0;
}

static void check(int (*unpack)(struct slice, const struct unpack *, struct err_text *),
                  struct slice archive)
{
    size_t bytes = 0;
    const struct unpack u = {.bytes_max = BYTES_MAX, .file = on_file, .ctx = &bytes};
    struct err_text why = {""};

    int rc = unpack(archive, &u, &why);
    ASSERT((rc != 0) == (why.text[0] != '\0'));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gzip *g = gzip_new();
    struct buf packed;

    check(unpack_zip, slice_of(data, size));
    check(unpack_tar_gz, slice_of(data, size));
    buf_init(&packed, 4 * BYTES_MAX);
    if (g && gzip_add(g, slice_of(data, size), true, &packed) == 0)
        check(unpack_tar_gz, buf_slice(&packed));
    buf_fini(&packed);
    gzip_free(g);
    return 0;
}
