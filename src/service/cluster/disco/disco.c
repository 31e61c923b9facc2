/* disco.c — runs discovery requests, one at a time. A request is one job, which also logs in to
 * etcd and tries its other endpoints. */
#include "disco_int.h"

#include <rq/http.h>
#include <rq/util/date.h>
#include <rq/util/text.h>

static const char *const modes[] = {[DISCO_DNS] = "dns",
                                    [DISCO_DNS_SRV] = "dns-srv",
                                    [DISCO_CONSUL] = "consul-kv",
                                    [DISCO_ETCD] = "etcd-kv"};

struct disco {
    struct env *env;
    enum disco_kind kind;
    char key[DISCO_TEXT_MAX / 2];
    struct disco_settings settings;

    /* A job owns the fields from here to `token`, and the endpoints, while it runs. */
    struct disco_addrs found;
    struct buf value;          /* the record as JSON */
    uint32_t endpoint;         /* the one that is tried first */
    uint32_t configured_count; /* of the endpoints; the others are members of etcd */
    uint64_t sync_due_ns;
    struct buf token; /* of etcd; empty: none */

    struct disco_addrs addrs; /* last result */
    const char *addr_texts[DISCO_ADDRS_MAX];
    /* for /status */
    /* Time of the last success. dns: of a lookup; kv: of a write. 0: none. */
    int64_t contact_wall_ns;
    char last_error[ERR_TEXT_MAX];
};

struct request {
    struct disco *disco;
    const atomic_bool *cancel;
    enum disco_operation operation;
};

bool disco_is_dns(const struct disco *d)
{
    return d->kind == DISCO_DNS || d->kind == DISCO_DNS_SRV;
}

/* ---- completion of a request ----------------------------------------------------------------- */

static void note_outcome(struct disco *d, int rc, const char *why)
{
    if (rc == 0)
        d->contact_wall_ns = env_wall_ns(d->env);
    (void)text_copy(d->last_error, sizeof(d->last_error), slice_str(rc == 0 ? "" : why));
}

/* Logs the addresses in Go's list format, only if they have changed. */
static void log_addrs(struct disco *d)
{
    struct buf text;
    bool same =
        d->found.count == d->addrs.count && d->found.missing_count == d->addrs.missing_count;
    for (uint32_t i = 0; same && i < d->found.count; i++)
        same = strcmp(d->found.at[i], d->addrs.at[i]) == 0;
    if (same)
        return;
    d->addrs = d->found;
    const char *component = d->kind == DISCO_DNS ? "disco-dns" : "disco-dnssrv";
    if (d->addrs.missing_count > 0)
        env_warn(d->env, component, "no address for %u of the listed nodes: %s",
                 d->addrs.missing_count, d->addrs.missing_why.text);
    buf_init(&text, DISCO_BODY_MAX);
    for (uint32_t i = 0; i < d->addrs.count; i++)
        (void)buf_printf(&text, "%s%s", i > 0 ? " " : "", d->addrs.at[i]);
    env_log(d->env, component, "resolved addresses: [%s]", text_terminate(&text));
    buf_fini(&text);
}

static int record_get(struct slice json, struct disco_record *out, struct err_text *why)
{
    static const char *const keys[] = {"id", "api_addr", "addr"};
    char *const texts[] = {out->id, out->api_addr, out->addr};
    struct arena a;
    bool valid = true;

    arena_init(&a, DISCO_BODY_MAX);
    const struct json_value *root = json_value_parse(json, &a);
    for (size_t i = 0; valid && i < sizeof(keys) / sizeof(keys[0]); i++) {
        const struct json_value *v = json_member(root, keys[i]);
        valid = v && v->kind == JSON_VALUE_STRING && text_copy(texts[i], DISCO_TEXT_MAX, v->text);
    }
    arena_fini(&a);
    return valid ? 0
                 : err_set(why, ERR_PROTOCOL,
                           "the record is not that of a node: choose another -disco-key, or delete "
                           "the key if no cluster uses it");
}

/* ---- dns ------------------------------------------------------------------------------------- */

/* RQLITE_DISCO_DNS_HOSTS: a list of addresses that replaces the DNS request. */
static int hosts_given(const char *list, struct disco_addrs *out, struct err_text *why)
{
    out->count = 0;
    for (struct slice rest = slice_str(list), host, port; rest.len > 0; out->count++) {
        const struct slice addr = text_cut(&rest, ',');
        if (out->count == DISCO_ADDRS_MAX || http_host_port_split(addr, &host, &port) != 0 ||
            !text_copy(out->at[out->count], DISCO_TEXT_MAX, addr))
            return err_set(why, ERR_INVALID, "RQLITE_DISCO_DNS_HOSTS: invalid address %.*s",
                           (int)addr.len, (const char *)addr.data);
    }
    return 0;
}

