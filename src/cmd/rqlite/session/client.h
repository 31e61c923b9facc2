/* client.h — sends HTTP requests to one of several nodes. One request at a time, on
 * one thread. A request that has failed is repeated at the next node, if rq/wire/failure.h
 * allows that (reference/shell.md, "TLS, credentials, time limits" and "Several nodes, redirects,
 * repetition"). */
#ifndef RQ_SHELL_CLIENT_H
#define RQ_SHELL_CLIENT_H

#include <rq/json/value.h>
#include <rq/util/buf.h>
#include <rq/wire/failure.h>
#include <stdio.h>

struct client_settings { /* texts are borrowed as long as the client exists */
    const char *scheme;  /* "http" or "https" */
    const char *hosts;   /* "host:port,host:port"; at least one */
    /* Path before every endpoint; leading and trailing slashes have no effect. If it ends with
     * "databases/NAME", that part only chooses the database. */
    const char *prefix;
    const char *database;                           /* the one that is chosen first; NULL: none */
    const char *user, *password;                    /* user "": no credentials */
    const char *ca_cert, *client_cert, *client_key; /* paths; "": none */
    bool insecure;                                  /* do not verify the certificate of the node */
    int64_t timeout_ms; /* limit of a whole request; for files: limit without any received byte */
};

struct client;

/* Checks the settings; sends nothing.
 *    returns  0; ERR_INVALID, ERR_NOT_FOUND (a certificate file), ERR_NOMEM with a text */
int client_create(struct client **out, const struct client_settings *s,
                  struct err_text *why) MUST_USE;
void client_destroy(struct client *c); /* c may be NULL */

const struct client_settings *client_settings_of(const struct client *c);
/* Changes the time limit of later requests; 0: none. */
void client_set_timeout(struct client *c, int64_t timeout_ms);

/* The chosen database, to which requests for "db/…" and "boot" go. With "", requests name no
 * database, so the node takes the user's default. name: a valid name, or ""; copied. */
const char *client_database(const struct client *c);
void client_set_database(struct client *c, const char *name);
#define CLIENT_INVALID_DATABASE                                                                    \
    "invalid database name '%.100s': use 1 to 63 lower case letters, digits, '-' and '_'"

/* The node that responded last, as written in the list. */
const char *client_host(const struct client *c);
/* "http://host:port" of that node. Valid until the next request. */
const char *client_address(struct client *c);
/* The URL of the last request, after any redirects. Valid until the next request. */
struct slice client_url(const struct client *c);
/* Makes "host:port" (copied) the current node. The others stay in the list. 0 or ERR_NOMEM. */
int client_use(struct client *c, const char *host) MUST_USE;

/* For a response of JSON lines. Its last line is the result, and those before have a "phase". */
struct client_watch {
    /* Appends the query parameters with which an attempt continues the earlier ones. */
    void (*position_put)(void *ctx, struct buf *url);
    void (*line)(void *ctx, const struct json_value *line); /* also the result of each attempt */
    /* Ctrl-C was pressed. Returns true, and clears that, if the request continues.
     * was_sent: a node may have the whole file. */
    bool (*interrupt)(void *ctx, bool was_sent);
    void *ctx;
};

struct client_request {
    const char *method;       /* "GET", "POST", … */
    const char *path;         /* path after the prefix, with its query: "db/request?timings=" */
    const char *address;      /* send only to this node, "http://host:port"; NULL: use the list */
    struct slice body;        /* not for "GET" */
    const char *content_type; /* NULL: no such header */
    const char *key;          /* Idempotency-Key; NULL: none */
    bool once;                /* it must not be executed twice */
    bool detects_repetition;  /* its own SQL prevents that, as a key would */
    bool in_transaction;      /* it ends a transaction of /db/transaction */
    bool never_waits;         /* each node is tried at most once, and the first response is final */
    /* The path has that flag. The response is read with JSON_VALUE_FOLDED, and the request is not
     * repeated after client_lacks_exact_values. */
    bool has_exact_values;
    FILE *file; /* sent before body, from file_offset; NULL: none */
    uint64_t file_offset;
    const char *digest; /* Repr-Digest: an interrupted transfer is continued; NULL: none */
    bool accepts_204;   /* session_fetch takes the status 204 as a success too */
    bool chunked;       /* send the file without a Content-Length */
    FILE *download;    /* receives the body of a response with status 200; NULL: reply->body does */
    const char *label; /* of a progress line; NULL: none */
    const struct client_watch *watch; /* NULL: none */
};
/* What is known of a download without reading its file again, which may be a pipe. */
struct client_download {
    uint64_t size;      /* in bytes */
    uint8_t first[100]; /* its first and last bytes; zeros where it is shorter */
    uint8_t last[16];
};
struct client_reply {
    int status;             /* 200, … */
    char status_text[80];   /* "200 OK" */
    char version[80];       /* X-Rqlite-Version; "" if the header is absent or given twice */
    uint64_t resume_offset; /* Upload-Offset; 0 if the header is absent */
    struct buf body;
    const struct json_value *json;   /* of the body; NULL: it is not JSON */
    struct client_download download; /* only for a request with `download` */
    struct wire_failure failure;     /* of the request as a whole, also with status 200 or none */
    bool has_code;                   /* the server has named that failure in its headers */
    bool is_replayed;                /* it is the stored response to an earlier attempt */
    bool follows_lost_attempt;       /* an earlier attempt may have been executed */
    bool is_untrusted; /* there is no response, because the node's certificate was not accepted */
    bool timed_out;    /* there is no response, because the time limit has ended */
};
/* Sends a request and waits for the response. It is repeated until the time limit.
 *    returns  0                any response; see client_reply
 *             ERR_UNREACHABLE  no node could be reached; nothing was changed
 *             ERR_RESET        it may have been applied, and no response has said whether it was
 *             ERR_CANCELED     Ctrl-C, see interrupt.h; it may have been applied
 *             ERR_TOO_BIG, ERR_IO (file or download), ERR_PERMISSION (a certificate file)
 *             why contains a text that can be printed after "ERR! " */
int client_send(struct client *c, const struct client_request *r, struct err_text *why) MUST_USE;
/* While this is set, requests are repeated only at the current node, and only while that responds. */
void client_node_keep(struct client *c, bool keeps);
/* The response to the last request. Its content is valid until the next request. */
const struct client_reply *client_reply(const struct client *c);

/* Returns true if the node has refused exact_values, because its leader runs release 1.3. */
bool client_lacks_exact_values(const struct client_reply *reply);
/* Returns the version of the server for display, from its response to GET /status: the release of
 * rqlited, or X-Rqlite-Version if the response names no release. The text is valid as long as the
 * reply, and is not escaped. */
struct slice client_reply_version(const struct client_reply *reply);

#endif
