/* archive_file.c — writes and reads the records of an archived object (internals/backups.md, "Objects").
 *
 *
 *   | crc u32 | length u32 | version u8 | kind u8 | packed u8 | bytes |
 *
 * The CRC32C covers the rest of the record and continues that of the record before it. */
#include "archive_int.h"

#include <rq/util/crc.h>

enum { HEAD_BYTES = 11, VERSION = 1 };

static void advance(struct archive_file *f, const uint8_t *head, struct slice bytes)
{
    f->crc = crc32c(crc32c(f->crc, head + 4, HEAD_BYTES - 4), bytes.data, bytes.len);
}

static int append(struct archive_file *f, struct slice bytes)
{
    int rc = bytes.len > 0 ? env_file_write(f->file, bytes.data, bytes.len, f->offset) : 0;
    f->offset += bytes.len;
    if (bytes.len > 0)
        f->written_crc = crc32c(f->written_crc, bytes.data, bytes.len);
    return rc;
}

int archive_file_create(struct archive_file *f, struct env *e, const char *path,
                        const struct age_keys *recipients)
{
    struct buf header;
    buf_init(&header, NODE_EXPORT_PART_MAX);
    int rc = 0;
    if (recipients->count > 0)
        rc = age_writer_open(age_random_of(e), recipients, &header, &f->writer);
    if (rc == 0)
        rc = env_file_open(e, path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &f->file);
    if (rc == 0)
        rc = append(f, buf_slice(&header));
    buf_fini(&header);
    return rc;
}

static int write_all(struct archive_file *f, struct slice bytes, bool last)
{
    struct buf encrypted;
    if (!f->writer)
        return append(f, bytes);
    buf_init(&encrypted, 2 * (size_t)NODE_EXPORT_PART_MAX);
    int rc = age_write(f->writer, bytes, last, &encrypted);
    if (rc == 0)
        rc = append(f, buf_slice(&encrypted));
    buf_fini(&encrypted);
    return rc;
}

int archive_file_put(struct archive_file *f, enum archive_record kind, struct slice bytes)
{
    uint8_t head[HEAD_BYTES] = {[8] = VERSION, [9] = (uint8_t)kind};
    struct buf packed;
    ASSERT(bytes.len > 0);
    buf_init(&packed, NODE_EXPORT_PART_MAX);
    head[10] = kind == ARCHIVE_RECORD_PART && snapshot_pack(bytes, &packed) == 0;
    if (head[10])
        bytes = buf_slice(&packed);
    put_u32(head + 4, (uint32_t)bytes.len);
    advance(f, head, bytes);
    put_u32(head, f->crc);
    int rc = write_all(f, slice_of(head, sizeof(head)), false);
    if (rc == 0)
        rc = write_all(f, bytes, kind == ARCHIVE_RECORD_END);
    buf_fini(&packed);
    return rc;
}

/* Anyone who can write to the store can create a plain object. */
int archive_file_check(const struct archive_object *o, const struct age_keys *identities,
                       bool allow_plaintext, struct err_text *why)
{
    if (o->encrypted && identities->count == 0)
        return err_set(why, ERR_DENIED, "it is encrypted: set age_identity_file");
    if (!o->encrypted && identities->count > 0 && !allow_plaintext)
        return err_set(why, ERR_DENIED,
                       "it is not encrypted: if encryption was off at that time, set "
                       "\"archive_allow_plaintext\": true");
    return 0;
}

int archive_file_rewind(struct archive_file *f, const struct archive_object *o,
                        const struct age_keys *identities, struct err_text *why)
{
    const struct age_source source = {.file = f->file};
    age_reader_close(f->reader);
    *f = (struct archive_file){.file = source.file};
    return o->encrypted ? age_reader_open(source, identities, &f->reader, why) : 0;
}

static int read_all(struct archive_file *f, void *dst, size_t len, struct err_text *why)
{
    size_t got = 0;
    int rc;
    if (f->reader)
        rc = age_read(f->reader, dst, len, f->offset, &got, why);
    else
        rc = env_file_read(f->file, dst, len, f->offset, &got);
    f->offset += got;
    return rc == 0 && got < len ? ERR_CORRUPT : rc;
}

static int decode(struct archive_file *f, const uint8_t *head, struct slice bytes, struct buf *out)
{
    advance(f, head, bytes);
    if (f->crc != get_u32(head))
        return ERR_CORRUPT;
    if (head[8] != VERSION)
        return ERR_VERSION;
    buf_truncate(out, 0);
    return head[10] ? snapshot_unpack(bytes, out) : buf_append_slice(out, bytes);
}

int archive_file_get(struct archive_file *f, enum archive_record *kind, struct buf *out,
                     struct err_text *why)
{
    uint8_t head[HEAD_BYTES];
    int rc = read_all(f, head, sizeof(head), why);
    if (rc != 0)
        return rc;
    size_t len = get_u32(head + 4);
    if (len == 0 || len > NODE_EXPORT_PART_MAX)
        return ERR_CORRUPT;
    uint8_t *bytes = mem_alloc(len);
    rc = bytes ? read_all(f, bytes, len, why) : ERR_NOMEM;
    if (rc == 0)
        rc = decode(f, head, slice_of(bytes, len), out);
    *kind = (enum archive_record)head[9];
    mem_free(bytes);
    return rc;
}

bool archive_file_is_at_end(struct archive_file *f)
{
    struct err_text unused;
    uint8_t byte;

    return read_all(f, &byte, 1, &unused) != 0;
}

void archive_file_close(struct archive_file *f)
{
    age_writer_close(f->writer);
    age_reader_close(f->reader);
    env_file_close(f->file);
    *f = (struct archive_file){.file = NULL};
}
