/* catalog_files.c — the catalog on disk, and the directories of its databases.
 *
 *   <data>/databases/  catalog.a  catalog.b   two equal copies
 *                      ID/                    one database; its id has 16 hexadecimal digits
 *
 *   copy:  | 'RQC3' | crc32c | number | saved index | length | origin  | position, catalog … |
 *            u32      u32      u64      u64           u64      2 × u64
 *
 * The checksum covers what follows it. Later formats keep the places of the checksum and the length, and
 * seed the checksum with their magic too, so that this program can tell them from damage. The formats
 * of release 1.1 are only read: 'RQC2' has no position, and 'RQC1' has no origin either.
 *
 * The copies follow rq/util/two_copies.h. A load writes nothing, and a store can be repeated after a
 * failure. So either copy can be the one that is not durable, and a store begins with that one. The
 * number of a version records it: the number is even if catalog.a got the version first. */
#include <rq/catalog/read_only.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <rq/util/hex.h>
#include <rq/util/mem.h>
#include <rq/util/newer.h>
#include <rq/util/search.h>
#include <rq/util/two_copies.h>
#include <stdio.h>

enum {
    MAGIC_1 = 0x31435152,
    MAGIC_2 = 0x32435152,
    MAGIC = 0x33435152,
    AT_CRC = 4,
    AT_NUMBER = 8,
    AT_SAVED = 16,
    AT_LENGTH = 24,
    AT_ORIGIN = 32,
    HEAD_BYTES = 48 /* at most; no valid file is shorter */
};
enum { PATH_BYTES = 1400, ID_DIGITS = 16, DEPTH_MAX = 4, POSITION_BYTES_MAX = 64 * 1024 };

struct path {
    char text[PATH_BYTES];
};

static struct path path_of(const struct catalog_files *f, const char *suffix)
{
    struct path p;

    (void)snprintf(p.text, sizeof(p.text), "%s/databases%s", f->data_dir, suffix);
    return p;
}

void catalog_database_dir(const char *data_dir, uint64_t id, char *out, size_t cap)
{
    if (id == WIRE_DEFAULT_ID) /* where the users of rqlite expect its file */
        (void)snprintf(out, cap, "%s", data_dir);
    else
        (void)snprintf(out, cap, "%s/databases/%016llx", data_dir, (unsigned long long)id);
}

/* ---- the two copies -------------------------------------------------------------------------- */

struct copy {
    bool exists;
    uint64_t number; /* 0: it is not valid */
    uint8_t head[HEAD_BYTES];
    uint8_t *bytes;
    size_t len;
};

static int copy_open(const struct catalog_files *f, unsigned copy, unsigned flags,
                     struct env_file **out)
{
    const struct path path = path_of(f, copy == COPY_A ? "/catalog.a" : "/catalog.b");

    return env_file_open(f->env, path.text, flags, out);
}

static size_t head_bytes(const uint8_t *head)
{
    return get_u32(head) == MAGIC_1 ? AT_ORIGIN : HEAD_BYTES;
}

static uint32_t copy_crc(const uint8_t *head, struct slice encoded)
{
    /* The magics differ in single bits, so a flipped bit must not turn one format into another. */
    const uint32_t seed = get_u32(head) >= MAGIC ? get_u32(head) : 0;

    return crc32c(crc32c(seed, head + AT_NUMBER, head_bytes(head) - AT_NUMBER), encoded.data,
                  encoded.len);
}

/* Leaves c->number 0 if the copy is damaged or cannot be read. The caller frees c->bytes. */
static void content_read(struct env_file *file, struct copy *c)
{
    size_t got = 0;

    if (env_file_read(file, c->head, HEAD_BYTES, 0, &got) != 0 || got != HEAD_BYTES)
        return;
    if (memcmp(c->head, "RQC", 3) != 0 || get_u32(c->head) < MAGIC_1)
        return;
    if (get_u64(c->head + AT_LENGTH) > CATALOG_BYTES_MAX + POSITION_BYTES_MAX)
        return;
    c->len = (size_t)get_u64(c->head + AT_LENGTH);
    c->bytes = mem_must_alloc(c->len);
    if (env_file_read(file, c->bytes, c->len, head_bytes(c->head), &got) != 0 || got != c->len)
        return;
    if (copy_crc(c->head, slice_of(c->bytes, c->len)) == get_u32(c->head + AT_CRC))
        c->number = get_u64(c->head + AT_NUMBER);
}

