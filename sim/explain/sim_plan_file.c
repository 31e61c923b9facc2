/* sim_plan_file.c — a plan with explicit faults, as text (the files of tests/scenarios):
 *
 *   # a comment
 *   seed 17 swarm 3              seed, profile, nodes: they draw all that the file does not state
 *   families crash partition     enabled families; some add a step to the end of the fault phase
 *   set client_count 2           a field of struct sim_plan
 *   node 1 on_disk 0 ...         fields of struct sim_node_plan
 *   fault 1.250000000 crash n2 7 seconds, family, preferred node, seed of its details
 *
 * To keep a new field of the plan in these files, add it to a table below. */
#include "sim_explain.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

struct field {
    const char *name;
    size_t offset, size;
    int64_t simplest; /* rqsim shrink tries values towards this one; KEEP: it does not */
    int64_t most;
};
#define KEEP INT64_MIN
#define FIELD(type, name, simplest, most)                                                          \
    {#name, offsetof(type, name), sizeof(((type *)0)->name), simplest, most}
#define SIMPLEST(name, simplest, most) FIELD(struct sim_plan, name, simplest, most)
#define PLAN(name) FIELD(struct sim_plan, name, KEEP, INT64_MAX)
#define NODE(name) FIELD(struct sim_node_plan, name, KEEP, INT64_MAX)

/* clang-format off */
static const struct field plan_fields[] = {
    SIMPLEST(storage_case, SIM_STORAGE_CASE_NONE, SIM_STORAGE_CASE_COUNT - 1),
    SIMPLEST(half_partitioned, 0, 1),
    SIMPLEST(disk.unsafe_overwrite, 0, 1),
    SIMPLEST(loads, 0, 1),
    SIMPLEST(imports, 0, 1),
    SIMPLEST(purges, 0, 1),
    SIMPLEST(captures, 0, 1),
    SIMPLEST(services.faults_at_start, 0, 1),
    SIMPLEST(services.start, SIM_START_JOIN, SIM_START_COUNT - 1),
    SIMPLEST(services.keeps_join, 0, 1),
    SIMPLEST(services.auth, 0, 1),
    SIMPLEST(services.otlp, 0, 1),
    SIMPLEST(services.leases, 0, 1),
    SIMPLEST(services.encrypts, 0, 1),
    SIMPLEST(services.archive, 0, 1),
    SIMPLEST(services.stored, SIM_STORED_NOTHING, SIM_STORED_FOREIGN),
    SIMPLEST(services.store, SIM_STORE_NONE, SIM_STORE_FILE),
    SIMPLEST(generates_sql, 0, 1),
    SIMPLEST(all_concurrent, 0, 1),
    SIMPLEST(operates, 0, 1),
    SIMPLEST(unusual_http, 0, 1),
    SIMPLEST(transaction_client_count, 0, SIM_TRANSACTION_CLIENTS_MAX),
    SIMPLEST(tenant_count, 0, SIM_TENANTS_MAX),
    SIMPLEST(mount_count, 0, SIM_MOUNTS_MAX),
    SIMPLEST(application_count, 0, SIM_NODES_MAX),
    SIMPLEST(client_count, 1, SIM_CLIENTS_MAX),
    SIMPLEST(key_count, 1, SIM_KEYS_MAX),
    SIMPLEST(voter_count, KEEP, SIM_NODES_MAX),
    PLAN(heartbeat_timeout_ms), PLAN(fault_ns), PLAN(think_ns), PLAN(client_timeout_ns),
    PLAN(answer_ms), PLAN(holder_idle_ms), PLAN(holder_ms), PLAN(writer_wait_ms),
    PLAN(bulk_rows_max), PLAN(power_loss_ppm), PLAN(hunt_leaders), PLAN(disk.profile),
    PLAN(disk.sync_ns), PLAN(disk.sync_eio_mode), PLAN(world.seed), PLAN(world.tie),
    PLAN(world.lane_delay_max_ns), PLAN(world.net.latency), PLAN(world.net.latency_min_ns),
    PLAN(world.net.latency_max_ns), PLAN(world.net.cut), PLAN(world.switch_every),
    PLAN(world.switch_delay_max_ns), PLAN(connection_max), PLAN(transaction_max),
    PLAN(queue_capacity), PLAN(queue_batch_size), PLAN(stream_idle_ms),
#define LIMIT_(name, value) PLAN(limits.name),
    LIMITS_TABLE(LIMIT_)
#undef LIMIT_
    {},
};

static const struct field node_fields[] = {
    NODE(on_disk), NODE(replica), NODE(statement_cache), NODE(cache_pages), NODE(segment_bytes),
    NODE(page_cache_pages), NODE(spills_all_pages),
    NODE(append_count_max), NODE(window_msgs), NODE(delay_ms), NODE(reader_count), NODE(part_bytes),
    NODE(load_chunk_bytes), NODE(delta_bytes), NODE(unpublished_bytes), NODE(wal_limit_bytes),
    NODE(entry_cache_bytes), NODE(snapshot_entries), NODE(snapshot_trailing),
    NODE(snapshot_wal_bytes), NODE(snapshot_interval_ms), NODE(vacuum_interval_ms),
    NODE(optimize_interval_ms), NODE(reap_voter_ms), NODE(reap_replica_ms), NODE(leaves),
    NODE(remove_shutdown), NODE(wall_offset_ns), NODE(drift_ppm), NODE(cpu_percent), NODE(priority),
    {},
};
/* clang-format on */

static int64_t field_get(const struct field *f, const void *base)
{
    const void *at = (const char *)base + f->offset;

    if (f->size == sizeof(bool))
        return *(const bool *)at;
    if (f->size == sizeof(int32_t))
        return *(const int32_t *)at;
    return *(const int64_t *)at;
}

static void field_set(const struct field *f, void *base, int64_t value)
{
    void *at = (char *)base + f->offset;

    if (f->size == sizeof(bool))
        *(bool *)at = value != 0;
    else if (f->size == sizeof(int32_t))
        *(int32_t *)at = (int32_t)value;
    else
        *(int64_t *)at = value;
}

void sim_case_redraw(struct sim_case *c)
{
    const struct sim_plan was = c->plan;

    sim_plan_draw(&c->plan, was.seed, was.profile, was.node_count);
    memcpy(c->plan.family, was.family, sizeof(was.family));
    for (const struct field *f = plan_fields; f->name; f++)
        field_set(f, &c->plan, field_get(f, &was));
    for (const struct field *f = node_fields; f->name; f++)
        for (uint32_t i = 0; i < was.node_count; i++)
            field_set(f, &c->plan.nodes[i], field_get(f, &was.nodes[i]));
}

int sim_case_simplify(struct sim_case *c, size_t i, bool half)
{
    const struct field *f = &plan_fields[i];

    if (!f->name)
        return ERR_NOT_FOUND;
    int64_t now = field_get(f, &c->plan);
    if (f->simplest == KEEP || now - f->simplest < (half ? 2 : 1))
        return ERR_EXISTS;
    field_set(f, &c->plan, half ? (now + f->simplest) / 2 : f->simplest);
    return 0;
}

/* ---- writing --------------------------------------------------------------------------------- */

void sim_case_write(FILE *out, const struct sim_case *c)
{
    enum { LINE_COLUMNS = 80 };
    const struct sim_plan *p = &c->plan;

    (void)fprintf(out, "seed %llu %s %u\nfamilies", (unsigned long long)p->seed,
                  sim_profile_name(p->profile), p->node_count);
    for (int i = 0; i < SIM_FAMILY_COUNT; i++)
        if (p->family[i])
            (void)fprintf(out, " %s", sim_family_name((enum sim_family)i));
    (void)fputs("\n\n", out);
    for (const struct sim_fault *f = c->faults.at; f < c->faults.at + c->faults.count; f++)
        (void)fprintf(out, "fault %llu.%09llu %s n%u %llu\n",
                      (unsigned long long)(f->at_ns / ENV_S_NS),
                      (unsigned long long)(f->at_ns % ENV_S_NS), sim_family_name(f->family),
                      f->node % p->node_count + 1, (unsigned long long)f->stream);
    for (const struct field *f = plan_fields; f->name; f++)
        (void)fprintf(out, "\nset %s %lld", f->name, (long long)field_get(f, p));
    for (uint32_t i = 0; i < p->node_count; i++) {
        int columns = LINE_COLUMNS;
        (void)fputc('\n', out);
        for (const struct field *f = node_fields; f->name; f++) {
            if (columns >= LINE_COLUMNS)
                columns = fprintf(out, "\nnode %u", i + 1);
            columns += fprintf(out, " %s %lld", f->name, (long long)field_get(f, &p->nodes[i]));
        }
    }
    (void)fputc('\n', out);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Returns the next word of the line, or "" at its end. */
static const char *word(char **line)
{
    const char *w = strtok_r(NULL, " \t\n", line);

    return w ? w : "";
}

static bool number_parse(const char *text, int64_t least, int64_t most, int64_t *out)
{
    char *end;

    *out = (int64_t)strtoull(text, &end, 10); /* also accepts negative numbers */
    return end != text && *end == '\0' && *out >= least && *out <= most;
}

static bool family_parse(const char *text, enum sim_family *out)
{
    for (int i = 0; i < SIM_FAMILY_COUNT; i++) {
        *out = (enum sim_family)i;
        if (strcmp(text, sim_family_name(*out)) == 0)
            return true;
    }
    return false;
}

static bool seed_read(char **line, struct sim_plan *p)
{
    enum sim_profile profile;
    int64_t seed, nodes;

    if (!number_parse(word(line), INT64_MIN, INT64_MAX, &seed) ||
        !sim_profile_parse(word(line), &profile) ||
        !number_parse(word(line), 1, SIM_NODES_MAX, &nodes))
        return false;
    sim_plan_draw(p, (uint64_t)seed, profile, (uint32_t)nodes);
    memset(p->family, 0, sizeof(p->family));
    p->tenant_count = p->mount_count = p->application_count = 0; /* unless the file states them */
    p->services.leases = false;
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++)
        p->nodes[i].priority = 0;
    return true;
}

static bool families_read(char **line, struct sim_plan *p)
{
    enum sim_family f;

    for (const char *name; *(name = word(line)); p->family[f] = true)
        if (!family_parse(name, &f))
            return false;
    return true;
}

/* Returns NULL if the table has no such field. */
static const struct field *field_find(const struct field *table, const char *name)
{
    for (const struct field *f = table; f->name; f++)
        if (strcmp(f->name, name) == 0)
            return f;
    return NULL;
}

static bool fields_read(char **line, const struct field *table, void *base)
{
    for (const char *name; *(name = word(line));) {
        const struct field *f = field_find(table, name);
        int64_t value;
        if (!f || !number_parse(word(line), f->simplest, f->most, &value))
            return false;
        field_set(f, base, value);
    }
    return true;
}

static bool fault_read(char **line, struct sim_case *c)
{
    constexpr double SECONDS_MAX = 100000; /* a double has their nanoseconds exactly enough */
    struct sim_faults *all = &c->faults;
    struct sim_fault f;
    int64_t node, stream;
    char *end;
    double seconds = strtod(word(line), &end);

    if (*end || !(seconds >= 0 && seconds <= SECONDS_MAX) || !family_parse(word(line), &f.family))
        return false;
    const char *name = word(line);
    if (name[0] != 'n' || !number_parse(name + 1, 1, c->plan.node_count, &node) ||
        !number_parse(word(line), 0, INT64_MAX, &stream))
        return false;
    f.at_ns = (uint64_t)(seconds * 1e9 + 0.5);
    f.node = (uint32_t)node - 1;
    f.stream = (uint64_t)stream;
    if (all->count == SIM_FAULTS_MAX || (all->count && f.at_ns < all->at[all->count - 1].at_ns))
        return false;
    all->at[all->count++] = f;
    return true;
}

static bool line_read(char *text, struct sim_case *c)
{
    char *line;
    const char *kind = strtok_r(text, " \t\n", &line);
    int64_t node;

    if (!kind || kind[0] == '#')
        return true;
    if (c->plan.node_count == 0)
        return strcmp(kind, "seed") == 0 && seed_read(&line, &c->plan);
    if (strcmp(kind, "families") == 0)
        return families_read(&line, &c->plan);
    if (strcmp(kind, "fault") == 0)
        return fault_read(&line, c);
    if (strcmp(kind, "set") == 0)
        return fields_read(&line, plan_fields, &c->plan);
    return strcmp(kind, "node") == 0 && number_parse(word(&line), 1, c->plan.node_count, &node) &&
           fields_read(&line, node_fields, &c->plan.nodes[node - 1]);
}

int sim_case_read(FILE *in, struct sim_case *out, struct err_text *why)
{
    char *text = NULL;
    size_t cap = 0;
    int rc = 0;

    memset(out, 0, sizeof(*out));
    for (unsigned number = 1; rc == 0 && getline(&text, &cap, in) >= 0; number++)
        if (!line_read(text, out))
            rc = err_set(why, ERR_INVALID, "line %u has an unknown name or a wrong value", number);
    free(text);
    out->plan.faults = &out->faults;
    return rc || out->plan.node_count ? rc : err_set(why, ERR_INVALID, "there is no line `seed`");
}

/* ---- conditions ------------------------------------------------------------------------------ */

/* condition: NAME or NAME=NUMBER; it is modified. */
static bool condition_holds(const struct sim_plan *p, char *condition)
{
    const char *name = strsep(&condition, "=");
    const char *number = condition;
    const struct field *field = field_find(plan_fields, name);
    enum sim_family family;
    int64_t value, wanted;

    if (field)
        value = field_get(field, p);
    else if (family_parse(name, &family))
        value = p->family[family];
    else
        return false;
    if (!number)
        return value != 0;
    return number_parse(number, INT64_MIN, INT64_MAX, &wanted) && value == wanted;
}

bool sim_plan_meets(const struct sim_plan *p, const char *conditions)
{
    char *copy = strdup(conditions);
    bool meets = true;

    ASSERT(copy);
    for (char *rest = copy; rest && meets;)
        meets = condition_holds(p, strsep(&rest, ","));
    free(copy);
    return meets;
}
