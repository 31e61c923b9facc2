/* script.h — the rules for a file of SQL that the node and the shell share. Pure: any thread. All
 * texts are borrowed. */
#ifndef RQ_SQL_SCRIPT_H
#define RQ_SQL_SCRIPT_H

#include <rq/sql.h>
#include <rq/util/buf.h>

/* ---- comments -------------------------------------------------------------------------------- */

struct sql_comments { /* private */
    struct sql_tokens tokens;
    struct slice gap; /* the rest of the white space and comments before the last token */
};
void sql_comments_init(struct sql_comments *c, struct slice sql);
/* Finds the next comment of either kind. One that begins with "--" lacks the LF that ends it. Returns
 * false at the end of the text. */
bool sql_comments_next(struct sql_comments *c, struct slice *comment);

/* Returns true if a comment has further text after a CR. Editors show that text as another line, but
 * SQLite skips it. A comment that a LF ends within a CREATE does not count, because a dump must
 * reproduce it. */
bool sql_comment_hides_line(struct slice sql);
#define SQL_HIDDEN_LINE_TEXT                                                                       \
    "a comment ends with CR alone, so SQLite would skip the lines after it: save the text with "   \
    "LF or CR LF, or run it with .read"

/* ---- the implied transaction ----------------------------------------------------------------- */

/* A script that begins with PRAGMA defer_foreign_keys=ON, as a dump of Cloudflare D1 does, relies on
 * a transaction that it does not begin itself. That transaction begins after the first PRAGMAs. It
 * ends with the script, or before a statement that cannot be part of it, such as BEGIN or VACUUM.
 *
 *     START ─ that PRAGMA ─► REQUESTED ─ a statement ─► OPEN ─► NONE */
enum sql_implied { SQL_IMPLIED_NONE, SQL_IMPLIED_START, SQL_IMPLIED_REQUESTED, SQL_IMPLIED_OPEN };
/* Call it before each statement. Returns "BEGIN;" or "COMMIT;" if that must run first, else NULL. */
const char *sql_implied_follow(enum sql_implied *state, struct slice statement);
/* Appends the script with those two statements to out, without adding a line before any of its own.
 * Returns false, and appends nothing, if the transaction would have fewer than two statements. */
bool sql_implied_insert(struct slice script, struct buf *out);

#endif
