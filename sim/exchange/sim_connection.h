/* sim_connection — a TCP connection for a script. Each function that waits lets virtual time pass.
 * It parses HTTP and WebSocket frames without code of the server, so that a bug in that code cannot
 * cancel itself out. */
#ifndef SIM_CONNECTION_H
#define SIM_CONNECTION_H

#include "sim_int.h"
#include "sim_text.h"

/* All zeros is a closed connection. An open one must not be moved. */
struct sim_connection {
    struct sim_server *server; /* NULL: closed */
    struct sim_socket *socket;
    struct sim_text in; /* received, and not consumed yet */
    struct slice out;   /* during sim_connection_send */
    bool opened, ended;
    uint64_t sent_ns; /* of the last sim_connection_send */
};

struct sim_response {
    int status;
    struct sim_text head, body;
};

#define SIM_RESPONSE_LIMIT_NS (45 * ENV_S_NS)

void sim_connection_open(struct sim_connection *c, struct sim_server *v);
void sim_connection_close(struct sim_connection *c);
void sim_connection_shutdown(struct sim_connection *c); /* sends FIN, and continues to receive */
void sim_connection_send(struct sim_connection *c, struct slice bytes);
/* Waits for more input. Returns false if the connection has ended, or none came before end_ns. */
bool sim_connection_wait(struct sim_connection *c, uint64_t end_ns);
/* Removes len bytes from the input, and appends them to *out unless that is NULL. */
void sim_connection_consume(struct sim_connection *c, size_t len, struct sim_text *out);

/* Replaces *out. Returns false unless a whole, well-formed response arrives in time. */
bool sim_connection_response(struct sim_connection *c, bool of_head, struct sim_response *out);
/* The value of a header; its data is NULL if there is none. */
struct slice sim_response_header(const struct sim_response *r, struct slice name);
void sim_response_free(struct sim_response *r);

/* Replaces *out by the next text message of a WebSocket, or by "close CODE REASON". Returns false
 * if none arrives in time. */
bool sim_connection_message(struct sim_connection *c, struct sim_text *out);

#endif
