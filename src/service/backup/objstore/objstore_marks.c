/* objstore_marks.c — keeps the mark of a backup in S3 a second time, in the name of an empty
 * object, because some servers and copying tools lose metadata (reference/backups.md, "The export").
 *
 *   NAME.marks/SIZExCRC32C-CLUSTER-ID
 *
 * A mark is stored before its backup, and removed after a later backup. It applies only to the
 * content that it names, so it never claims an object that another program has written. */
#include "objstore_int.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { LISTED_NAME_MAX = 192, TOKEN_MAX = 4096, PAGES_MAX = 8 };

/* A mark, and its name in the folder. */
struct listed {
    char name[LISTED_NAME_MAX];
    uint64_t bytes, sum, cluster, id;
    struct objstore_mark mark;
};

struct objstore_mark objstore_mark_of(uint64_t cluster_id, uint64_t index, uint32_t keys)
{
    struct objstore_mark m = {"", ""};
    (void)snprintf(m.cluster, sizeof(m.cluster), "%016" PRIx64, cluster_id);
    const size_t len = (size_t)snprintf(m.id, sizeof(m.id), "%" PRIu64, index);
    if (keys != 0)
        (void)snprintf(m.id + len, sizeof(m.id) - len, "-%08" PRIx32, keys);
    return m;
}

void objstore_mark_add_databases(struct objstore_mark *m)
{
    const size_t len = strlen(m->id);
    (void)snprintf(m->id + len, sizeof(m->id) - len, OBJSTORE_MARK_DATABASES);
}

const char *objstore_marks_name(const struct objstore *s, const char *name,
                                char out[OBJSTORE_MARKS_NAME_MAX])
{
    /* without leading slashes, like the archive */
    (void)snprintf(out, OBJSTORE_MARKS_NAME_MAX, "%s.marks/%s", s->name + strspn(s->name, "/"),
                   name);
    return out;
}

static void listed_name(struct listed *m)
{
    (void)snprintf(m->name, sizeof(m->name), "%" PRIu64 "x%08" PRIx64 "-%016" PRIx64 "-%s",
                   m->bytes, m->sum, m->cluster, m->mark.id);
}

static uint64_t number_take(char **at, int base)
{
    uint64_t number = strtoull(*at, at, base);
    if (**at != '\0')
        (*at)++; /* the separator */
    return number;
}

/* Appends a struct listed to the buffer `marks`, if the key is the name of a mark. */
static void listed_add(void *marks, struct slice key)
{
    char text[OBJSTORE_MARKS_NAME_MAX];
    struct listed m = {.bytes = 0};
    (void)snprintf(text, sizeof(text), "/%.*s", (int)key.len,
                   key.len ? (const char *)key.data : "");
    char *name = strrchr(text, '/') + 1, *at = name;
    m.bytes = number_take(&at, 10);
    m.sum = number_take(&at, 16);
    m.cluster = number_take(&at, 16);
    m.id = number_take(&at, 10);
    const bool has_keys = at[-1] == '-';
    const uint32_t keys = has_keys ? (uint32_t)number_take(&at, 16) : 0;
    m.mark = objstore_mark_of(m.cluster, m.id, keys);
    if (strstr(name, OBJSTORE_MARK_DATABASES))
        objstore_mark_add_databases(&m.mark);
    listed_name(&m);
    if (strcmp(m.name, name) == 0)
        (void)buf_append(marks, &m, sizeof(m));
}

static bool listed_take(struct slice *marks, struct listed *out)
{
    if (marks->len < sizeof(*out))
        return false;
    memcpy(out, marks->data, sizeof(*out));
    *marks = slice_of(marks->data + sizeof(*out), marks->len - sizeof(*out));
    return true;
}

