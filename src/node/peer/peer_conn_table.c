/* peer_conn_table.c — the connections of a set, ordered by number. */
#include "peer_int.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>

struct peer_conn_state *peer_conn_table_add(struct peer_set *s)
{
    if (s->conn_count == s->conn_cap) {
        size_t cap = s->conn_cap ? s->conn_cap * 2 : 16;
        struct peer_conn_state **grown =
            mem_realloc(s->conns, mem_array_bytes(cap, sizeof(struct peer_conn_state *)));
        if (!grown)
            return NULL;
        s->conns = grown;
        s->conn_cap = cap;
    }
    struct peer_conn_state *conn = mem_zalloc(sizeof(*conn));
    if (!conn)
        return NULL;
    conn->set = s;
    conn->number = ++s->last_number;
    s->conns[s->conn_count++] = conn;
    return conn;
}

/* Returns the position of the first connection whose number is >= number. */
static size_t place_of(const struct peer_set *s, peer_conn number)
{
    size_t low = 0, high = s->conn_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (s->conns[middle]->number < number)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct peer_conn_state *peer_conn_table_find(const struct peer_set *s, peer_conn number)
{
    size_t at = place_of(s, number);
    return at < s->conn_count && s->conns[at]->number == number ? s->conns[at] : NULL;
}

void peer_conn_table_remove(struct peer_conn_state *conn)
{
    struct peer_set *s = conn->set;
    size_t at = place_of(s, conn->number);

    ASSERT(at < s->conn_count);
    ASSERT(s->conns[at] == conn);
    s->conn_count--;
    memmove(&s->conns[at], &s->conns[at + 1],
            (s->conn_count - at) * sizeof(struct peer_conn_state *));
    env_timer_disarm(&conn->timer);
    buf_fini(&conn->in);
    buf_fini(&conn->out);
    mem_free(conn);
}

void peer_conn_table_finish(struct peer_set *s)
{
    if (!s->stopping || !s->stopped || s->conn_count > 0 || s->turned_away > 0)
        return;
    ASSERT(!s->listener);
    void (*stopped)(void *) = s->stopped;
    s->stopped = NULL; /* call it only once */
    env_timer_disarm(&s->stop_timer);
    stopped(s->stopped_ctx);
}
