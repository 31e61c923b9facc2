/* facts.h — the values of flags that /status and /debug/vars show. */
#ifndef RQ_DAEMON_FACTS_H
#define RQ_DAEMON_FACTS_H

#include <rq/daemon.h>

/* Sets those members of *facts that follow from the flags. Their texts are borrowed from f. */
void facts_of_flags(const struct flags *f, struct api_facts *facts);

#endif
