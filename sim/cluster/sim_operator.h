/* sim_operator — what an operator gives to rqlited at each start: flags, configuration files and
 * environment variables. They follow from the plan, and from what has happened to the server. */
#ifndef SIM_OPERATOR_H
#define SIM_OPERATOR_H

#include "sim_int.h"
#include <rq/daemon.h>

struct sim_process {
    const char *argv[128]; /* NULL-terminated */
    int argc;
    struct host_text files[10], variables[8];
    size_t file_count, variable_count;
    char text[16384]; /* memory for all of them */
    size_t text_len;
    struct flags flags;
    struct daemon_observer observer;
    struct sim_memory {
        struct mem_budget *budget;
        bool is_loaded;
    } memory;               /* sim_memory.c */
    bool joins;             /* it has -join without -bootstrap-expect */
    bool has_old_addresses; /* a node has moved since its start */
};

/* Fills v->process for the next start, except for `flags`. */
void sim_operator_configure(struct sim_server *v);

/* With -auth every file has the user "client" with all permissions, and the users "u0" and so on,
 * all with the password "secret". User k < SIM_USERS_LOCAL has all permissions on server k.
 * Otherwise a user has the same random permissions on all servers. User SIM_USER_COUNT is "*". */
enum { SIM_USERS_LOCAL = SIM_NODES_MAX, SIM_USER_COUNT = SIM_USERS_LOCAL + 3 };
#define SIM_AUTHORIZATION "Authorization: Basic Y2xpZW50OnNlY3JldA==\r\n" /* client:secret */
/* Returns bits of enum auth_perm, without AUTH_ALL. v NULL: on the other servers. */
uint32_t sim_user_perms(const struct sim *s, const struct sim_server *v, uint32_t user);

#endif
