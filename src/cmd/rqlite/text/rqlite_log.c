/* rqlite_log.c — raft.db is a bbolt file: a B+tree whose bucket "logs" maps each index, big-endian,
 * to a MessagePack map. Its member Data is a Protocol Buffers message that begins with the type of
 * the command. The integers of bbolt are little-endian on amd64 and arm64.
 *
 *   page:    u64 number, u16 kind, u16 count, u32 overflow, then `count` elements of 16 bytes
 *   meta:    in pages 0 and 1: u32 magic, version, page size, flags; u64 root, sequence, free list,
 *            pages, transaction, FNV-1a of all that
 *   branch:  u32 offset, u32 key bytes, u64 child page
 *   leaf:    u32 flags, offset of the key from the element, key bytes, value bytes
 *   bucket:  a value: u64 root page, u64 sequence; if the root is 0, its only page follows */
#include <rq/shell_text/rqlite_log.h>

#include <rq/util/endian.h>

enum { HEAD = 16, ELEMENT = 16, META_BYTES = 64, KIND_BRANCH = 1, KIND_LEAF = 2, DEPTH_MAX = 16 };
enum { RAFT_COMMAND = 0, COMMAND_TYPE_FIELD = 0x08, COMMAND_QUERY = 1, COMMAND_NOOP = 3 };

struct reader {
    struct slice file;
    uint64_t page_bytes;
    uint64_t pages_left; /* that may be visited; a damaged file can contain a cycle */
    uint64_t after, found;
    struct slice logs; /* the value of the bucket */
};
/* Returns 0 to continue, ERR_EOF to end the walk, or ERR_CORRUPT. */
typedef int visit_fn(struct reader *r, struct slice key, struct slice value);

/* Returns the bytes from an offset on; none if it is beyond the end. */
static struct slice from(struct slice s, uint64_t offset)
{
    return offset < s.len ? slice_of(s.data + offset, s.len - offset) : slice_of(NULL, 0);
}

static uint64_t big_endian(const uint8_t *p, size_t len)
{
    uint64_t value = 0;

    for (size_t i = 0; i < len; i++)
        value = value << 8 | p[i];
    return value;
}

/* ---- bbolt ----------------------------------------------------------------------------------- */

static struct slice page_at(const struct reader *r, uint64_t number)
{
    return from(r->file,
                number <= r->file.len / r->page_bytes ? number * r->page_bytes : UINT64_MAX);
}

static bool meta_is_valid(struct slice meta)
{
    uint64_t hash = UINT64_C(14695981039346656037);

    if (meta.len < META_BYTES || get_u32(meta.data) != 0xED0CDAEDU || get_u32(meta.data + 8) == 0)
        return false;
    for (size_t i = 0; i < META_BYTES - 8; i++)
        hash = (hash ^ meta.data[i]) * UINT64_C(1099511628211);
    return hash == get_u64(meta.data + META_BYTES - 8);
}

/* Visits the pairs of a tree from the last key to the first. */
static int walk(struct reader *r, struct slice page, unsigned depth, visit_fn *visit)
{
    if (page.len < HEAD || depth == DEPTH_MAX || r->pages_left-- == 0)
        return ERR_CORRUPT;
    const unsigned kind = get_u16(page.data + 8), count = get_u16(page.data + 10);
    int rc = (kind == KIND_BRANCH || kind == KIND_LEAF) && page.len >= HEAD + count * ELEMENT
                 ? 0
                 : ERR_CORRUPT;

    for (unsigned i = count; rc == 0 && i > 0; i--) {
        const struct slice e = from(page, HEAD + (i - 1) * ELEMENT);
        if (kind == KIND_BRANCH) {
            rc = walk(r, page_at(r, get_u64(e.data + 8)), depth + 1, visit);
            continue;
        }
        const struct slice pair = from(e, get_u32(e.data + 4));
        const uint64_t key_len = get_u32(e.data + 8), value_len = get_u32(e.data + 12);
        rc = key_len == 0 || pair.len < key_len + value_len
                 ? ERR_CORRUPT
                 : visit(r, slice_of(pair.data, key_len), slice_of(pair.data + key_len, value_len));
    }
    return rc;
}

static int bucket_visit(struct reader *r, struct slice key, struct slice value)
{
    if (slice_equal_str(key, "logs"))
        r->logs = value;
    return 0;
}

/* ---- an entry -------------------------------------------------------------------------------- */

/* Removes one MessagePack value, of the types that an entry has. *out: the bytes of a string, or
 * of an unsigned number. */
static bool value_take(struct slice *rest, struct slice *out)
{
    if (rest->len == 0)
        return false;
    const uint8_t tag = rest->data[0];
    size_t head = 1, len = 0;
    if (tag < 0x80) /* a small number */
        head = 0, len = 1;
    else if (tag >= 0xA0 && tag <= 0xBF) /* a short string */
        len = tag - 0xA0U;
    else if (tag >= 0xCC && tag <= 0xCF) /* an unsigned number */
        len = 1U << (tag - 0xCC);
    else if (tag >= 0xD9 && tag <= 0xDB) /* a string */
        head += 1U << (tag - 0xD9);
    else if (tag >= 0xC4 && tag <= 0xC6) /* bytes */
        head += 1U << (tag - 0xC4);
    else if (tag != 0xC0) /* nil */
        return false;
    if (head > 1 && rest->len >= head)
        len = big_endian(rest->data + 1, head - 1);
    if (rest->len < head + len)
        return false;
    *out = slice_of(rest->data + head, len);
    *rest = from(*rest, head + len);
    return true;
}

/* Returns true only for an entry that is understood, and is no command or one that only reads. */
static bool is_harmless(struct slice entry)
{
    struct slice rest = from(entry, 1), key, value;
    bool harmless = false;

    while (value_take(&rest, &key) && value_take(&rest, &value)) {
        if (slice_equal_str(key, "Type") && value.len == 1 && value.data[0] != RAFT_COMMAND)
            harmless = true;
        if (slice_equal_str(key, "Data") && value.len >= 2 && value.data[0] == COMMAND_TYPE_FIELD &&
            (value.data[1] == COMMAND_QUERY || value.data[1] == COMMAND_NOOP))
            harmless = true;
    }
    return harmless;
}

static int entry_visit(struct reader *r, struct slice key, struct slice value)
{
    if (key.len != sizeof(uint64_t))
        return ERR_CORRUPT;
    const uint64_t index = big_endian(key.data, key.len);
    if (index > r->after && is_harmless(value))
        return 0;
    r->found = index > r->after ? index : 0;
    return ERR_EOF;
}

int rqlite_log_last_write(struct slice file, uint64_t after, uint64_t *index)
{
    struct reader r = {.file = file, .after = after, .pages_left = file.len / 512 + 1};
    struct slice meta = from(file, HEAD);

    if (!meta_is_valid(meta))
        return ERR_CORRUPT;
    r.page_bytes = get_u32(meta.data + 8);
    const struct slice other = from(page_at(&r, 1), HEAD);
    if (!meta_is_valid(other))
        return ERR_CORRUPT;
    if (get_u64(other.data + 48) > get_u64(meta.data + 48))
        meta = other;
    if (walk(&r, page_at(&r, get_u64(meta.data + 16)), 0, bucket_visit) != 0 || r.logs.len < HEAD)
        return ERR_CORRUPT;
    const uint64_t root = get_u64(r.logs.data);
    int rc = walk(&r, root ? page_at(&r, root) : from(r.logs, HEAD), 0, entry_visit);
    *index = r.found;
    return rc == ERR_EOF ? 0 : rc;
}
