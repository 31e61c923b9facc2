/* otlp_int.h — private functions of the OTLP module; otlp.c calls them. */
#ifndef RQ_OTLP_INT_H
#define RQ_OTLP_INT_H

#include <rq/otlp.h>
#include <stdatomic.h>

/* Collects the counters and writes one gRPC message to the empty buffer out; the caller checks
 * out->failed. The times are of the wall clock. LOOP. */
void otlp_encode(const struct otlp_config *config, int64_t start_ns, int64_t now_ns,
                 struct buf *out);
/* Sends the message and waits for the reply, until *cancel is set. Returns 0, or an error with
 * `why`. run(). */
int otlp_send(struct env *e, const struct otlp_config *config, struct slice message,
              const atomic_bool *cancel, struct err_text *why) MUST_USE;

#endif
