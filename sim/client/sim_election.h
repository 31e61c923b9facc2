/* sim_election — oracle L13. After all clients have stopped, one program writes alone, and the leader is
 * frozen during one of its transactions. */
#ifndef SIM_ELECTION_H
#define SIM_ELECTION_H

#include "sim_int.h"

enum { SIM_ELECTION_TIMEOUT_S = 30 }; /* of the program */

/* Calls start(), and returns when has_ended(). Does nothing if the cluster cannot spare its leader. */
void sim_election_play(struct sim *s, void (*start)(struct sim *s),
                       bool (*has_ended)(struct sim *s));
/* The program calls it before each transaction; it pauses the thread. Returns false at the end. */
bool sim_election_continues(struct sim *s);
/* Any program calls it after each failure. */
void sim_election_failed(struct sim *s, const char *call, const char *text);

#endif
