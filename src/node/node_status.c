/* node_status.c — copies the state of all modules for /status, /nodes, /readyz and /metrics. */
#include "node_root_int.h"
#include <rq/node/version.h>

static void status_members(const struct node *n, struct node_status *out)
{
    const struct wire_conf *conf = node_conf(n);

    for (uint32_t i = 0; conf && i < conf->count; i++) {
        const struct wire_member *m = &conf->members[i];
        uint32_t at = out->member_count++;
        while (at > 0 && strcmp(out->members[at - 1].name, m->name) > 0) {
            out->members[at] = out->members[at - 1];
            at--;
        }
        struct node_member_view *v = &out->members[at];
        memcpy(v->name, m->name, sizeof(v->name));
        memcpy(v->addr, m->addr, sizeof(v->addr));
        v->voter = m->voter;
        v->replica = m->replica;
        v->leader = m->id == n->view.leader;
        v->self = m->id == n->id && n->view.am_member; /* not its predecessor */
        v->has_moved = v->self && strcmp(m->addr, n->raft_addr) != 0;
        v->has_this_directory = m->store_id == n->store_id;
        v->connected = !v->self && peer_conns_to(n, m->id) != 0;
        v->versions = cluster_version_of_member(n, m->id);
        const char *other = v->self ? NULL : sqlite_build_other(n, m->id);
        v->build_differs = other != NULL;
        (void)snprintf(v->sqlite, sizeof(v->sqlite), "%s", other ? other : "");
        const char *plus = strchr(v->sqlite, '+');
        v->extensions_differ =
            other && strcmp(plus ? plus + 1 : "", db_extensions(n->env)->digest) != 0;
        member_lag_progress(n, m->id, v);
    }
}

static struct node_versions status_versions(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    struct node_versions v = {.current = cluster_version_committed(n),
                              .supported = n->config.replication.versions};
    uint64_t common = conf ? v.supported.max : 0;

    if (cluster_version_latest(n) > v.current)
        v.pending = cluster_version_latest(n);
    for (uint32_t i = 0; conf && i < conf->count; i++)
        common = min_u64(common, cluster_version_of_member(n, conf->members[i].id).max);
    v.available = (uint32_t)max_u64(common, v.current);
    return v;
}

static void status_behind(const struct node *n, struct node_status *out)
{
    struct wire_behind behind[RAFT_NODES_MAX];
    uint32_t count = member_lag_get(n, behind);

    for (uint32_t i = 0; i < count; i++) {
        const struct wire_member *m = node_member(n, behind[i].id);
        for (uint32_t k = 0; m && k < out->member_count; k++) {
            if (strcmp(out->members[k].name, m->name) != 0)
                continue;
            out->members[k].behind = behind[i].entries;
            out->members[k].behind_why = wire_behind_text(behind[i].why);
        }
    }
}

/* Returns 0 if the database is intact and can apply entries. */
static int database_obstacle(const struct database *d, struct err_text *why)
{
    if (repair_is_exclusive(d))
        return err_set(why, ERR_NOT_READY, "the database is being repaired: %.400s",
                       repair_damage(d));
    if (d->applied_index < d->former_index)
        return err_set(why, ERR_NOT_READY, "the database is being repaired from the log");
    if (d->obstacle.text[0])
        return err_set(why, ERR_NOT_READY, "%s", d->obstacle.text);
    return 0;
}

/* Returns 0 if the node is ready, apart from a pending restore. */
static int obstacle_of(const struct node *n, bool needs_leader, struct err_text *why)
{
    const struct wire_member *self = n->view.am_member ? node_member(n, n->id) : NULL;

    if (n->phase != NODE_OPEN)
        return err_set(why, ERR_NOT_READY, "the log and the database are not open");
    if (cluster_conflict_current(n) != NODE_CONFLICT_NONE)
        return err_set(why, ERR_NOT_READY, "%s", cluster_conflict_text(n));
    const int rc = database_obstacle(n->default_db, why);
    if (rc)
        return rc;
    if (needs_leader && n->view.leader == 0)
        return err_set(why, ERR_NO_LEADER, "no leader is known");
    if (n->fetch_step != FETCH_IDLE)
        return err_set(why, ERR_NOT_READY, "this node is behind, and receives a snapshot");
    const uint64_t applied = database_applied_index(n);
    if (applied < n->start->recovered.last_index &&
        applied < n->view.last_index) /* a leader may have removed entries */
        return err_set(why, ERR_NOT_READY,
                       "entries of the log from before the start are being applied: %llu of %llu",
                       (unsigned long long)applied,
                       (unsigned long long)n->start->recovered.last_index);
    if (applied < NODE_AWAIT_INDEX && n->view.last_index == 0)
        return err_set(why, ERR_NOT_READY,
                       "this node has not joined or formed a cluster yet; its log output says why");
    if (applied < NODE_AWAIT_INDEX)
        return err_set(why, ERR_NOT_READY, "the first entries of the log are not applied yet");
    if (!self || !(self->voter || self->replica))
        return err_set(why, ERR_NOT_READY, "this node is joining or leaving, and does not vote");
    return 0;
}

bool node_is_ready(const struct node *n)
{
    struct err_text why;

    return obstacle_of(n, true, &why) == 0 && !node_awaits_restore(n);
}

