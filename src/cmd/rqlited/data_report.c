/* data_report.c — the output of `rqlited data` (data_report.h). */
#include "data_report.h"
#include "output_folder.h"

#include <rq/http.h>
#include <rq/util/date.h>
#include <rq/util/text.h>
#include <rq/wire/delta.h>

#include <inttypes.h>
#include <stdio.h>

static const char *const state_names[] = {
    [OFFLINE_UNCHECKED] = "unchecked", [OFFLINE_COMPLETE] = "complete",
    [OFFLINE_OUTDATED] = "outdated",   [OFFLINE_DAMAGED] = "damaged",
    [OFFLINE_MISSING] = "missing",     [OFFLINE_UNFILLED] = "unfilled"};

const char *data_report_file_name(const struct offline_database *d, char out[DATA_FILE_NAME_BYTES])
{
    if (d->state == OFFLINE_COMPLETE)
        (void)snprintf(out, DATA_FILE_NAME_BYTES, "%s.sqlite", d->record.name);
    else
        (void)snprintf(out, DATA_FILE_NAME_BYTES, "%s.%s.sqlite", d->record.name,
                       state_names[d->state]);
    return out;
}

static bool is_self(const struct offline_node *n, const struct wire_member *m)
{
    return m->store_id != 0 && m->store_id == n->identity.store_id;
}

/* ---- entries that are not known to be committed ---------------------------------------------- */

struct entry_summary {
    uint64_t term, database_id; /* id UINT64_MAX: none */
    char time[DATE_WALL_TEXT_MAX], database[WIRE_DATABASE_MAX + 1], text[200];
};

static void delta_summarize(struct entry_summary *s, const struct wire_cmd *cmd)
{
    struct wire_delta delta;
    struct slice user, sql;

    wire_delta_open(cmd, &delta);
    (void)snprintf(s->text, sizeof(s->text), "(pages of a transaction)");
    for (size_t len = 0;
         len < sizeof(s->text) && wire_delta_next_command(&delta.commands, &user, &sql);)
        len += (size_t)snprintf(s->text + len, sizeof(s->text) - len, "%s%.*s", len ? "; " : "",
                                (int)sql.len, (const char *)sql.data);
    for (char *c = s->text; *c != '\0'; c++) /* a client's text must not control the terminal */
        if ((unsigned char)*c < ' ' || *c == 0x7F)
            *c = ' ';
}

static int entry_visit(void *ctx, uint64_t index, const struct wire_entry *e)
{
    static const char *const operations[] = {[WIRE_CATALOG_CREATE] = "(create the database)",
                                             [WIRE_CATALOG_ALTER] = "(alter the database)",
                                             [WIRE_CATALOG_DROP] = "(drop the database)",
                                             [WIRE_CATALOG_SOURCE] = "(part of a restore)",
                                             [WIRE_CATALOG_GRANT] = "(grant the lease)",
                                             [WIRE_CATALOG_REVOKE] = "(end the lease)",
                                             [WIRE_CATALOG_MIGRATE] = "(change its migration)"};
    struct entry_summary *s = ctx;
    struct wire_catalog_change change;
    struct wire_cmd cmd;
    const char *text = e->kind == RAFT_ENTRY_CONF ? "(members)" : "(no change)";

    (void)index;
    s->term = e->term;
    if (e->kind == RAFT_ENTRY_NORMAL) {
        if (wire_cmd_open(e->payload, true, &cmd) != 0)
            return ERR_CORRUPT;
        (void)date_wall_text(cmd.wall_ns, false, s->time);
        s->database_id = wire_cmd_database(e->payload);
        if (cmd.kind == WIRE_CMD_DELTA) {
            delta_summarize(s, &cmd);
            return 0;
        }
        if (wire_cmd_loads(&cmd))
            text = "(part of a load)";
        if (cmd.kind == WIRE_CMD_CATALOG && wire_catalog_change_get(cmd.body, &change) == 0) {
            s->database_id = UINT64_MAX;
            (void)text_copy(s->database, sizeof(s->database), change.name);
            text = operations[change.operation];
        }
    }
    (void)text_copy(s->text, sizeof(s->text), slice_str(text));
    return 0;
}

