/* archive_claim.c — the stored form of claims (reference/backups.md, "The owner of a store").
 *
 *   owner/epoch-term-index-start-stretch-branch-cluster-parent-parent_index-time-tag.kind
 *
 * A claim is never overwritten, and its name orders it among the others. So two writers need no condition
 * to learn which of them has won: each lists the folder after its own write. The content is the
 * configuration of the cluster, by which a new node can ask whether the owner still runs. */
#include "archive_int.h"

#include <rq/util/hex.h>
#include <rq/util/text.h>

#define FOLDER "owner/"
enum { CONTENT_BYTES_MAX = 64 * 1024, READ_TIMEOUT_S = 30 };

static const char extensions[ARCHIVE_CLAIM_KINDS][12] = {[ARCHIVE_CLAIM_OWNER] = "owner",
                                                         [ARCHIVE_CLAIM_SUCCESSOR] = "successor",
                                                         [ARCHIVE_CLAIM_RIVAL] = "rival"};

static const char *name_of(const struct archive_claim *x, char out[ARCHIVE_NAME_MAX])
{
    (void)snprintf(
        out, ARCHIVE_NAME_MAX,
        FOLDER "%06" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%016" PRIx64 "-%016" PRIx64 "-%016" PRIx64
               "-%016" PRIx64 "-%016" PRIx64 "-%" PRIu64 "-%" PRIu64 "-%016" PRIx64 ".%.11s",
        x->epoch, x->term, x->index, x->start_id, x->stretch_id, x->branch_id, x->cluster_id,
        x->parent_id, x->parent_index, x->ms, x->tag, extensions[x->kind]);
    return out;
}

static bool decimal_take(struct slice *rest, char end, uint64_t *out)
{
    return text_number(text_cut(rest, end), INT64_MAX, out);
}

/* The syntax is checked by writing the name again from the parsed fields. */
static bool name_parse(struct slice name, struct archive_claim *x)
{
    struct slice rest = name;
    char written[ARCHIVE_NAME_MAX];
    uint64_t *const ids[] = {&x->start_id, &x->stretch_id, &x->branch_id, &x->cluster_id,
                             &x->parent_id};
    bool ok = decimal_take(&rest, '-', &x->epoch) && decimal_take(&rest, '-', &x->term) &&
              decimal_take(&rest, '-', &x->index);

    for (size_t i = 0; ok && i < sizeof(ids) / sizeof(ids[0]); i++)
        ok = hex_parse(text_cut(&rest, '-'), ids[i]);
    ok = ok && decimal_take(&rest, '-', &x->parent_index) && decimal_take(&rest, '-', &x->ms) &&
         hex_parse(text_cut(&rest, '.'), &x->tag);
    for (x->kind = 0; ok && x->kind < ARCHIVE_CLAIM_KINDS; x->kind++)
        if (slice_equal_str(name, name_of(x, written) + strlen(FOLDER)))
            return x->epoch != 0 && archive_is_branch_of(x->branch_id, x->cluster_id);
    return false;
}

static bool is_before(const struct archive_claim *a, const struct archive_claim *b)
{
    if (a->epoch != b->epoch)
        return a->epoch < b->epoch;
    if (a->term != b->term)
        return a->term < b->term;
    return a->index != b->index ? a->index < b->index : a->start_id < b->start_id;
}

static void listed(void *ctx, struct slice name)
{
    struct archive_claims *all = ctx;
    struct archive_claim claim;

    if (!name_parse(name, &claim))
        return;
    if (all->count == ARCHIVE_CLAIMS_MAX) {
        if (is_before(&claim, &all->at[0]))
            return;
        memmove(all->at, all->at + 1, --all->count * sizeof(claim));
    }
    size_t at = all->count++;
    for (; at > 0 && is_before(&claim, &all->at[at - 1]); at--)
        all->at[at] = all->at[at - 1];
    all->at[at] = claim;
}

int archive_claims_read(struct archive_claims *out, struct objstore *s, const atomic_bool *cancel,
                        struct err_text *why)
{
    out->count = 0;
    return objstore_archive_list_folder(s, FOLDER, (struct objstore_visitor){listed, out}, cancel,
                                        why);
}