static int lookup_run(void *ctx, struct err_text *why)
{
    const struct request *r = ctx;
    struct disco *d = r->disco;
    const char *list = d->kind == DISCO_DNS ? env_variable(d->env, "RQLITE_DISCO_DNS_HOSTS") : NULL;

    if (list)
        return hosts_given(list, &d->found, why);
    return disco_resolve(&d->settings, d->kind == DISCO_DNS_SRV, r->cancel, &d->found, why);
}

int disco_lookup(struct disco *d, struct env_proc *p, struct disco_nodes *out, struct err_text *why)
{
    struct request request = {.disco = d, .cancel = &p->cancel};

    ASSERT(disco_is_dns(d));
    *out = (struct disco_nodes){.count = 0};
    why->text[0] = '\0';
    const int rc = env_proc_job(p, ENV_LANE_READ, lookup_run, &request, why);
    note_outcome(d, rc, why->text);
    if (rc != 0)
        return rc;
    log_addrs(d);
    if (d->found.missing_count > 0)
        (void)text_copy(d->last_error, sizeof(d->last_error), slice_str(d->found.missing_why.text));
    for (uint32_t i = 0; i < d->addrs.count; i++)
        d->addr_texts[i] = d->addrs.at[i];
    *out = (struct disco_nodes){d->addr_texts, d->addrs.count, d->addrs.missing_count};
    return 0;
}

/* ---- consul, etcd ---------------------------------------------------------------------------- */

/* Sends one request to the current endpoint. result: replaced by what the operation returns. *status: of
 * the response; 0: none. */
static int kv_ask(const struct request *r, enum disco_operation operation, struct buf *result,
                  long *status, struct err_text *why)
{
    struct disco *d = r->disco;
    const struct disco_settings *s = &d->settings;
    struct disco_exchange x = {.status = 0};

    buf_init(&x.body, DISCO_BODY_MAX);
    buf_init(&x.answer, DISCO_BODY_MAX);
    if (operation == DISCO_READ || operation == DISCO_LOGIN)
        buf_truncate(result, 0);
    int rc;
    if (d->kind == DISCO_CONSUL)
        rc = disco_consul_ask(s, d->key, operation, buf_slice(&d->value), &x);
    else
        rc = disco_etcd_ask(s, s->endpoints[d->endpoint],
                            text_or(s->etcd_token, text_terminate(&d->token)), d->key, operation,
                            buf_slice(&d->value), &x);
    why->text[0] = '\0';
    if (rc == 0)
        rc = disco_fetch(s, r->cancel, &x, why);
    if (rc == 0)
        rc = d->kind == DISCO_CONSUL ? disco_consul_answer(operation, &x, result, why)
                                     : disco_etcd_answer(operation, &x, result, why);
    *status = x.status;
    buf_fini(&x.body);
    buf_fini(&x.answer);
    return rc;
}

static bool has_endpoint(const struct disco_settings *s, struct slice url)
{
    for (uint32_t i = 0; i < s->endpoint_count; i++)
        if (slice_equal_str(url, s->endpoints[i]))
            return true;
    return false;
}

/* Makes the members of etcd further endpoints, after the configured ones. Only those with the scheme of
 * the current endpoint are taken, so that the password is never sent without TLS by surprise. */
static void endpoints_sync(const struct request *r)
{
    struct disco *d = r->disco;
    struct err_text unused;
    struct disco_settings *s = &d->settings;
    const bool has_tls = slice_begins_with(slice_str(s->endpoints[d->endpoint]), "https://");
    [[gnu::cleanup(buf_fini)]] struct buf urls;
    long status;

    buf_init(&urls, DISCO_BODY_MAX);
    if (s->sync_interval_ns == 0 || env_now_ns(d->env) < d->sync_due_ns)
        return;
    d->sync_due_ns = env_now_ns(d->env) + s->sync_interval_ns;
    if (kv_ask(r, DISCO_MEMBERS, &urls, &status, &unused) != 0)
        return;
    s->endpoint_count = d->configured_count;
    for (struct slice rest = buf_slice(&urls);
         rest.len > 0 && s->endpoint_count < DISCO_ENDPOINTS_MAX;) {
        const struct slice url = text_cut(&rest, '\n');
        if (slice_begins_with(url, has_tls ? "https://" : "http://") && !has_endpoint(s, url) &&
            text_copy(s->endpoints[s->endpoint_count], DISCO_TEXT_MAX, url))
            s->endpoint_count++;
    }
    d->endpoint %= s->endpoint_count;
}