/* Also syncs the copy, because the process that wrote it may have crashed before its sync. */
static int copy_read(const struct catalog_files *f, unsigned copy, struct copy *c)
{
    struct env_file *file;
    int rc = copy_open(f, copy, 0, &file);

    if (rc)
        return rc == ERR_NOT_FOUND ? 0 : rc;
    c->exists = true;
    content_read(file, c);
    rc = env_file_sync(file);
    env_file_close(file);
    return rc;
}

/* Returns the copy that gets the version with this number first. */
static unsigned first_copy_of(uint64_t number)
{
    return number % 2 == 0 ? COPY_A : COPY_B;
}

/* Decodes the durable copy into c, and decides with which copy the next store begins. */
static int copies_decode(struct catalog_files *f, const struct copy copies[2], struct catalog *c,
                         struct catalog_position *saved, struct err_text *why)
{
    const uint64_t a = copies[COPY_A].number, b = copies[COPY_B].number;
    const struct two_copies found = {.valid = {a != 0, b != 0}, .number = {a, b}};
    /* Without B, the very first store has not finished, and even its sync of A may have failed. */
    const bool has_b = copies[COPY_B].exists;

    for (unsigned i = 0; i < 2; i++)
        if (found.valid[i] && get_u32(copies[i].head) > MAGIC)
            return err_set(why, ERR_VERSION, "%.300s/databases: the catalog " NEWER_TEXT,
                           f->data_dir);
    f->weak_copy = COPY_A;
    if (!found.valid[COPY_A] && !found.valid[COPY_B])
        return has_b ? ERR_CORRUPT : 0;
    const unsigned durable = two_copies_durable(found, first_copy_of(a));
    if (has_b)
        f->weak_copy = two_copies_other(durable);

    const struct copy *copy = &copies[durable];
    f->number = copy->number;
    saved->index = get_u64(copy->head + AT_SAVED);
    if (get_u32(copy->head) != MAGIC_1)
        f->origin = (struct catalog_origin){.index = get_u64(copy->head + AT_ORIGIN),
                                            .term = get_u64(copy->head + AT_ORIGIN + 8)};
    struct slice rest = slice_of(copy->bytes, copy->len);
    if (get_u32(copy->head) == MAGIC && catalog_position_take(&rest, saved) != 0)
        return ERR_CORRUPT;
    return catalog_merge(c, rest, true) == 0 ? 0 : ERR_CORRUPT;
}

static int read_failed(const struct path *dir, int rc, struct err_text *why)
{
    if (rc == ERR_VERSION) /* copies_decode has given the reason */
        return rc;
    return err_set(why, rc, "%.400s/catalog.a, catalog.b: %s", dir->text, err_text_of(rc));
}

int catalog_files_load(struct catalog_files *f, struct catalog *c, struct catalog_position *saved,
                       struct err_text *why)
{
    const struct path dir = path_of(f, "");
    struct copy copies[2] = {{0}};

    ASSERT(c->index == 0);
    f->number = 0;
    *saved = (struct catalog_position){0};
    int rc = copy_read(f, COPY_A, &copies[COPY_A]);
    if (rc == 0)
        rc = copy_read(f, COPY_B, &copies[COPY_B]);
    if (rc == 0)
        rc = copies_decode(f, copies, c, saved, why);
    if (rc == 0 && f->number != 0)
        rc = env_dir_sync(f->env, dir.text);
    mem_free(copies[COPY_A].bytes);
    mem_free(copies[COPY_B].bytes);
    return rc ? read_failed(&dir, rc, why) : 0;
}

int catalog_files_read(struct catalog_files *f, struct catalog *c, struct catalog_position *saved,
                       bool *has_bad_copy, struct err_text *why)
{
    const struct path dir = path_of(f, "");
    struct copy copies[2] = {{0}};
    int rc = 0;

    ASSERT(c->index == 0);
    *saved = (struct catalog_position){0};
    *has_bad_copy = false;
    for (unsigned i = 0; rc == 0 && i < 2; i++) {
        struct env_file *file = NULL;
        rc = copy_open(f, i, ENV_FILE_READONLY, &file);
        if (rc == 0)
            content_read(file, &copies[i]);
        env_file_close(file);
        copies[i].exists = rc != ERR_NOT_FOUND;
        *has_bad_copy |= copies[i].exists && copies[i].number == 0;
        rc = rc == ERR_NOT_FOUND || rc == ERR_IO ? 0 : rc;
    }
    if (rc == 0)
        rc = copies_decode(f, copies, c, saved, why);
    mem_free(copies[COPY_A].bytes);
    mem_free(copies[COPY_B].bytes);
    return rc ? read_failed(&dir, rc, why) : 0;
}