static struct entry_summary entry_summarize(const struct data_report *r, uint64_t index)
{
    struct entry_summary s = {.database_id = UINT64_MAX, .text = "(lost)"};

    (void)!offline_entry(r->offline, index, entry_visit, &s);
    const struct offline_database *d = offline_database_of_id(r->offline, s.database_id);
    if (d)
        memcpy(s.database, d->record.name, sizeof(s.database));
    return s;
}

/* ---- text ------------------------------------------------------------------------------------ */

static void log_print(const struct data_report *r)
{
    const struct offline_node *n = offline_node(r->offline);

    if (n->last_index < n->first_index) {
        subcommand_print(r->call, "Log      empty\n");
        return;
    }
    subcommand_print(r->call, "Log      entries %" PRIu64 " to %" PRIu64 " (term %" PRIu64 ")",
                     n->first_index, n->last_index, n->last_term);
    if (n->committed_index == n->last_index) {
        subcommand_print(r->call, ", all committed\n");
        return;
    }
    subcommand_print(
        r->call, "; %" PRIu64 " to %" PRIu64 " are not known to be committed, and are %s\n",
        n->committed_index + 1, n->last_index, r->only_committed ? "left out" : "included");
    for (uint64_t i = n->committed_index + 1; r->lists_entries && i <= n->last_index; i++) {
        const struct entry_summary s = entry_summarize(r, i);
        subcommand_print(r->call, "         %" PRIu64 "  term %" PRIu64 "  %s  %s  %s\n", i, s.term,
                         text_or(s.time, "-"), text_or(s.database, "-"), s.text);
    }
}

static void findings_print(const struct data_report *r, enum offline_finding kind,
                           const char *label)
{
    struct slice rest = buf_slice(&r->findings[kind]);

    if (rest.len > 0)
        subcommand_print(r->call, "\n");
    while (rest.len > 0)
        subcommand_print(r->call, "%s: %s\n", label, (const char *)text_cut(&rest, '\0').data);
}

