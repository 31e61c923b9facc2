/* import_text.c — reads a file through gzip and iconv. */
#include "import_text.h"

#include <rq/util/clamp.h>
#include <rq/util/gzip.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

#include <errno.h>

enum { CHUNK_BYTES = 256 * 1024, START_BYTES = 16, UTF8_BYTES_MAX = 4 };

struct signature {
    const char *bytes;
    size_t len;
    const char *meaning;
};

/* UTF-32 comes first, because its mark begins like that of UTF-16. */
static const struct signature byte_order_marks[] = {
    {TEXT_FILE_MARK, 3, "UTF-8"}, {"\xff\xfe\0\0", 4, "UTF-32LE"}, {"\0\0\xfe\xff", 4, "UTF-32BE"},
    {"\xff\xfe", 2, "UTF-16LE"},  {"\xfe\xff", 2, "UTF-16BE"},     {NULL, 0, NULL},
};

#define DUMP "SQL text: load it with .restore or /db/load"
#define UNPACK "unpack it, or compress it with gzip"
static const struct signature other_files[] = {
    {"PK\3\4", 4, "a spreadsheet or a zip archive: save the sheet as CSV, or unpack the archive"},
    {"\xd0\xcf\x11\xe0", 4, "a spreadsheet: save the sheet as CSV"},
    {"SQLite format 3", 16, "a SQLite database: load it with .restore or /db/load"},
    {"PRAGMA foreign_k", 16, DUMP},
    {"PRAGMA defer_for", 16, DUMP},
    {"BEGIN TRANSACTIO", 16, DUMP},
    {"PAR1\x15", 5, "a Parquet file: convert it to CSV"},
    {"\x28\xb5\x2f\xfd", 4, "compressed with zstd: " UNPACK},
    {"\xfd\x37zXZ", 5, "compressed with xz: " UNPACK},
    {"BZh91AY", 7, "compressed with bzip2: " UNPACK},
    {NULL, 0, NULL},
};

static const struct signature *signature_find(const struct signature *table, struct slice start)
{
    for (const struct signature *s = table; s->bytes; s++)
        if (start.len >= s->len && memcmp(start.data, s->bytes, s->len) == 0)
            return s;
    return NULL;
}

void import_text_init(struct import_text *t, struct import_source source, struct slice encoding)
{
    *t = (struct import_text){.source = source, .encoding = encoding};
    buf_init(&t->window, SIZE_MAX / 4);
    buf_init(&t->compressed, SIZE_MAX / 4);
    buf_init(&t->encoded, SIZE_MAX / 4);
}

void import_text_fini(struct import_text *t)
{
    if (t->converts)
        (void)iconv_close(t->converter);
    gunzip_free(t->gunzip);
    buf_fini(&t->window);
    buf_fini(&t->compressed);
    buf_fini(&t->encoded);
}

static size_t chunk_bytes(const struct import_text *t)
{
    return clamp_u64(t->source.step_bytes, START_BYTES, CHUNK_BYTES);
}

static int file_read(struct import_text *t, struct buf *out)
{
    uint8_t *room = buf_reserve(out, chunk_bytes(t));
    size_t got = 0;

    if (!room)
        return out->failed;
    const int rc = t->source.read(t->source.ctx, room, chunk_bytes(t), t->offset, &got);
    if (rc)
        return rc;
    buf_commit(out, got);
    t->offset += got;
    return 0;
}

static int decompress(struct import_text *t, struct buf *out, struct err_text *why)
{
    for (const size_t before = buf_len(out);;) {
        struct slice rest = buf_slice(&t->compressed);
        int rc = gunzip_step(t->gunzip, &rest, chunk_bytes(t), out);
        if (rc)
            return rc == ERR_INVALID ? err_set(why, rc, "the compressed file is damaged") : rc;
        buf_consume(&t->compressed, buf_len(&t->compressed) - rest.len);
        if (buf_len(out) > before)
            return 0;
        if (rest.len == 0 && (rc = file_read(t, &t->compressed)))
            return rc;
        if (buf_len(&t->compressed) == 0)
            break;
    }
    if (!gunzip_is_complete(t->gunzip))
        return err_set(why, ERR_INVALID, "the compressed file is incomplete");
    return 0;
}

