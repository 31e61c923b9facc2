/* command_connect.c — dot-commands that change the node. If the new node does not respond, the old
 * one stays in use. */
#include "command.h"

#include "connect.h"
#include "members.h"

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

bool command_connect_client(struct session *s, const char *url, const char *user,
                            struct connect_storage *storage, struct client **out,
                            const char **level)
{
    struct options o = options_kept(client_settings_of(s->client));
    struct err_text why;

    o.user = user ? user : "";
    if (options_url_parse(&o, url, storage->url, &why) != 0 ||
        connect_client(out, &o, storage, &why) != 0) {
        session_error(s, "%s", why.text);
        return false;
    }
    if (level)
        *level = o.level;
    return true;
}

void command_connect(struct session *s, const struct statement_words *w)
{
    struct connect_storage *storage = mem_zalloc(sizeof(*storage));
    struct client *c = NULL;
    const char *level = NULL;

    if (w->count != 1) {
        session_error(s, "please specify one address, such as http://host:4001");
    } else if (!storage) {
        session_error(s, "out of memory");
    } else if (command_connect_client(s, w->all, NULL, storage, &c, &level) &&
               connect_greet(s, c, "")) {
        client_destroy(s->client);
        mem_free(s->storage);
        s->client = c;
        s->storage = storage;
        if (level)
            command_consistency(s, &(struct statement_words){.count = 1, .all = level});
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

void command_use(struct session *s, const struct statement_words *w)
{
    bool leader = strcmp(w->all, "leader") == 0;
    size_t i = 0;

    struct members *m = members_fetch(s, true);
    if (!m)
        return;
    while (i < m->count && !(leader ? m->nodes[i].leader : strcmp(m->nodes[i].id, w->all) == 0))
        i++;
    if (i < m->count)
        node_use(s, &m->nodes[i]);
    else if (leader)
        session_error(s, "no leader found");
    else
        session_error(s, "there is no node '%s': .hosts lists the nodes", w->all);
    mem_free(m);
}
