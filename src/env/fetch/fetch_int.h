/* fetch_int.h — private functions of the fetch module. fetch_redirect.c calls fetch_http.c;
 * that and fetch_dns.c call fetch.c. */
#ifndef RQ_FETCH_INT_H
#define RQ_FETCH_INT_H

#include <curl/curl.h>
#include <rq/fetch.h>

/* Call before each use of a library. Returns 0, or ERR_NOMEM with `why`. */
int fetch_libraries_start(struct fetch *client, struct err_text *why) MUST_USE;

bool fetch_is_canceled(const struct fetch *client, const atomic_bool *cancel);

/* The handles of one request at a time. They own its connections and TLS sessions. */
struct fetch_handles {
    CURL *curl;
    CURLM *multi;
};
/* Returns handles without options; a member is NULL if memory is short.
 *   kept  those of the last such request, unless another request uses them now */
struct fetch_handles fetch_handles_take(struct fetch *client, bool kept);
/* Closes the handles, or keeps them for the next fetch_handles_take. */
void fetch_handles_release(struct fetch *client, struct fetch_handles h, bool keep);

/* Like fetch_http, but a redirect is a response like any other. */
int fetch_http_once(struct fetch *client, struct env_fetch *f, struct fetch_stream *stream,
                    const atomic_bool *cancel, struct err_text *why) MUST_USE;

#endif
