/* sim_api_model — random requests whose responses a model predicts. Each function runs after the
 * exchanges of its stage, and reports differences to the player. */
#ifndef SIM_API_MODEL_H
#define SIM_API_MODEL_H

#include "sim_exchange.h"

void sim_stream_model_run(struct sim_player *p);  /* batches, cursors and stored SQL of libSQL */
void sim_history_model_run(struct sim_player *p); /* /db/history, /db/changes and restores */
void sim_program_model_run(struct sim_player *p); /* programs with librqlite */
void sim_backup_model_run(struct sim_player *p);  /* past moments of several databases */
/* These only repeat a few lines for many names. */
void sim_many_databases_run(struct sim_player *p); /* a concurrent transaction in each */
void sim_many_leases_run(struct sim_player *p);    /* until their limit */

#endif