static int weak_copy_write(const struct catalog_files *f, struct slice head, struct slice encoded)
{
    const struct path dir = path_of(f, "");
    struct env_file *file = NULL;

    int rc = copy_open(f, f->weak_copy, ENV_FILE_CREATE, &file);
    if (rc == 0)
        rc = env_file_write(file, encoded.data, encoded.len, head.len);
    if (rc == 0)
        rc = env_file_write(file, head.data, head.len, 0);
    if (rc == 0)
        rc = env_file_sync(file);
    env_file_close(file);
    return rc ? rc : env_dir_sync(f->env, dir.text);
}

/* Writes all that precedes the encoded catalog in a copy to the empty `out`. */
static int head_encode(const struct catalog_files *f, struct slice encoded,
                       const struct catalog_position *saved, struct buf *out)
{
    (void)buf_append(out, (uint8_t[HEAD_BYTES]){0}, HEAD_BYTES);
    if (catalog_position_put(out, saved) != 0)
        return out->failed;
    uint8_t *head = out->data + out->start;
    const struct slice position = slice_of(head + HEAD_BYTES, buf_len(out) - HEAD_BYTES);
    put_u32(head, MAGIC);
    put_u64(head + AT_NUMBER, f->number);
    put_u64(head + AT_SAVED, saved->index);
    put_u64(head + AT_LENGTH, position.len + encoded.len);
    put_u64(head + AT_ORIGIN, f->origin.index);
    put_u64(head + AT_ORIGIN + 8, f->origin.term);
    put_u32(head + AT_CRC, crc32c(copy_crc(head, position), encoded.data, encoded.len));
    return 0;
}

int catalog_files_store(struct catalog_files *f, struct slice encoded,
                        const struct catalog_position *saved)
{
    const struct path dir = path_of(f, "");
    struct buf head;

    ASSERT(saved->index > 0);
    ASSERT(saved->term > 0);
    ASSERT(encoded.len <= CATALOG_BYTES_MAX);
    f->number++;
    if (first_copy_of(f->number) != f->weak_copy)
        f->number++;
    buf_init(&head, POSITION_BYTES_MAX);
    int rc = head_encode(f, encoded, saved, &head);
    if (rc == 0)
        rc = env_dir_create(f->env, dir.text);
    for (unsigned i = 0; rc == 0 && i < 2; i++) {
        rc = weak_copy_write(f, buf_slice(&head), encoded);
        if (rc == 0)
            f->weak_copy = two_copies_other(f->weak_copy);
    }
    buf_fini(&head);
    return rc;
}

/* ---- directories of dropped databases -------------------------------------------------------- */

struct pruning {
    struct env *env;
    const uint64_t *ids;
    uint32_t count;
    uint64_t index;
    struct path dir;
    unsigned depth; /* of dir; 0: it contains the directories of the databases */
    int rc;
};

static bool is_below(const void *ids, size_t at, const void *id)
{
    return ((const uint64_t *)ids)[at] < *(const uint64_t *)id;
}

static bool is_dropped(const struct pruning *p, const char *name)
{
    uint64_t id;

    if (strlen(name) != ID_DIGITS || !hex_parse(slice_str(name), &id) || id > p->index)
        return false;
    const size_t at = search_lower_bound(p->ids, p->count, &id, is_below);
    return at == p->count || p->ids[at] != id;
}

/* Removes one name in p->dir, with all that it contains; at the top only that of a dropped database.
 * An error is stored in p->rc, and the scan continues. */
static bool name_prune(void *ctx, const char *name, const struct env_file_facts *facts)
{
    struct pruning *p = ctx;

    if (p->depth == 0 && !is_dropped(p, name))
        return true;
    struct pruning inner = *p;
    int rc = ERR_NAME_TOO_LONG;
    if (++inner.depth <= DEPTH_MAX &&
        snprintf(inner.dir.text, PATH_BYTES, "%s/%s", p->dir.text, name) < PATH_BYTES) {
        if (facts->kind != ENV_KIND_DIRECTORY)
            rc = env_file_remove(p->env, inner.dir.text);
        else if ((rc = env_dir_scan(p->env, inner.dir.text, name_prune, &inner)) == 0)
            rc = env_dir_remove(p->env, inner.dir.text);
    }
    p->rc = inner.rc ? inner.rc : rc;
    return true;
}

int catalog_files_prune(const struct catalog_files *f, const uint64_t *ids, uint32_t count,
                        uint64_t index)
{
    struct pruning p = {
        .env = f->env, .ids = ids, .count = count, .index = index, .dir = path_of(f, "")};
    const int rc = env_dir_scan(f->env, p.dir.text, name_prune, &p);

    ASSERT(f->number > 0);
    return rc ? rc : p.rc;
}