bool node_lacks_data(const struct node *n, struct err_text *why)
{
    if (obstacle_of(n, false, why) != 0)
        return true;
    return node_awaits_restore(n) && err_set(why, ERR_NOT_READY, NODE_AWAITS_RESTORE_TEXT) != 0;
}

static void status_leader(const struct node *n, struct node_status *out)
{
    const struct wire_member *m = node_member(n, n->view.leader);

    out->has_leader = n->view.leader != 0;
    if (!m)
        return;
    memcpy(out->leader_name, m->name, sizeof(out->leader_name));
    memcpy(out->leader_addr, m->addr, sizeof(out->leader_addr));
    if (m->id == n->id)
        memcpy(out->leader_api_url, n->api_url, sizeof(out->leader_api_url));
    EACH_PEER_CONN (n, k)
        if (k->id == m->id)
            memcpy(out->leader_api_url, k->api_url, sizeof(out->leader_api_url));
}

/* Age of the last contact with the leader: 0 on the leader, -1 never. */
static int64_t status_contact_ns(const struct node *n)
{
    if (n->view.role == RAFT_LEADER)
        return 0;
    if (n->view.leader_contact_ms == 0)
        return -1;
    uint64_t ms = node_now_ms(n) - n->view.leader_contact_ms;
    return (int64_t)((ms ? ms : 1) * ENV_MS_NS); /* 0 would mean the leader */
}

void node_counters_get(const struct node *n, struct node_counters *out)
{
    *out = n->counters;
    peer_counters_get(n->peers, &out->peers);
    if (!node_raft(n))
        return; /* the job that opens the node is writing the rest */
    EACH_DATABASE (n, d) {
        node_counters_add(d, out);
        write_module_counters_add(d, &out->writers);
    }
    out->databases.count = n->catalog.count - 1; /* /status has `default` elsewhere */
    out->databases.open = n->databases.count;
    out->databases.saved_index = n->saved.index;
    for (uint32_t i = 1; i < n->catalog.count; i++)
        out->databases.bytes += n->catalog.by_id[i]->database.local.bytes;
}

uint64_t node_database_disk_bytes(const struct node *n)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < n->catalog.count; i++) {
        const struct catalog_record *record = n->catalog.by_id[i];
        const struct database_slot *s = record->ctx;
        if (record->database.id == WIRE_DEFAULT_ID && !n->config.db.on_disk)
            continue;
        if (s && s->database && s->database->phase == NODE_OPEN)
            bytes += s->database->state.main_bytes + s->database->state.wal_bytes;
        else
            bytes += record->database.local.bytes;
    }
    return bytes;
}

/* The fields of /status that describe one database. As in rqlite, they are those of `default`. */
static void status_database(const struct database *d, struct node_status *out)
{
    snapshot_module_status(d, out);
    out->db = d->state;
    out->checksum_index =
        database_slot_is_empty(d->slot) ? database_current_index(d) : d->applied_index;
    out->db_settings = d->db_settings;
    out->applied_wall_ns = log_apply_wall_ns(d);
    out->writer_busy = database_gate_has(d, USER_APPLY) || !writer_is_free(d);
    out->database_access = database_access_name(d);
}

void node_status_get(const struct node *n, struct node_status *out)
{
    memset(out, 0, sizeof(*out));
    out->open = n->phase == NODE_OPEN;
    if (!node_raft(n))
        return; /* the job that opens the node is writing the other fields */
    memcpy(out->name, n->name, sizeof(out->name));
    out->log.append_count_max = n->config.replication.append_count_max;
    out->cluster_id = node_has_cluster(n) ? n->cluster_id : 0;
    out->store_id = n->store_id;
    const struct raft_view *v = &n->view;
    out->role = v->role;
    out->voter = v->am_voter;
    out->log.recovered = node_conf(n) && node_conf(n)->former[0].cluster_id != 0;
    out->term = v->hard.term;
    out->commit_index = v->commit_index;
    out->applied_index = database_applied_index(n);
    out->last_log_index = v->last_index;
    out->last_log_term = v->last_term;
    out->conf_index = v->conf_index;
    out->versions = status_versions(n);
    out->leader_contact_ns = status_contact_ns(n);
    out->conflict = cluster_conflict_current(n);
    out->conflict_text = cluster_conflict_text(n);
    if (obstacle_of(n, true, &out->not_ready) == 0) {
        out->awaits_restore = node_awaits_restore(n);
        out->ready = !out->awaits_restore;
        if (out->awaits_restore)
            (void)err_set(&out->not_ready, ERR_NOT_READY, NODE_AWAITS_RESTORE_TEXT);
    }
    replication_module_status(n, out);
    request_module_status(n, out);
    write_module_status(n, out);

    const char *damage = repair_damage(n->default_db);
    out->repair.state = damage[0] || database_watch_has_damage(n) ? NODE_DAMAGED : NODE_WHOLE;
    out->repair.text = damage[0] ? damage : database_watch_trouble(n);

    read_module_status(n, out);

    status_database(n->default_db, out);
    status_leader(n, out);
    status_members(n, out);
    status_behind(n, out);
}

const struct node_config *node_config_get(const struct node *n)
{
    return &n->config;
}
