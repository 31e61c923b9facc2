/* capture.h — the value of -cdc-config (reference/changes.md, "Configuration"): capture_config.c reads
 * it, and capture_endpoint.c delivers envelopes to a URL or to stdout.
 *
 * The daemon creates it at the start, so an invalid configuration is refused before the node
 * opens. It is constant afterwards. The cdc module calls config.post for each attempt, and is
 * responsible for order and retries. */
#ifndef RQ_CAPTURE_H
#define RQ_CAPTURE_H

#include <rq/cdc.h>
#include <rq/util/mem.h>

struct capture {
    struct env *env;
    struct cdc_config config; /* its ctx is this struct */
    struct arena arena;       /* owns the strings of a file */
    const char *endpoint;
    const char *ca_file, *cert_file, *key_file, *server_name; /* NULL: none */
    bool insecure;
    uint64_t timeout_ns;
    void *filter;         /* a pcre2_code; NULL: all tables */
    void *filter_memory;  /* a pcre2_general_context; NULL: no filter */
    char masked_url[320]; /* the endpoint as /status shows it; may be empty */
};

/* value: borrowed until capture_destroy; "": *out is NULL. Reads files, so call it only at the
 * start. Returns 0, or ERR_* and why. */
int capture_create(struct env *e, const char *value, struct capture **out,
                   struct err_text *why) MUST_USE;
void capture_destroy(struct capture *c); /* may be NULL */

/* Sets config.post and config.sink_name. */
int capture_endpoint_open(struct capture *c, struct err_text *why) MUST_USE;

#endif
