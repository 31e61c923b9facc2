/* flags_int.h — functions on flags that only this module uses. */
#ifndef RQ_DAEMON_FLAGS_INT_H
#define RQ_DAEMON_FLAGS_INT_H

#include <rq/daemon/flags.h>

#include <rq/cli.h>
#include <rq/env.h>

struct cli_flags flags_rows(void);
/* Returns NULL if there is no such flag. */
const struct cli_flag *flags_row_find(const char *name, size_t len);

const struct flags *flags_defaults(void);
bool flags_is_default(const struct flags *f, const struct cli_flag *row);
/* Calls cli_flag_parse until it stores nothing, and returns its last result. */
enum cli_outcome flags_store(int argc, const char *const *argv, int *at, struct flags *out,
                             struct err_text *why);
/* Checks table (b) of docs/reference/flags.md. Returns 0, or ERR_INVALID with the text. */
int flags_check_reap(const struct flags *f, struct err_text *why) MUST_USE;
/* Checks table (d) in its order, and sets the defaults that depend on other flags. Returns like
 * flags_check_reap. */
int flags_check(struct flags *f, bool (*path_exists)(const char *path),
                struct err_text *why) MUST_USE;

/* Copies the host of HOST:PORT to out, without brackets, and returns out. "": it has another form. */
const char *flags_host_of(const char *addr, char *out, size_t cap);
bool flags_has_credentials(const struct flags *f); /* clients need some */
bool flags_http_is_public(const struct flags *f);  /* other machines can reach the HTTP port */
bool flags_http_is_open(const struct flags *f);    /* and they need no credentials */
bool flags_checks_nodes(const struct flags *f);    /* the Raft port admits only nodes */
bool flags_checks_node_certificates(const struct flags *f); /* it does so by their certificates */

bool flags_join_by_https(const struct flags *f); /* -join has such an address */
/* Logs a warning for each flag that has no effect, or whose value is replaced. */
void flags_log_unused(struct env *e, const struct flags *f);
/* Returns the name of the flag that an argument such as "-nod-id=1" was probably meant to be; NULL if
 * none is close, or it is a flag. */
const char *flags_nearest(const char *argument);

#endif
