/* client_http_int.h — private declarations of the module client_http. */
#ifndef RQ_CLIENT_HTTP_INT_H
#define RQ_CLIENT_HTTP_INT_H

#include <rq/client_http.h>
#include <rq/http.h>

enum { LINK_NODES_MAX = 16, LINK_TEXT_MAX = 256, LINK_PATH_MAX = 1024, LINK_CLUSTERS_MAX = 4096 };

/* ---- client_options.c -------------------------------------------------------------------------- */

struct link_node {
    bool tls;
    char url[3 * LINK_TEXT_MAX];
    char authority[LINK_TEXT_MAX], host[LINK_TEXT_MAX], port[8], prefix[LINK_TEXT_MAX];
};
struct link_options { /* unused bytes are zero */
    struct client_pages_config config;
    struct link_node nodes[LINK_NODES_MAX];
    char authorization[LINK_PATH_MAX + 128]; /* the header with its line end; "": none */
    char ca_cert[LINK_PATH_MAX];
    uint64_t cluster; /* 0: the one that answers first */
};
int link_options_parse(const struct client_http_options *o, struct link_options *out,
                       struct err_text *why) MUST_USE;

/* ---- client_cluster.c; any thread -------------------------------------------------------------- */

/* Returns the id of the cluster for these options; it exists until the process ends. NULL: the process
 * has used too many lists of nodes. */
_Atomic uint64_t *link_cluster_find(const struct link_options *o);

/* ---- client_silent.c; any thread --------------------------------------------------------------- */

void link_silent_note(const struct link_node *node, bool silent);
/* Returns the next node from `first` on that is not silent; `first` if all are. */
uint32_t link_silent_skip(const struct link_options *o, uint32_t first);

/* ---- client_socket.c, client_tls.c --------------------------------------------------------------- */

struct link_condition { /* of client_http_run_while */
    bool (*continues)(void *argument);
    void *argument;
    uint64_t due_ns; /* of the next call during a wait */
    bool ended;      /* it has returned false, so all waits fail */
};
bool link_condition_holds(struct link_condition *c); /* calls it now; c may be NULL */

/* The functions return false, or -1, with the reason in `why`. Each wait has a time limit. */
struct link_socket {
    int fd;                           /* -1: not connected */
    int extra_ms;                     /* a receive waits so much longer */
    struct link_tls *tls;             /* NULL: none */
    struct link_condition *condition; /* NULL: none */
    struct err_text why;
};
bool link_socket_connect(struct link_socket *s, const struct link_node *node);
void link_socket_close(struct link_socket *s); /* sends nothing */
/* Makes the end of the process send RST. After FIN, a server may still try to respond. */
void link_socket_reset_on_close(const struct link_socket *s);
bool link_socket_send(struct link_socket *s, struct slice bytes);
/* Returns the number of bytes; 0: the connection has ended. */
long link_socket_receive(struct link_socket *s, void *dst, size_t cap);
/* Returns true if input or an error arrives within that time. */
bool link_socket_is_readable(const struct link_socket *s, int milliseconds);

/* ca_cert: a file; "": the authorities of the system. */
bool link_tls_connect(struct link_socket *s, const char *host, const char *ca_cert);
void link_tls_free(struct link_socket *s); /* no effect without TLS */
bool link_tls_send(struct link_socket *s, struct slice bytes);
enum { LINK_AGAIN = -2 }; /* the input was no data, or is incomplete */
long link_tls_receive(struct link_socket *s, void *dst, size_t cap);

#endif
