/* command_members.c — dot-commands that list or compare all nodes. */
#include "command.h"

#include "members.h"
#include "progress.h"
#include "repeat.h"

#include <inttypes.h>
#include <rq/util/text.h>

enum { TABLE_BYTES_MAX = 1 << 22, VERIFY_TRIES = 20, VERIFY_PAUSE_MS = 100 };

/* ---- tables ---------------------------------------------------------------------------------- */

/* Appends the values after the ID as JSON. */
typedef void row_fn(struct buf *json, const struct members *m, const struct members_node *n);

/* Prints one row per node in the current output mode. columns: JSON strings with commas. */
static void table_show(struct session *s, const struct members *m, const char *columns, row_fn *row)
{
    struct buf json;

    buf_init(&json, TABLE_BYTES_MAX);
    (void)buf_printf(&json, "{\"columns\":[\"id\",%s],\"values\":[", columns);
    for (size_t i = 0; i < m->count; i++) {
        (void)buf_append_byte(&json, '[');
        print_json_string(&json, slice_str(m->nodes[i].id));
        (void)buf_append_byte(&json, ',');
        row(&json, m, &m->nodes[i]);
        (void)buf_append_str(&json, i + 1 < m->count ? "]," : "]]}");
    }
    session_write_table(s, buf_slice(&json));
    buf_fini(&json);
}

static void hosts_row(struct buf *json, const struct members *m, const struct members_node *n)
{
    const char *role = n->voter ? "follower" : "read replica";
    (void)m;

    print_json_string(json, slice_str(n->address));
    (void)buf_printf(json, ",\"%s\",%s", n->leader ? "leader" : role,
                     n->reachable ? "true" : "false");
}

void command_hosts(struct session *s, const struct statement_words *w)
{
    struct members *m = members_fetch(s, true);
    (void)w;

    if (m)
        table_show(s, m, "\"address\",\"role\",\"reachable\"", hosts_row);
    mem_free(m);
}

static void top_row(struct buf *json, const struct members *m, const struct members_node *n)
{
    uint64_t highest = n->applied_index;

    print_json_string(json, slice_str(n->state));
    if (!n->has_status) {
        (void)buf_append_str(json, ",null,null,null,null,null");
        return;
    }
    for (size_t i = 0; i < m->count; i++)
        highest = m->nodes[i].commit_index > highest ? m->nodes[i].commit_index : highest;
    (void)buf_append_byte(json, ',');
    print_json_string(json, slice_str(n->version));
    (void)buf_printf(json, ",%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",%" PRIu64, n->applied_index,
                     highest - n->applied_index, n->db_bytes, n->wal_bytes);
}

static void top_show(struct session *s, struct slice title)
{
    struct members *m = members_fetch(s, true);
    (void)title;

    if (m && members_fetch_status(s, m))
        table_show(s, m, "\"state\",\"version\",\"applied\",\"lag\",\"db_bytes\",\"wal_bytes\"",
                   top_row);
    mem_free(m);
}

void command_top(struct session *s, const struct statement_words *w)
{
    struct slice rest = w->raw;
    const struct repeat r = repeat_take(&rest);

    if (rest.len > 0)
        session_error(s, "invalid option '%s'. Use .top [SECONDS [COUNT]]", w->all);
    else
        repeat_run(s, r, top_show, slice_str("nodes"));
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