/* Appends the next bytes of the file, decompressed. */
static int plain_read(struct import_text *t, struct buf *out, struct err_text *why)
{
    const size_t before = buf_len(out);
    const int rc = t->gunzip ? decompress(t, out, why) : file_read(t, out);

    t->is_read = buf_len(out) == before;
    return rc;
}

static int converter_open(struct import_text *t, struct slice encoding, struct err_text *why)
{
    char name[64];

    if (encoding.len == 0 || slice_equal_str_nocase(encoding, "UTF-8"))
        return 0;
    (void)text_copy(name, sizeof(name), encoding);
    t->converter = iconv_open("UTF-8", name);
    t->converts = (intptr_t)t->converter != -1;
    if (!t->converts)
        return err_set(why, ERR_INVALID,
                       "the node does not know the encoding %s: give a name such as windows-1252",
                       name);
    return 0;
}

/* Leaves the first bytes of the text in t->encoded. */
static int start_read(struct import_text *t, struct err_text *why)
{
    int rc = file_read(t, &t->compressed);

    t->has_begun = true;
    if (rc)
        return rc;
    if (!gzip_is_start(buf_slice(&t->compressed)))
        rc = buf_append_slice(&t->encoded, buf_slice(&t->compressed));
    else if (!(t->gunzip = gunzip_new()))
        rc = ERR_NOMEM;
    while (rc == 0 && buf_len(&t->encoded) < START_BYTES && !t->is_read)
        rc = plain_read(t, &t->encoded, why);
    if (rc)
        return rc;
    const struct signature *other = signature_find(other_files, buf_slice(&t->encoded));
    if (other)
        return err_set(why, ERR_INVALID, "this file is %s", other->meaning);
    const struct signature *mark = signature_find(byte_order_marks, buf_slice(&t->encoded));
    if (mark)
        buf_consume(&t->encoded, mark->len);
    rc = converter_open(t, mark ? slice_str(mark->meaning) : t->encoding, why);
    return rc || t->converts ? rc : buf_append_slice(&t->window, buf_slice(&t->encoded));
}

/* Moves t->encoded to the window, except for an incomplete character at its end. */
static int convert(struct import_text *t)
{
    int error = E2BIG;

    while (error == E2BIG) {
        size_t in_left = buf_len(&t->encoded);
        const size_t room = (in_left + START_BYTES) * UTF8_BYTES_MAX;
        size_t out_left = room;
        char *in = in_left ? (char *)t->encoded.data + t->encoded.start : NULL;
        char *out = (char *)buf_reserve(&t->window, room);
        if (!out)
            return t->window.failed;
        /* A call without input writes a character that the converter has held back. */
        if (!in && !t->is_read)
            return 0;
        error = iconv(t->converter, &in, &in_left, &out, &out_left) == (size_t)-1 ? errno : 0;
        buf_consume(&t->encoded, buf_len(&t->encoded) - in_left);
        buf_commit(&t->window, room - out_left);
    }
    return error == EILSEQ || (error && t->is_read) ? ERR_PROTOCOL : 0;
}

int import_text_fill(struct import_text *t, size_t wanted, struct err_text *why)
{
    int rc = t->has_begun ? 0 : start_read(t, why);

    if (rc == 0 && t->converts && !t->has_ended)
        rc = convert(t);
    while (rc == 0 && buf_len(&t->window) < wanted && !t->is_read) {
        rc = plain_read(t, t->converts ? &t->encoded : &t->window, why);
        if (rc == 0 && t->converts)
            rc = convert(t);
    }
    t->has_ended = rc == 0 && t->is_read;
    return rc;
}
