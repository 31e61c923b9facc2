/* connect.c — creates the client from the options and RQLITE_HOST, and sends the first request. */
#include "connect.h"

#include <rq/util/text.h>
#include <stdio.h>
#include <stdlib.h>
#include <termios.h>
#include <unistd.h>

static bool uses_https(struct slice url)
{
    return slice_begins_with(url, "https://") || slice_begins_with(url, "rqlites://");
}

int connect_address(struct options *o, struct connect_storage *storage, struct err_text *why)
{
    const char *variable = getenv("RQLITE_HOST");

    /* RQLITE_USER also applies to another host, which must not get the password unencrypted. */
    if (variable && !o->scheme_given && uses_https(slice_str(variable)))
        o->scheme = "https";
    if (o->url)
        return options_url_parse(o, o->url, storage->url, why);
    if (!variable || o->target_given)
        return 0;
    if (variable[0] == '\0')
        return err_set(why, ERR_INVALID, "RQLITE_HOST does not contain a hostname");
    return options_url_parse(o, variable, storage->url, why);
}

/* Reads a line from the terminal without displaying it. */
static bool ask_password(const char *user, char *password, size_t cap)
{
    struct termios shown, hidden;
    if (!isatty(STDIN_FILENO) || tcgetattr(STDIN_FILENO, &shown) != 0)
        return false;
    hidden = shown;
    hidden.c_lflag &= ~(tcflag_t)ECHO;
    (void)fprintf(stderr, "Password of %s: ", user);
    (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden);
    bool got = fgets(password, (int)cap, stdin) != NULL;
    (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &shown);
    (void)fputc('\n', stderr);
    if (got)
        password[strcspn(password, "\r\n")] = '\0';
    return got;
}

/* text: "NAME:PASSWORD"; "NAME", to ask for the password on the terminal; or "" for none. */
static int credentials_store(const char *text, struct connect_storage *storage,
                             struct err_text *why)
{
    struct slice rest = slice_str(text);

    if (!text_copy(storage->user, sizeof(storage->user), text_cut(&rest, ':')) ||
        !text_copy(storage->password, sizeof(storage->password), rest))
        return err_set(why, ERR_INVALID, "name or password is longer than %zu bytes",
                       sizeof(storage->user) - 1);
    if (text[0] != '\0' && !strchr(text, ':') &&
        !ask_password(storage->user, storage->password, sizeof(storage->password)))
        return err_set(why, ERR_INVALID, "invalid Basic Auth credential format");
    return 0;
}

int connect_client(struct client **out, const struct options *o, struct connect_storage *storage,
                   struct err_text *why)
{
    const char *variable = getenv("RQLITE_USER");
    const char *ca_cert =
        o->ca_cert ? text_or(o->ca_cert, text_or(getenv("RQLITE_CA_CERT"), "")) : "";
    bool bare_v6 = strchr(o->host, ':') && o->host[0] != '[';
    /* Beside a CA, RQLITE_USER is for servers with TLS, and the user has asked for one without. */
    const bool is_other_server = ca_cert[0] && o->scheme_given && strcmp(o->scheme, "http") == 0;
    const bool uses_variable = variable && !o->user[0] && !is_other_server;
    int rc = credentials_store(uses_variable ? variable : o->user, storage, why);

    if (rc != 0)
        return rc;
    if ((size_t)snprintf(storage->hosts, sizeof(storage->hosts), "%s%s%s:%d,%s", bare_v6 ? "[" : "",
                         o->host, bare_v6 ? "]" : "", (int)o->port,
                         o->alternatives) >= sizeof(storage->hosts))
        return err_set(why, ERR_INVALID, "the list of hosts is too long");
    const struct client_settings settings = {.scheme = o->scheme,
                                             .hosts = storage->hosts,
                                             .prefix = o->prefix,
                                             .database = o->database,
                                             .user = storage->user,
                                             .password = storage->password,
                                             .ca_cert = ca_cert,
                                             .client_cert = o->client_cert,
                                             .client_key = o->client_key,
                                             .insecure = o->insecure,
                                             .timeout_ms = o->timeout_ms};
    return client_create(out, &settings, why);
}

/* Sets s->supports_keys and s->load_tail from the response to /status that c has just received.
 * If the user may not read the status, the shell assumes no feature that it cannot confirm. */
static void server_features_store(struct session *s, const struct client *c)
{
    const struct client_reply *reply = client_reply(c);
    const struct json_value *root = reply->status == 200 ? reply->json : NULL;
    const struct json_value *store = json_member(root, "store");
    bool foreign_keys =
        json_member_is_true(json_member(store, "db_conf"), "fk_constraints") ||
        slice_equal_str(json_member_text(json_member(store, "sqlite3"), "fk_constraints"),
                        "enabled");
    /* Every server with named databases has keys. */
    s->supports_keys =
        client_database(c)[0] || json_member_is_true(json_member(root, "http"), "idempotency_keys");
    /* A server without keys is rqlite, where the PRAGMA of a dump stays in effect. So each load
     * must end with a PRAGMA that restores the server's own setting. */
    if (s->supports_keys || !store)
        s->load_tail = "";
    else if (foreign_keys)
        s->load_tail = "\nPRAGMA foreign_keys=ON;";
    else
        s->load_tail = "\nPRAGMA foreign_keys=OFF;";
}

static void greeting_print(struct session *s, struct client *c, const char *banner)
{
    (void)buf_printf(&s->text, "%sConnected to %s running version ", banner, client_address(c));
    print_escaped(&s->text, client_reply_version(client_reply(c)));
    (void)buf_append_byte(&s->text, '\n');
    session_say(s);
}

bool connect_greet(struct session *s, struct client *c, const char *banner)
{
    /* A tenant may not read the status, and the node would log the refusal. */
    const struct client_request r = {
        .method = "GET", .path = client_database(c)[0] ? "version" : "status", .never_waits = true};
    struct err_text why;

    int rc = client_send(c, &r, &why);
    if (rc == ERR_UNREACHABLE && client_reply(c)->is_untrusted)
        session_error(s,
                      "Unable to connect to rqlited at %s - a certificate was not accepted: "
                      "check its names, its dates, and the CA of -c or RQLITE_CA_CERT",
                      client_address(c));
    else if (rc == ERR_UNREACHABLE)
        session_error(s, "Unable to connect to rqlited at %s - is it running?%s", client_address(c),
                      uses_https(slice_str(client_address(c)))
                          ? " If it has no certificate, give its URL with http://."
                          : "");
    else if (rc == ERR_CANCELED && c != s->client) /* during .connect or .use */
        session_interrupted(s, false);
    else if (rc != 0)
        session_error(s, "%s", why.text);
    else if (!s->batch && banner)
        greeting_print(s, c, banner);
    if (rc == 0)
        server_features_store(s, c);
    return rc == 0;
}
