/* sim_member — functions for scripts that remove a server from the cluster and add it again. */
#ifndef SIM_MEMBER_H
#define SIM_MEMBER_H

#include "sim_scenario.h"

/* Returns the member s->watched in the newest configuration of the leader. NULL: there is no leader,
 * or it is not a member. *known: there is a leader. *committed: its configuration is committed. */
const struct raft_member *sim_member_in_log(struct sim *s, bool *known, bool *committed);

/* Conditions for sim_go and sim_script_until, about s->watched. */
bool sim_member_is_removed_in_log(struct sim *s); /* committed or not */
bool sim_member_is_removed(struct sim *s);        /* committed */
/* It has its planned role and its present address in a committed configuration, and has received that. */
bool sim_member_is_back(struct sim *s);

/* These set s->watched to v, and violate L1 if the change takes too long. */
/* Removes v through the leader. Returns true when the removal is committed. */
bool sim_member_remove(struct sim_script *g, struct sim_server *v);
/* Waits for sim_member_is_back. The caller has let v join. */
void sim_member_await_return(struct sim_script *g, struct sim_server *v);

#endif