void data_report_print(const struct data_report *r)
{
    const struct offline_node *n = offline_node(r->offline);
    char file[DATA_FILE_NAME_BYTES];

    subcommand_print(r->call, "Cluster  %016" PRIx64 ", term %" PRIu64 "\n", n->identity.cluster_id,
                     n->term);
    for (uint32_t i = 0; i < n->conf.count; i++) {
        const struct wire_member *m = &n->conf.members[i];
        subcommand_print(r->call, "Member   %s at %s, %s%s\n", m->name, m->addr,
                         m->voter ? "voter" : "non-voter", is_self(n, m) ? " (this node)" : "");
    }
    log_print(r);
    subcommand_print(r->call, "\n%-20s %10s %13s %12s  STATE\n", "DATABASE", "SNAPSHOT",
                     "LATER ENTRIES", "BYTES");
    for (uint32_t i = r->first; i < r->end; i++) {
        const struct offline_database *d = offline_database(r->offline, i);
        subcommand_print(r->call, "%-20s %10" PRIu64 " %13" PRIu64 " %12" PRIu64 "  %s",
                         d->record.name, d->snapshot_index, d->entry_count, d->bytes,
                         state_names[d->state]);
        if (r->has_files && offline_has_content(d))
            subcommand_print(r->call, ", in %s", data_report_file_name(d, file));
        subcommand_print(r->call, "\n");
    }
    findings_print(r, OFFLINE_NOTE, "Note");
    findings_print(r, OFFLINE_PROBLEM, "Problem");
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static void members_write(const struct offline_node *n, struct json_writer *w)
{
    json_key_str(w, "members");
    json_array_begin(w);
    for (uint32_t i = 0; i < n->conf.count; i++) {
        const struct wire_member *m = &n->conf.members[i];
        json_object_begin(w);
        json_put_text(w, "id", m->name);
        json_put_text(w, "addr", m->addr);
        json_put_bool(w, "voter", m->voter);
        json_put_bool(w, "self", is_self(n, m));
        json_object_end(w);
    }
    json_array_end(w);
}

static void log_write(const struct data_report *r, struct json_writer *w)
{
    const struct offline_node *n = offline_node(r->offline);

    json_key_str(w, "log");
    json_object_begin(w);
    json_put_u64(w, "first_index", n->first_index);
    json_put_u64(w, "last_index", n->last_index);
    json_put_u64(w, "last_term", n->last_term);
    json_put_u64(w, "committed_index", n->committed_index);
    json_put_bool(w, "only_committed", r->only_committed);
    if (r->lists_entries) {
        json_key_str(w, "not_known_committed");
        json_array_begin(w);
        for (uint64_t i = n->committed_index + 1; i <= n->last_index; i++) {
            const struct entry_summary s = entry_summarize(r, i);
            json_object_begin(w);
            json_put_u64(w, "index", i);
            json_put_u64(w, "term", s.term);
            json_put_text(w, "time", s.time);
            json_put_text(w, "database", s.database);
            json_put_text(w, "text", s.text);
            json_object_end(w);
        }
        json_array_end(w);
    }
    json_object_end(w);
}

static void switch_write(struct json_writer *w, const char *key, uint8_t value)
{
    if (value == 0 || value == WIRE_SWITCH_AUTO)
        json_put_text(w, key, "auto");
    else
        json_put_bool(w, key, value == WIRE_SWITCH_ON);
}

static void database_write(const struct data_report *r, const struct offline_database *d,
                           struct json_writer *w)
{
    char file[DATA_FILE_NAME_BYTES];

    json_object_begin(w);
    json_put_text(w, "name", d->record.name);
    json_put_u64(w, "id", d->record.id);
    json_put_text(w, "state", state_names[d->state]);
    json_put_u64(w, "index", d->index);
    json_put_u64(w, "size", d->bytes);
    json_put_u64(w, "snapshot_index", d->snapshot_index);
    json_put_u64(w, "later_entries", d->entry_count);
    if (r->has_files && offline_has_content(d))
        json_put_text(w, "file", data_report_file_name(d, file));
    if (r->has_files &&
        d->state != OFFLINE_COMPLETE) /* for the shell: NAME.sqlite does not exist */
        json_put_bool(w, "missing", true);
    output_folder_record_write(&d->record, w);
    if (wire_settings_pack(d->settings) != 0) {
        json_key_str(w, "settings");
        json_object_begin(w);
        switch_write(w, "foreign_keys", d->settings.foreign_keys);
        json_put_u64(w, "real_digits", d->settings.real_digits);
        switch_write(w, "maintenance", d->settings.maintenance);
        switch_write(w, "concurrent_transactions", d->settings.concurrent_transactions);
        json_object_end(w);
    }
    json_object_end(w);
}

static void findings_write(const struct buf *texts, const char *key, struct json_writer *w)
{
    json_key_str(w, key);
    json_array_begin(w);
    for (struct slice rest = buf_slice(texts); rest.len > 0;)
        json_string(w, text_cut(&rest, '\0'));
    json_array_end(w);
}

void data_report_write(const struct data_report *r, struct json_writer *w)
{
    const struct offline_node *n = offline_node(r->offline);
    char cluster[sizeof("0123456789abcdef")];

    (void)snprintf(cluster, sizeof(cluster), "%016" PRIx64, n->identity.cluster_id);
    json_put_text(w, "cluster", cluster);
    json_put_u64(w, "term", n->term);
    members_write(n, w);
    log_write(r, w);
    json_key_str(w, "databases");
    json_array_begin(w);
    for (uint32_t i = r->first; i < r->end; i++)
        database_write(r, offline_database(r->offline, i), w);
    json_array_end(w);
    findings_write(&r->findings[OFFLINE_NOTE], "notes", w);
    findings_write(&r->findings[OFFLINE_PROBLEM], "problems", w);
}
