/* command_members.c — dot-commands that list or compare all nodes. */
#include "command.h"

#include "members.h"
#include "progress.h"
#include "repeat.h"

#include <inttypes.h>
#include <rq/util/text.h>

enum { TABLE_BYTES_MAX = 1 << 22, VERIFY_TRIES = 20, VERIFY_PAUSE_MS = 100 };

/* ---- .hosts ---------------------------------------------------------------------------------- */

static const char *role_of(const struct members_node *n)
{
    if (n->leader)
        return "leader";
    return n->voter ? "follower" : "read replica";
}

/* Appends the values of one node as a JSON array. */
static void row_put(struct buf *json, const struct members_node *n, uint64_t commit_index)
{
    const char *const texts[] = {n->id, n->address, role_of(n), n->has_status ? "ok" : n->state};

    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        (void)buf_append_byte(json, i == 0 ? '[' : ',');
        print_json_string(json, slice_str(texts[i]));
    }
    if (!n->has_status) {
        (void)buf_append_str(json, ",null,null,null]");
        return;
    }
    (void)buf_append_byte(json, ',');
    print_json_string(json, slice_str(n->version));
    (void)buf_printf(json, ",%" PRIu64 ",%" PRIu64 "]",
                     commit_index > n->applied_index ? commit_index - n->applied_index : 0,
                     n->db_bytes);
}

static void table_write(struct session *s, const struct members *m)
{
    uint64_t commit_index = 0;
    struct buf json;

    for (size_t i = 0; i < m->count; i++)
        if (m->nodes[i].commit_index > commit_index)
            commit_index = m->nodes[i].commit_index;
    buf_init(&json, TABLE_BYTES_MAX);
    (void)buf_append_str(&json, "{\"columns\":[\"id\",\"address\",\"role\",\"status\","
                                "\"version\",\"lag\",\"db_bytes\"],\"values\":[");
    for (size_t i = 0; i < m->count; i++) {
        row_put(&json, &m->nodes[i], commit_index);
        (void)buf_append_str(&json, i + 1 < m->count ? "," : "]}");
    }
    session_write_table(s, buf_slice(&json));
    buf_fini(&json);
}

static void hosts_show(struct session *s, struct slice title)
{
    struct members *m = members_fetch(s, true);
    (void)title;

    if (m && members_fetch_status(s, m))
        table_write(s, m);
    mem_free(m);
}

void command_hosts(struct session *s, const struct statement_words *w)
{
    const struct slice title = slice_str("nodes");
    struct slice rest = w->raw;
    const struct repeat r = repeat_take(&rest);

    if (rest.len > 0)
        session_error(s, "invalid option '%s'. Use .hosts [SECONDS [COUNT]]", w->all);
    else if (w->count == 0)
        hosts_show(s, title);
    else
        repeat_run(s, r, hosts_show, title);
}

/* ---- checksums ------------------------------------------------------------------------------- */

/* Prints whether the nodes have the same checksum. Returns false, and prints nothing, if that is
 * undecided because their checksums are of different indexes; the caller then asks them again. */
static bool checksums_compare(struct session *s, const struct members *m)
{
    const struct members_node *first = m->nodes;
    bool same_index = true;

    for (const struct members_node *n = first; n < first + m->count; n++) {
        if (n->checksum[0] == '\0' ||
            n->checksum[strspn(n->checksum, "0123456789abcdef")] != '\0') {
            session_error(s, "node %s cannot be compared: %s", n->id,
                          n->has_status ? "its status has no checksum" : n->state);
            return true;
        }
        for (const struct members_node *other = first; other < n; other++)
            if (other->checksum_index == n->checksum_index &&
                strcmp(other->checksum, n->checksum) != 0) {
                session_error(s, "the nodes %s and %s differ at index %" PRIu64 ": see .status",
                              other->id, n->id, n->checksum_index);
                return true;
            }
        same_index = same_index && n->checksum_index == first->checksum_index;
    }
    if (same_index)
        (void)printf("%zu of %zu nodes have the checksum %s at index %" PRIu64 "\n", m->count,
                     m->count, first->checksum, first->checksum_index);
    return same_index;
}

void command_verify(struct session *s, const struct statement_words *w)
{
    if (w->count > 0) {
        session_error(s, "the comparison of one table is not supported yet");
        return;
    }
    if (strcmp(text_or(client_database(s->client), "default"), "default") != 0) {
        session_error(s, "the nodes report only the checksum of the database default");
        return;
    }
    struct members *m = members_fetch(s, true);
    for (int tries = 1; m && members_fetch_status(s, m) && !checksums_compare(s, m); tries++) {
        if (tries == VERIFY_TRIES) {
            session_error(s, "the nodes are not at the same index: repeat this without writes");
            break;
        }
        repeat_pause_until(progress_clock_ms() + VERIFY_PAUSE_MS);
    }
    mem_free(m);
}
