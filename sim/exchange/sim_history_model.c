/* sim_history_model.c — makes random writes one after the other, and keeps the index, time, user,
 * text and effect of each. That list predicts /db/history, /db/changes, and the database that a
 * restore gives for any index or time. Meanwhile leadership moves, and the logs are compacted, so
 * that the older part of the history comes from the archive. */
#include "sim_api_model.h"
#include <inttypes.h>
#include <time.h>

enum { WRITES = 60, TABLES = 2, ROWS = 3, QUERIES = 40, RESTORES = 9, TIME_MAX = 48 };

/* One name is a prefix of the other. */
static const char *const tables[TABLES] = {"pet", "pets"}, *const users[] = {"al", "alice"};

struct write {
    uint64_t index, ms;
    const char *user, *table;
    char sql[64], event[192];
    unsigned values[TABLES][ROWS + 1]; /* afterwards, by rowid; 0: no row */
};

static uint64_t wall_ms(const struct sim_player *p)
{
    return (uint64_t)host_wall_ns(p->sim->servers[0].host) / ENV_MS_NS;
}

/* in_zone: as a local time, two and a half hours west of UTC. */
static const char *time_text(uint64_t ms, bool in_zone, char out[TIME_MAX])
{
    const time_t seconds = (time_t)(ms / 1000) - (in_zone ? 9000 : 0);
    struct tm t;
    const size_t len = strftime(out, TIME_MAX, "%Y-%m-%dT%H:%M:%S", gmtime_r(&seconds, &t));

    (void)snprintf(out + len, TIME_MAX - len, ".%03u%s", (unsigned)(ms % 1000),
                   in_zone ? "-02:30" : "Z");
    return out;
}

