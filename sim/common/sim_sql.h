/* sim_sql — the schema of the simulated database, and the SQL that several clients share. The
 * texts contain no double quotes, because they are embedded in JSON.
 *
 *   account, login   one row each for a sign-up, with generated ids that refer to each other. A
 *           trigger adds the row of the ledger, so the client does not see its position.
 *   kv      the keys and their values
 *   ledger  one row for each write (sim_order.h)
 *   bulk    the rows of the last large write
 *   child   has a foreign key, to show whether it is enforced
 *   pick    for each row of the ledger a trigger changes one row; the query plan determines which
 *           one. Some writes exchange the statistics of two indexes, so the plan changes */
#ifndef SIM_SQL_H
#define SIM_SQL_H

#include <stdint.h>
#include <stdio.h>

/* The text that sim_flip.c searches and changes. It is in a page of `pick`, which each write
 * changes, and in one of `child`, which few do. SQL computes it, so no statement contains it. */
#define SIM_MARKER "UNCHANGED-BITS"
#define SIM_SQL_MARKER "upper('unchanged-bits')"

#define SIM_SQL_BULK_TABLE "CREATE TABLE bulk(op, total, node, payload);"
#define SIM_SQL_SCHEMA                                                                             \
    "CREATE TABLE account(id INTEGER PRIMARY KEY AUTOINCREMENT, login);"                           \
    "CREATE TABLE login(id INTEGER PRIMARY KEY, account, op, miscount);"                           \
    "CREATE TABLE kv(k INTEGER PRIMARY KEY, v INTEGER);"                                           \
    "CREATE TABLE ledger(n INTEGER PRIMARY KEY, op INTEGER, r INTEGER, t "                         \
    "TEXT);" SIM_SQL_BULK_TABLE                                                                    \
    "CREATE TABLE child(id INTEGER PRIMARY KEY, parent REFERENCES kv, note);"                      \
    "INSERT INTO child VALUES(0,NULL," SIM_SQL_MARKER ");"                                         \
    "CREATE TABLE pick(id INTEGER PRIMARY KEY, a, b, x, y, mark);"                                 \
    "INSERT INTO pick(a,b,x,y) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n "      \
    "WHERE i<60) SELECT i%2, i%6, i, -i FROM n;"                                                   \
    "UPDATE pick SET mark=" SIM_SQL_MARKER " WHERE id=2;"                                          \
    "CREATE INDEX pick_b ON pick(b,y);CREATE INDEX pick_a ON pick(a,x);ANALYZE;"                   \
    "CREATE TRIGGER signed_up AFTER INSERT ON login BEGIN "                                        \
    "INSERT INTO ledger VALUES(" SIM_SQL_ROWS "+1,new.op,random(),'');END;"                        \
    "CREATE TRIGGER pick_one AFTER INSERT ON ledger BEGIN "                                        \
    "UPDATE pick SET mark=new.n WHERE id=(SELECT id FROM pick WHERE a=1 AND b=3 LIMIT 1);END;"
/* After it all readers open new connections. As a part of a trigger it would have that effect for
 * every write, and no reader would ever use a cached statement across writes. */
#define SIM_SQL_EXCHANGE_STATISTICS                                                                \
    "UPDATE sqlite_stat1 SET stat=CASE stat WHEN '60 30 1' THEN '60 10 1' ELSE '60 30 1' END "     \
    "WHERE tbl='pick'"

/* Each node would compute other values for this row. */
#define SIM_SQL_ADD_ROW(op)                                                                        \
    "INSERT INTO ledger(op,r,t) VALUES(" op ",random()&node_value(),julianday('now'))"
/* The same without the function of an extension, which would prevent a replay. */
#define SIM_SQL_ADD_REPEATABLE_ROW(n, op)                                                          \
    "INSERT INTO ledger VALUES(" n "," op ",random(),julianday('now'))"
#define SIM_SQL_COUNT_SIGN_UP "UPDATE pick SET mark=coalesce(mark,0)+1 WHERE id=4"
/* Fails exactly if foreign keys are enforced. */
#define SIM_SQL_ORPHAN "REPLACE INTO child VALUES(1,-1,NULL)"

/* Expressions for reads. */
#define SIM_SQL_VALUE "coalesce((SELECT v FROM kv WHERE k=%u),0)"
#define SIM_SQL_ROWS "(SELECT coalesce(max(n),0) FROM ledger)"
/* Two columns: the number of the last row, and that of its write. */
#define SIM_SQL_END SIM_SQL_ROWS ",coalesce((SELECT op FROM ledger ORDER BY n DESC LIMIT 1),0)"
/* 0, unless `bulk` has a part of a write, or a marker has changed. */
#define SIM_SQL_DEFECTS                                                                            \
    "(SELECT count(*)>0 AND (count(*)!=min(total) OR min(op)!=max(op)) FROM bulk) OR "             \
    "(SELECT note FROM child WHERE id=0) IS NOT " SIM_SQL_MARKER " OR "                            \
    "(SELECT mark FROM pick WHERE id=2) IS NOT " SIM_SQL_MARKER
#define SIM_SQL_SIGN_UPS "(SELECT coalesce(mark,0) FROM pick WHERE id=4)"
/* 0 if each sign-up is complete, is counted once, and has the ids and the count that its client saw. */
#define SIM_SQL_SIGN_UP_DEFECTS                                                                    \
    "(SELECT count(*)!=" SIM_SQL_SIGN_UPS " OR count(*)!=(SELECT count(*) FROM account) OR "       \
    "count(*)!=count(a.id) FROM login l LEFT JOIN account a "                                      \
    "ON a.id=l.account AND a.login=l.id AND miscount=0)"

enum { SIM_SQL_MAX = 640 };

/* The statement of large write `number`, for an empty table `bulk`. */
static inline void sim_sql_bulk(char out[SIM_SQL_MAX], uint64_t number, uint32_t rows_max)
{
    unsigned rows = 1 + (unsigned)(number * 7 % rows_max);

    (void)snprintf(out, SIM_SQL_MAX,
                   "INSERT INTO bulk WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL "
                   "SELECT i+1 FROM c WHERE i<%u) SELECT %llu,%u,node_value(),"
                   "CAST(randomblob(200)||zeroblob(800) AS BLOB) FROM c",
                   rows, (unsigned long long)number, rows);
}

#endif
