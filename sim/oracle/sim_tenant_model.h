/* sim_tenant_model — what the tenants know of the databases other than `default` (oracles T1, T2).
 *
 * A database has one table with the rows 1 to n. Each row has the *mark* of the database into which it
 * was written, so a response shows where its data came from. One tenant at a time changes a database,
 * and repeats its request until the outcome is known; a second execution has no effect. A request
 * without a known outcome can arrive at any later time, so its name is not given to another database. */
#ifndef SIM_TENANT_MODEL_H
#define SIM_TENANT_MODEL_H

#include "sim_int.h"
#include "sim_text.h"

enum { SIM_DATABASES_MAX = 64, SIM_NAMES_MAX = 128, SIM_TENANT_ROWS_MAX = 100 };
enum { SIM_SIGN_UP_CLIENTS = 2 };

#define SIM_COUNTER_DATABASE "counter" /* of the applications; it is not in the model */
#define SIM_TENANT_MARK_START "tenant@"
#define SIM_TENANT_MARK SIM_TENANT_MARK_START "%02u"
#define SIM_TENANT_READ "[\"SELECT group_concat(mark,'') AS m FROM ledger\"]"

struct sim_name {
    char text[8];
    uint64_t holders; /* a bit for each database that has, had, or may get this name */
    uint32_t changes; /* odd while a database gets or loses the name */
    bool taken, in_doubt;
};

struct sim_database {
    uint32_t number;
    struct sim_name *name;    /* NULL: it was dropped */
    uint32_t rows, rows_sent; /* acknowledged; the most that it can have */
    uint8_t marks[SIM_TENANT_ROWS_MAX];
    bool is_copied[SIM_TENANT_ROWS_MAX]; /* the row came by a fork or a load, so it has no event */
    uint64_t row_indexes[SIM_TENANT_ROWS_MAX]; /* of the entries that wrote them; 0: not known */
    uint32_t loads;                            /* counts their starts and their ends */
    bool was_renamed;                          /* or a request for that was sent */
    uint64_t index;                            /* of the entry with its last row; 0: not known */
    bool busy;                                 /* a tenant changes it */
    bool frozen; /* a load may arrive again, and would remove later rows */
};

struct sim_tenant_model {
    struct sim_name names[SIM_NAMES_MAX];
    struct sim_database databases[SIM_DATABASES_MAX];
    uint32_t count;
    struct sim_tenant *tenants[SIM_TENANTS_MAX];
    struct sim_sign_up_client *sign_up_clients[SIM_SIGN_UP_CLIENTS];
};

/* What was known when a request was sent. */
struct sim_visit {
    const struct sim_database *database;
    struct sim_name *name;
    uint32_t changes, rows;
    bool may_be_stale; /* by its read level */
};

/* Returns NULL if no tenant uses such a name. */
const struct sim_name *sim_name_find(const struct sim *s, const char *text);
static inline bool sim_name_may_be_of(const struct sim_name *n, const struct sim_database *d)
{
    return (n->holders >> d->number & 1) != 0;
}

struct sim_visit sim_visit_begin(const struct sim_database *d);
/* Returns true if the request must have found exactly its database. */
bool sim_visit_is_exact(const struct sim_visit *x);
/* T2: the bytes have no mark of another database. */
void sim_visit_check_marks(struct sim *s, const struct sim_visit *x, struct slice bytes);
/* T1: the marks in the text are all rows of a state that the request may see. */
void sim_visit_check_rows(struct sim *s, const struct sim_visit *x, const char *text);
/* Returns true if the marks in the text can be all rows that d had at this index. */
bool sim_database_fits_index(const struct sim_database *d, const char *text, uint64_t index);

#endif