static int kv_run(void *ctx, struct err_text *why)
{
    const struct request *r = ctx;
    struct disco *d = r->disco;
    long status;

    ASSERT(!disco_is_dns(d));
    for (uint32_t tried = 1;; tried++) {
        int rc = kv_ask(r, r->operation, &d->value, &status, why);
        /* etcd returns 400 without a token, and 401 for an old one. */
        if (d->kind == DISCO_ETCD && d->settings.user[0] != '\0' &&
            (status == 400 || status == 401)) {
            rc = kv_ask(r, DISCO_LOGIN, &d->token, &status, why);
            if (rc == 0)
                rc = kv_ask(r, r->operation, &d->value, &status, why);
        }
        if (rc == 0)
            endpoints_sync(r);
        const bool reached = rc == 0 || rc == ERR_NOT_FOUND || rc == ERR_EXISTS || rc == ERR_DENIED;
        if (reached || rc == ERR_CANCELED || tried == d->settings.endpoint_count)
            return rc;
        d->endpoint = (d->endpoint + 1) % d->settings.endpoint_count;
    }
}

int disco_read(struct disco *d, struct env_proc *p, struct disco_record *out, struct err_text *why)
{
    struct request request = {d, &p->cancel, DISCO_READ};

    TRY(env_proc_job(p, ENV_LANE_READ, kv_run, &request, why));
    return record_get(buf_slice(&d->value), out, why);
}

int disco_write(struct disco *d, struct env_proc *p, const struct disco_record *record, bool claim,
                struct err_text *why)
{
    struct request request = {d, &p->cancel, claim ? DISCO_CLAIM : DISCO_WRITE};
    struct json_writer w;

    buf_truncate(&d->value, 0);
    json_writer_init(&w, &d->value, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "id", record->id);
    json_put_text(&w, "api_addr", record->api_addr);
    json_put_text(&w, "addr", record->addr);
    json_object_end(&w);
    if (d->value.failed)
        return err_set(why, d->value.failed, "%s", err_text_of(d->value.failed));
    const int rc = env_proc_job(p, ENV_LANE_READ, kv_run, &request, why);
    note_outcome(d, rc, why->text);
    return rc;
}

/* ---- creation and shutdown ------------------------------------------------------------------- */

int disco_create(struct env *e, const struct disco_config *config, struct disco **out,
                 struct err_text *why)
{
    struct disco *d = mem_zalloc(sizeof(*d));
    if (!d)
        return err_set(why, ERR_NOMEM, "out of memory");
    d->env = e;
    buf_init(&d->value, DISCO_BODY_MAX);
    buf_init(&d->token, DISCO_BODY_MAX);
    while (d->kind < DISCO_ETCD && strcmp(modes[d->kind], config->mode) != 0)
        d->kind++;
    int rc = 0;
    if (strcmp(modes[d->kind], config->mode) != 0)
        rc = err_set(why, ERR_INVALID, "unknown mode");
    if (rc == 0 && !text_copy(d->key, sizeof(d->key), slice_str(config->key)))
        rc = err_set(why, ERR_TOO_BIG, "-disco-key is too long");
    if (rc == 0 && d->kind == DISCO_CONSUL)
        rc = disco_consul_key_check(d->key, why);
    if (rc == 0)
        rc = disco_settings_read(e, d->kind, config->json, config->raft_port, &d->settings, why);
    if (rc != 0) {
        disco_destroy(d);
        return rc;
    }
    d->configured_count = d->settings.endpoint_count;
    *out = d;
    return 0;
}

void disco_destroy(struct disco *d)
{
    if (!d)
        return;
    disco_settings_fini(&d->settings);
    buf_fini(&d->value);
    buf_wipe(&d->token);
    mem_free(d);
}

/* ---- status ---------------------------------------------------------------------------------- */

static void status_dns(struct json_writer *w, const struct disco *d)
{
    const struct disco_settings *s = &d->settings;
    char name[2 * DISCO_TEXT_MAX + 16], time[DATE_WALL_TEXT_MAX];
    json_put_text(w, "name", s->name);
    if (d->kind == DISCO_DNS) {
        json_put_u64(w, "port", s->port);
    } else {
        (void)snprintf(name, sizeof(name), "_%s._tcp.%s.", s->service, s->name);
        json_put_text(w, "service", s->service);
        json_put_text(w, "dns_name:", name);
        json_put_text(w, "dns_name", name);
    }
    if (d->last_error[0] != '\0')
        json_put_text(w, "last_error", d->last_error);
    if (d->contact_wall_ns == 0)
        return;
    json_put_text(w, "last_contact", date_wall_text(d->contact_wall_ns, true, time));
    json_key_str(w, "last_addresses");
    json_array_begin(w);
    for (uint32_t i = 0; i < d->addrs.count; i++)
        json_string_str(w, d->addrs.at[i]);
    json_array_end(w);
}

void disco_status(const struct disco *d, struct buf *out)
{
    char time[DATE_WALL_TEXT_MAX];
    struct json_writer w;

    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "mode", modes[d->kind]);
    if (disco_is_dns(d)) {
        status_dns(&w, d);
    } else {
        json_put_u64(&w, "register_interval", 3 * ENV_S_NS);
        json_put_u64(&w, "report_interval", 10 * ENV_S_NS);
        json_put_text(&w, "last_contact", date_wall_text(d->contact_wall_ns, true, time));
    }
    json_object_end(&w);
}