static bool coin(struct sim_player *p)
{
    return prng_below(&p->rng, 2) == 0;
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* w has the values before the write. */
static void write_draw(struct sim_player *p, struct write *w, unsigned value)
{
    const unsigned table = coin(p), id = (unsigned)prng_range(&p->rng, 1, ROWS);
    const unsigned old = w->values[table][id];

    w->user = users[coin(p)];
    w->table = tables[table];
    w->values[table][id] = value;
    if (old == 0) {
        (void)snprintf(w->sql, sizeof(w->sql), "INSERT INTO %s(rowid,v) VALUES(%u,%u)", w->table,
                       id, value);
        (void)snprintf(w->event, sizeof(w->event), "\"new_row_id\":%u,\"after\":{\"v\":%u}", id,
                       value);
    } else if (coin(p)) {
        (void)snprintf(w->sql, sizeof(w->sql), "UPDATE %s SET v=%u WHERE v=%u", w->table, value,
                       old);
        (void)snprintf(
            w->event, sizeof(w->event),
            "\"new_row_id\":%u,\"old_row_id\":%u,\"before\":{\"v\":%u},\"after\":{\"v\":%u}", id,
            id, old, value);
    } else {
        (void)snprintf(w->sql, sizeof(w->sql), "DELETE FROM %s WHERE v=%u", w->table, old);
        (void)snprintf(w->event, sizeof(w->event), "\"old_row_id\":%u,\"before\":{\"v\":%u}", id,
                       old);
        w->values[table][id] = 0;
    }
}

/* The time of a write comes from the history, and must be within its last request. */
static void write_send(struct sim_player *p, struct write *w)
{
    const bool in_transaction = coin(p);
    char time[TIME_MAX];

    sim_player_run(p, "always Authorization: Bearer %s:s\nwait 0.05s", w->user);
    if (in_transaction)
        sim_player_run(p, "{begin write}\n{begun a}\n{in {a}} | [\"%s\"]\n{done}\nwait 0.05s",
                       w->sql);
    w->ms = wall_ms(p);
    if (in_transaction)
        sim_player_run(p, "{in {a}/commit?raft_index}");
    else
        sim_player_run(p, "POST /db/%s?raft_index | [\"%s\"]", coin(p) ? "execute" : "request",
                       w->sql);
    sim_player_run(p, "200\nhas \"raft_index\":<int:index>");
    w->index = sim_player_number(p, "index");
    const uint64_t end_ms = wall_ms(p) + 1;
    sim_player_run(p, "settle\nGET /db/history?limit=1\n200\nhas \"index\":{index},");
    const char *history = sim_text_str(&p->response.body);
    while (w->ms <= end_ms && !strstr(history, time_text(w->ms, false, time)))
        w->ms++;
    if (w->ms > end_ms)
        sim_player_fail(p, "the time of a write", "one during its request", history);
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* Follows "next" through all pages of one random search. */
static void history_check(struct sim_player *p, const struct write *all)
{
    static const char *const matches[][2] = {
        {"pet", "PET"}, {"pets", "pets"}, {"DELETE", "delete"}, {"1)", "1)"}};
    const char *const *match = matches[prng_below(&p->rng, 4)];
    const char *user = coin(p) ? users[coin(p)] : "";
    const uint64_t limit = PICK(&p->rng, 3, 7, 50);
    size_t left = coin(p) ? WRITES : prng_below(&p->rng, WRITES);
    uint64_t until_ms = all[coin(p) ? WRITES - 1 : prng_below(&p->rng, WRITES)].ms;
    char time[TIME_MAX];

    until_ms -= coin(p);
    sim_player_run(p, "define next %" PRIu64, left < WRITES ? all[left].index : 1000000);
    for (uint64_t count = limit; count == limit;) {
        struct sim_text page = {0};
        for (count = 0; left > 0 && count < limit;) {
            const struct write *w = &all[--left];
            if (w->ms <= until_ms && strstr(w->sql, match[0]) && (!*user || user == w->user))
                sim_text_add(
                    &page,
                    "%s{\"index\":%" PRIu64 ",\"time\":\"%s\",\"user\":\"%s\",\"sql\":\"%s\"}",
                    count++ ? "," : "", w->index, time_text(w->ms, false, time), w->user, w->sql);
        }
        sim_player_run(p,
                       "GET /db/history?limit=%" PRIu64 "&before={next}&match=%s&user=%s&until=%s\n"
                       "200 | {\"commands\":[%s],\"%s\":<int:next>}",
                       limit, match[1], user, time_text(until_ms, coin(p), time),
                       sim_text_str(&page), count == limit ? "<text>" : "first_index");
        if (strstr(sim_text_str(&p->response.body), "first_index"))
            sim_player_run(p, "define next 1"); /* then the model must have no further match */
        sim_text_free(&page);
    }
}

static void changes_check(struct sim_player *p, const struct write *all)
{
    const size_t after = prng_below(&p->rng, WRITES - 1);
    const char *table = coin(p) ? all[WRITES - 1].table : NULL;
    struct sim_text lines = {0};

    for (const struct write *w = all + after + 1; w < all + WRITES; w++)
        if (!table || table == w->table)
            sim_text_add(&lines,
                         "{\"index\":%" PRIu64 ",\"commit_timestamp\":<13 digits>,\"events\":"
                         "[{\"op\":\"%.6s\",\"table\":\"%s\",%s}]}⏎",
                         w->index, w->sql, w->table, w->event);
    sim_player_run(p, "GET /db/changes?nofollow&after=%" PRIu64 "&tables=%s\n200 | %s",
                   all[after].index, table ? table : "PETS,x,Pet", sim_text_str(&lines));
    sim_player_run(p, "GET /db/changes?nofollow&after=%" PRIu64 "\n200\nhas timestamp\":<int:ms>",
                   all[after].index);
    if (all[after + 1].ms - sim_player_number(p, "ms") > 1) /* the history rounds up */
        sim_player_fail(p, "commit_timestamp", "the time of the history",
                        sim_text_str(&p->response.body));
    sim_text_free(&lines);
}

static void restore_check(struct sim_player *p, const char *flag, const char *target,
                          const struct write *last)
{
    sim_player_run(p,
                   "launch -auto-restore=/etc/backup.json -restore-%s=%s\n"
                   "to stranger\nwithin 20s\nGET /readyz\n200",
                   flag, target);
    for (size_t t = 0; t < TABLES; t++)
        sim_player_run(
            p,
            "to stranger\n{read {series 3} SELECT ifnull(v,0) FROM c LEFT JOIN %s t ON t.rowid=i}\n"
            "{rows [%u],[%u],[%u]}",
            tables[t], last->values[t][1], last->values[t][2], last->values[t][3]);
}

static void restores_check(struct sim_player *p, const struct write *all)
{
    char target[TIME_MAX];

    for (int i = 0; i < RESTORES; i++) {
        const struct write *w = &all[prng_below(&p->rng, WRITES - 1)];
        if (i % 3 == 0)
            (void)snprintf(target, sizeof(target), "%" PRIu64, w->index);
        else /* the first and the last millisecond with that state */
            (void)time_text(i % 3 == 1 ? w->ms : w[1].ms - 1, coin(p), target);
        restore_check(p, i % 3 == 0 ? "index" : "to", target, w);
    }
    restore_check(p, "to", "latest", &all[WRITES - 1]);
    /* An idle cluster records ever more seldom that nothing has changed, unless it is asked to. */
    restore_check(p, "to", time_text(all[WRITES - 1].ms + 1000, false, target), &all[WRITES - 1]);
    sim_player_run(p, "to leader\nPOST /auto-backup\n200");
    restore_check(p, "to", time_text(wall_ms(p) - 2000, false, target), &all[WRITES - 1]);
    sim_player_run(p,
                   "launch -auto-restore=/etc/backup.json -restore-to=%s\n"
                   "fails <any>failed to restore from the archive<any>\n"
                   "launch -auto-restore=/etc/backup.json -restore-index={index+1}\n"
                   "fails <any>failed to restore from the archive<any>",
                   time_text(wall_ms(p) + 60000, false, target));
}

void sim_history_model_run(struct sim_player *p)
{
    struct write all[WRITES] = {{0}};

    for (unsigned i = 0; i < WRITES; i++) {
        if (i > 0)
            all[i] = all[i - 1];
        if (i % 20 == 10)
            sim_player_run(p, "elect self");
        for (int k = 0; k < 2 && i == WRITES - 15; k++)
            sim_player_run(p, "wait 2s\nto %s\nPOST /snapshot?trailing_logs=1\n200 or 204",
                           k ? "leader" : "third");
        write_draw(p, &all[i], i + 1);
        write_send(p, &all[i]);
    }
    sim_player_run(p, "wait 3s");
    for (int i = 0; i < QUERIES; i++) {
        history_check(p, all);
        changes_check(p, all);
    }
    restores_check(p, all);
}
