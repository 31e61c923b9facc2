/* client_int.h — shared by client.c and client_exchange.c. */
#ifndef RQ_SHELL_CLIENT_INT_H
#define RQ_SHELL_CLIENT_INT_H

#include "client.h"

#include <curl/curl.h>

struct client {
    struct client_settings settings;
    CURL *curl; /* keeps connections between requests */
    char **hosts;
    size_t host_count, current;
    char address[300];
};

/* Sends one request to one URL. Returns like client_send; ERR_UNREACHABLE: nothing was sent.
 *    location  receives the header of that name */
int client_exchange(struct client *c, const struct client_request *r, const char *url,
                    struct client_reply *reply, struct buf *location,
                    struct err_text *why) MUST_USE;

#endif