/* There is one mark, and one for each upload that has failed since. Call buf_fini for `marks`. */
static int marks_list(struct objstore *s, struct buf *marks, const struct objstore_limits *l,
                      struct err_text *why)
{
    char folder[OBJSTORE_MARKS_NAME_MAX];
    struct buf token;
    int rc = 0;
    buf_init(&token, TOKEN_MAX);
    buf_init(marks, OBJSTORE_MARKS_BYTES_MAX);
    (void)objstore_marks_name(s, "", folder);
    for (int page = 0; rc == 0 && page < PAGES_MAX && (page == 0 || buf_len(&token) > 0); page++)
        rc = s->kind->list(s, (struct objstore_selection){folder, folder, ""}, &token,
                           (struct objstore_visitor){listed_add, marks}, l, why);
    buf_fini(&token);
    return rc;
}

/* The account may be limited to the name of the backup. That must not stop its backups. */
static bool is_refusal(int rc)
{
    return rc == ERR_DENIED || rc == ERR_NOT_FOUND || rc == ERR_PROTOCOL;
}

int objstore_marks_add(struct objstore *s, const struct objstore_put *p, struct buf *old,
                       const struct objstore_limits *l, struct err_text *why)
{
    char name[OBJSTORE_MARKS_NAME_MAX];
    struct buf marks;
    int rc = marks_list(s, &marks, l, why);
    struct listed m, own = {.bytes = p->bytes,
                            .sum = p->sum,
                            .cluster = strtoull(p->mark->cluster, NULL, 16),
                            .id = strtoull(p->mark->id, NULL, 10),
                            .mark = *p->mark};
    listed_name(&own);
    for (struct slice rest = buf_slice(&marks); listed_take(&rest, &m);)
        if (m.cluster != own.cluster || m.id < own.id) /* others may be of the next leader */
            (void)buf_append(old, &m, sizeof(m));
    buf_fini(&marks);
    const struct objstore_put empty = {.name = objstore_marks_name(s, own.name, name)};
    if (rc == 0)
        rc = s->kind->put(s, &empty, l, why);
    if (!is_refusal(rc))
        return rc;
    if (!s->s3.marks_warned)
        env_warn(s->env, "uploader",
                 "cannot list or write %s.marks/ (%s): backups will stop if the server loses their "
                 "metadata",
                 s->destination, why->text);
    s->s3.marks_warned = true;
    return 0;
}

void objstore_marks_remove(struct objstore *s, struct slice old, const struct objstore_limits *l)
{
    char name[OBJSTORE_MARKS_NAME_MAX];
    struct err_text ignored;
    struct listed m;
    for (int rc = 0; rc == 0 && listed_take(&old, &m);)
        rc = s->kind->remove(s, objstore_marks_name(s, m.name, name), l, &ignored);
}

/* The ETag is not always a hash of the content, so it only saves a second download. */
static int sum_update(struct objstore *s, const struct objstore_found *backup,
                      const struct objstore_limits *l, struct err_text *why)
{
    if (backup->version[0] != '\0' && objstore_is_unchanged(backup, &s->s3.summed))
        return 0;
    int rc = objstore_s3_sum(s, s->name, backup->bytes, &s->s3.sum, l, why);
    s->s3.summed = *backup;
    s->s3.summed.exists = rc == 0;
    return rc;
}

/* If several marks name this content, the highest id is used, so that no former leader replaces the
 * backup. */
int objstore_marks_find(struct objstore *s, struct objstore_found *backup,
                        const struct objstore_limits *l, struct err_text *why)
{
    struct buf marks;
    struct listed m;
    int rc = marks_list(s, &marks, l, why);
    if (is_refusal(rc))
        rc = 0;
    for (struct slice rest = buf_slice(&marks); rc == 0 && listed_take(&rest, &m);) {
        if (m.bytes != backup->bytes || m.id < strtoull(backup->mark.id, NULL, 10))
            continue;
        rc = sum_update(s, backup, l, why);
        if (rc == 0 && m.sum == s->s3.sum)
            backup->mark = m.mark;
    }
    buf_fini(&marks);
    return rc;
}
