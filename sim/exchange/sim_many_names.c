/* sim_many_names.c — exchanges that need more databases or leases than a file can list. They use the
 * names that concurrent.txt and leases.txt define. */
#include "sim_api_model.h"

/* The leader divides the concurrent transactions among 64 lists, so some of these share one. */
enum { DATABASES = 24 };
static_assert(DATABASES <= 26, "each transaction is named by a letter");

void sim_many_databases_run(struct sim_player *p)
{
    for (int c = 'a'; c < 'a' + DATABASES; c++)
        sim_player_run(p, "use default\nPUT /databases/%c\n201\nuse %c\n{write {schema}}\n{done}",
                       c, c);
    /* No transaction skips an id or waits for a claim of another database. */
    for (int c = 'a'; c < 'a' + DATABASES; c++)
        sim_player_run(p,
                       "use %c\n{begin concurrent}\n{named.begun tx%c}\n"
                       "{in {tx%c}} | {add item}\n{rows [1]}\n"
                       "{in {tx%c}} | {next 1}\n{rows [1]}\ntakes 0s 0.5s",
                       c, c, c, c);
    /* A rename ends only its own transaction, and the successor gets all others. */
    for (int c = 'a'; c < 'a' + DATABASES; c += 3)
        sim_player_run(p, "PATCH /databases/%c | {\"name\":\"old-%c\"}\n200", c, c);
    sim_player_run(p, "elect third");
    for (int c = 'a'; c < 'a' + DATABASES; c++) {
        if ((c - 'a') % 3 == 0)
            continue;
        sim_player_run(p,
                       "use %c\nPOST /db/execute | {add item}\n{rows [2]}\n"
                       "{in {tx%c}/commit}\n{empty}\n{read SELECT id FROM item}\n{rows [1],[2]}",
                       c, c);
    }
}

/* A user gets three quarters of the leases that the others leave. */
void sim_many_leases_run(struct sim_player *p)
{
    enum {
        OF_FIRST = CATALOG_LEASES_MAX * 3 / 4,
        OF_SECOND = (CATALOG_LEASES_MAX - OF_FIRST) * 3 / 4
    };

    if (p->sim->plan.seed % 3 != 0) /* it takes longer than all exchanges of its stage */
        return;
    sim_player_run(p, "always Authorization: Bearer all:s\nGET /leases\n200 | {\"leases\":[]}");
    for (unsigned i = 0; i < OF_FIRST; i++)
        sim_player_run(p, "to leader\nlease acquire app-%u one\n{granted a}", i);
    sim_player_run(p, "lease acquire further one\n413\nalways Authorization: Bearer acme:s");
    for (unsigned i = 0; i < OF_SECOND; i++)
        sim_player_run(p, "to leader\nlease acquire acme-%u one\n{granted b}", i);
    sim_player_run(p, "lease acquire acme-further one\n413\n"
                      "lease release acme-0 one\n{ended}\n"
                      "lease acquire acme-further one\n{granted b}");
}
