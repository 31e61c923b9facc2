/* command_connect.c — dot-commands that change the node or the database. If the new node does not
 * respond, the old one stays in use. */
#include "command.h"

#include "connect.h"
#include "databases.h"
#include "members.h"

#include <rq/wire/catalog.h>

enum { PORT_DEFAULT = 4001 };

/* Returns the options that apply to every address. None points into s->storage. */
static struct options options_kept(const struct client_settings *c)
{
    return (struct options){.scheme = strcmp(c->scheme, "https") == 0 ? "https" : "http",
                            .port = PORT_DEFAULT,
                            .host = "",
                            .alternatives = "",
                            .prefix = "/",
                            .user = "",
                            .insecure = c->insecure,
                            .ca_cert = c->ca_cert,
                            .client_cert = c->client_cert,
                            .client_key = c->client_key,
                            .timeout_ms = c->timeout_ms};
}

bool command_connect_source(struct session *s, const char *url, const char *user,
                            struct connect_storage *storage, struct client **out)
{
    struct options o = options_kept(client_settings_of(s->client));
    struct err_text why;

    o.user = user ? user : "";
    int rc = options_url_parse(&o, url, storage->url, &why);
    /* The certificates of the session protect the password of its cluster. They do not concern a
     * second server for which the user has named both http:// and other credentials. */
    if (o.user[0] && strcmp(o.scheme, "http") == 0) {
        o.ca_cert = NULL;
        o.client_cert = o.client_key = "";
    }
    rc = rc ? rc : connect_client(out, &o, storage, &why);
    if (rc != 0)
        session_error(s, "%s", why.text);
    return rc == 0;
}

void command_connect(struct session *s, const struct statement_words *w)
{
    struct connect_storage *storage = mem_zalloc(sizeof(*storage));
    struct options o = options_kept(client_settings_of(s->client));
    struct client *c = NULL;
    struct err_text why;

    if (w->count != 1) {
        session_error(s, "please specify one address, such as http://host:4001");
    } else if (!storage) {
        session_error(s, "out of memory");
    } else if (options_url_parse(&o, w->all, storage->url, &why) != 0 ||
               connect_client(&c, &o, storage, &why) != 0) {
        session_error(s, "%s", why.text);
    } else if (connect_greet(s, c, "")) {
        client_destroy(s->client);
        mem_free(s->storage);
        s->client = c;
        s->storage = storage;
        if (o.level)
            command_consistency(s, &(struct statement_words){.count = 1, .all = o.level});
        return;
    }
    client_destroy(c);
    mem_free(storage);
}

/* Tests the node with a separate client, which cannot change to another node. */
static void node_use(struct session *s, const struct members_node *n)
{
    struct client_settings settings = *client_settings_of(s->client);
    struct client *probe = NULL;
    struct err_text why;

    settings.hosts = members_host(s, n);
    if (!settings.hosts)
        session_error(s, "node %s has no usable %s address: see .hosts", n->id, settings.scheme);
    else if (client_create(&probe, &settings, &why) != 0)
        session_error(s, "%s", why.text);
    else if (connect_greet(s, probe, "") && client_use(s->client, settings.hosts) != 0)
        session_error(s, "out of memory");
    client_destroy(probe);
}

static void node_choose(struct session *s, const char *id)
{
    bool leader = strcmp(id, "leader") == 0;
    size_t i = 0;

    struct members *m = members_fetch(s, true);
    if (!m)
        return;
    while (i < m->count && !(leader ? m->nodes[i].leader : strcmp(m->nodes[i].id, id) == 0))
        i++;
    if (i < m->count)
        node_use(s, &m->nodes[i]);
    else if (leader)
        session_error(s, "no leader found");
    else
        session_error(s, "there is no node '%s': .hosts lists the nodes, .databases the databases",
                      id);
    mem_free(m);
}

/* Returns true for "leader" and for the ID of a member. For a user who may not list the nodes, no
 * ID counts. The timeout is short because it does not matter which nodes are reachable. */
static bool is_node(struct session *s, const char *id)
{
    const struct client_request r = {
        .method = "GET", .path = "nodes?nonvoters&timeout=1ms", .never_waits = true};
    struct err_text ignored;

    return strcmp(id, "leader") == 0 || (client_send(s->client, &r, &ignored) == 0 &&
                                         json_member(client_reply(s->client)->json, id));
}

/* name: valid. or_node: it may also be the ID of a node. */
static void database_choose(struct session *s, const char *name, bool or_node)
{
    const bool node = or_node && is_node(s, name);
    char path[128];

    /* If the name is a node, the lookup must not need a leader: the user may want to change the
     * node just because the current one has no leader. */
    (void)snprintf(path, sizeof(path), "databases/%s%s", name,
                   node ? "?level=none&timeout=2s" : "");
    const struct client_request r = {.method = "GET", .path = path, .never_waits = node};
    const struct client_reply *reply = session_send(s, &r);
    if (!reply)
        return;
    const bool exists = reply->status == 200 && json_member(reply->json, "name");
    if (exists && node) {
        session_error(s, "'%s' is a database and a node: enter .use database %s or .use node %s",
                      name, name, name);
    } else if (exists) {
        client_set_database(s->client, name);
        s->supports_keys = true; /* as every server with named databases does */
    } else if (node) {
        node_choose(s, name);
    } else if (reply->status == 404) {
        session_error(s, "there is no database%s '%s': see .databases%s", or_node ? " or node" : "",
                      name, or_node ? " and .hosts" : "");
    } else {
        session_refused(s, "server responded with ", ": ");
    }
}

void command_use(struct session *s, const struct statement_words *w)
{
    if (w->count == 2 && strcmp(w->words[0], "database") == 0) {
        if (databases_name_check(s, w->words[1]))
            database_choose(s, w->words[1], false);
    } else if (w->count == 2 && strcmp(w->words[0], "node") == 0) {
        node_choose(s, w->words[1]);
    } else if (wire_database_name_is_valid(slice_str(w->all))) {
        database_choose(s, w->all, true);
    } else {
        node_choose(s, w->all);
    }
}