static struct slice tagged_text(struct archive_claim claim, char out[ARCHIVE_NAME_MAX])
{
    claim.tag = 0;
    return slice_str(name_of(&claim, out));
}

uint64_t archive_claim_tag(const struct node *n, const struct archive_claim *claim)
{
    char text[ARCHIVE_NAME_MAX];

    return node_export_tag(n, tagged_text(*claim, text));
}

void archive_claims_authenticate(const struct node *n, const struct archive_claims *all,
                                 struct archive_claims *out)
{
    char text[ARCHIVE_NAME_MAX];

    out->count = 0;
    for (const struct archive_claim *x = all->at; x < all->at + all->count; x++)
        if (node_export_tag_is_valid(n, tagged_text(*x, text), x->tag))
            out->at[out->count++] = *x;
}

const struct archive_claim *archive_claims_owner(const struct archive_claims *claims)
{
    for (size_t i = claims->count; i-- > 0;)
        if (claims->at[i].kind != ARCHIVE_CLAIM_RIVAL)
            return &claims->at[i];
    return NULL;
}

const struct archive_claim *archive_claims_first_of_epoch(const struct archive_claims *claims)
{
    const struct archive_claim *owner = archive_claims_owner(claims), *x = claims->at;

    ASSERT(owner);
    while (x->kind == ARCHIVE_CLAIM_RIVAL || x->epoch != owner->epoch)
        x++;
    return x;
}

struct archive_parents archive_claims_parents(const struct archive_claims *claims)
{
    struct archive_parents parents = {{0}};
    size_t count = 0;

    for (size_t i = claims->count; i-- > 0 && count < ARCHIVE_PARENTS_MAX;) {
        const uint64_t id = claims->at[i].parent_id;
        if (id != 0 && (count == 0 || id != parents.ids[count - 1]))
            parents.ids[count++] = id;
    }
    return parents;
}

static int file_create(const struct archive_access *a, struct env_file **out, struct err_text *why)
{
    (void)!env_file_remove(a->env, a->download_path); /* usually it does not exist */
    const int rc = env_file_open(a->env, a->download_path, ENV_FILE_CREATE, out);

    return rc ? err_set(why, rc, "%s: %s", a->download_path, err_text_of(rc)) : 0;
}

static void file_remove(const struct archive_access *a, struct env_file *f)
{
    env_file_close(f);
    (void)!env_file_remove(a->env, a->download_path); /* the next start removes it too */
}

int archive_claim_store(const struct archive_access *a, const struct archive_claim *claim,
                        const struct wire_conf *members, struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];
    struct env_file *f = NULL;
    struct buf content;

    buf_init(&content, CONTENT_BYTES_MAX);
    int rc = wire_conf_put(&content, members);
    if (rc == 0)
        rc = file_create(a, &f, why);
    if (rc == 0)
        rc = env_file_write(f, buf_slice(&content).data, buf_len(&content), 0);
    if (rc == 0)
        rc = objstore_archive_put(a->store, name_of(claim, name), f, buf_len(&content), a->cancel,
                                  why);
    file_remove(a, f);
    buf_fini(&content);
    return rc;
}

int archive_claim_read(const struct archive_access *a, const struct archive_claim *claim,
                       struct wire_conf *out, struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];
    struct env_file *f = NULL;
    struct buf content;

    buf_init(&content, CONTENT_BYTES_MAX);
    int rc = file_create(a, &f, why);
    if (rc == 0)
        rc = objstore_archive_get(a->store, name_of(claim, name), f,
                                  READ_TIMEOUT_S * (int64_t)ENV_S_NS, a->cancel, why);
    env_file_close(f);
    if (rc == 0)
        rc = env_file_load(a->env, a->download_path, &content, why);
    if (rc == 0 &&
        (wire_conf_get(buf_slice(&content), out) || out->cluster_id != claim->cluster_id))
        rc = err_set(why, ERR_CORRUPT, "%s is damaged", name);
    file_remove(a, NULL);
    buf_fini(&content);
    return rc;
}

int archive_claim_remove(const struct archive_access *a, const struct archive_claim *claim,
                         struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];

    return objstore_archive_remove(a->store, name_of(claim, name), a->cancel, why);
}
