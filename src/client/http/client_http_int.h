/* client_http_int.h — private declarations of the module client_http. */
#ifndef RQ_CLIENT_HTTP_INT_H
#define RQ_CLIENT_HTTP_INT_H

#include <rq/client_http.h>
#include <rq/http.h>

enum {
    CLIENT_NODES_MAX = 16,
    CLIENT_TEXT_MAX = 256,
    CLIENT_PATH_MAX = 1024,
    CLIENT_CLUSTERS_MAX = 4096
};

/* ---- client_options.c ------------------------------------------------------------------------ */

struct client_node {
    bool tls;
    char url[3 * CLIENT_TEXT_MAX];
    char authority[CLIENT_TEXT_MAX], host[CLIENT_TEXT_MAX], port[8], prefix[CLIENT_TEXT_MAX];
};
struct client_options { /* unused bytes are zero */
    struct client_pages_config config;
    struct client_node nodes[CLIENT_NODES_MAX];
    char authorization[CLIENT_PATH_MAX + 128]; /* the header with its line end; "": none */
    char ca_cert[CLIENT_PATH_MAX];
    uint64_t cluster; /* 0: the one that answers first */
    uint64_t token;   /* of CLIENT_HTTP_TOKEN_VARIABLE; 0: none */
};
int client_options_parse(const struct client_http_options *o, struct client_options *out,
                         struct err_text *why) MUST_USE;

/* ---- client_cluster.c; any thread ------------------------------------------------------------ */

/* Returns the id of the cluster for these options; it exists until the process ends. NULL: the process
 * has used too many lists of nodes. */
_Atomic uint64_t *client_cluster_find(const struct client_options *o);

/* ---- client_agent.c -------------------------------------------------------------------------- */

struct client_agent { /* zeros: the program is this process */
    bool of_mount;
    int thread;           /* of_mount: see client_http_program_set */
    int described_thread; /* by `header` */
    char header[96];
};
/* Returns the header User-Agent with its line end; borrowed until the next call. */
const char *client_agent_header(struct client_agent *a);

/* ---- client_silent.c; any thread ------------------------------------------------------------- */

/* Records that the node has not responded in time, or that it has responded again. */
void client_silent_note(const struct client_node *node, bool silent);
/* Returns the next node from `first` on that is not silent; `first` if all are. */
uint32_t client_silent_skip(const struct client_options *o, uint32_t first);

/* ---- client_socket.c, client_tls.c ----------------------------------------------------------- */

struct client_condition { /* of client_http_run_while */
    bool (*continues)(void *argument);
    void *argument;
    uint64_t due_ns; /* of the next call during a wait */
    bool ended;      /* it has returned false, so all waits fail */
};
bool client_condition_holds(struct client_condition *c); /* calls it now; c may be NULL */

/* The functions return false, or -1, with the reason in `why`. Each wait has a time limit. */
enum { CLIENT_SILENCE_MS = 5000 };
struct client_socket {
    int fd;                             /* -1: not connected */
    int silence_ms;                     /* limits each wait for input; 0: CLIENT_SILENCE_MS */
    struct client_tls *tls;             /* NULL: none */
    struct client_condition *condition; /* NULL: none */
    struct err_text why;
};
bool client_socket_connect(struct client_socket *s, const struct client_node *node);
void client_socket_close(struct client_socket *s); /* sends nothing */
/* Makes the end of the process send RST. After FIN, a server may still try to respond. */
void client_socket_reset_on_close(const struct client_socket *s);
uint16_t client_socket_port(const struct client_socket *s); /* the local one; 0: unknown */
bool client_socket_send(struct client_socket *s, struct slice bytes);
/* Returns the number of bytes; 0: the connection has ended. */
long client_socket_receive(struct client_socket *s, void *dst, size_t cap);
/* Returns true if input or an error arrives within that time. */
bool client_socket_is_readable(const struct client_socket *s, int milliseconds);

/* ca_cert: a file; "": the authorities of the system. */
bool client_tls_connect(struct client_socket *s, const char *host, const char *ca_cert);
void client_tls_free(struct client_socket *s); /* no effect without TLS */
bool client_tls_send(struct client_socket *s, struct slice bytes);
enum { CLIENT_TLS_AGAIN = -2 }; /* the input was no data, or is incomplete */
long client_tls_receive(struct client_socket *s, void *dst, size_t cap);

#endif
