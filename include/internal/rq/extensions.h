/* extensions.h — SQLite extensions (-extensions-path; reference/daemon.md, "Extensions").
 *
 * The daemon loads them once, before the node opens, and they stay loaded until it has stopped.
 * They are loaded from copies in the data directory, so the digest that the members compare
 * describes the code that is running, even if the originals change later. */
#ifndef RQ_EXTENSIONS_H
#define RQ_EXTENSIONS_H

#include <rq/env.h>

struct extensions;

/* Replaces the files in data_dir/extensions by those that `paths` names (comma-separated; may be
 * empty), and loads them. Call it in run() of a job, before the node is created. Returns 0, or an
 * error with the complete log line in why. In both cases pass *out to extensions_close. */
int extensions_open(struct env *e, const char *paths, const char *data_dir, struct extensions **out,
                    struct err_text *why) MUST_USE;
void extensions_close(struct extensions *x); /* after the node was destroyed; x may be NULL */

#endif
