/* statement.h — classifies input: is a statement complete, is it a dot-command, does it write? */
#ifndef RQ_SHELL_TEXT_STATEMENT_H
#define RQ_SHELL_TEXT_STATEMENT_H

#include <rq/util/buf.h>
#include <rq/util/mem.h>

struct sqlite3;

/* True if more lines are needed: a quote, comment or parenthesis is open, a trigger has no END, or
 * SQLite's parser reports that the last statement ends too early.
 *   parser  an empty in-memory database, used to parse only; NULL: quotes, comments and triggers */
bool statement_is_open(struct sqlite3 *parser, struct slice text);
/* True if a semicolon ends the last statement, or the text contains only closed comments. */
bool statement_is_terminated(struct slice text);
/* The same for a text that follows a semicolon in the body of a trigger. */
bool statement_terminates_trigger(struct slice text);
/* True if the text ends inside a quote, a comment or the body of a trigger. */
bool statement_is_cut(struct slice text);

/* Follows quotes and comments line by line, so that a long statement is not parsed again after each
 * line. All zero at the start of a text. */
struct statement_scan {
    uint8_t closer; /* the byte that ends the open quote; '*' in a comment; 0: neither is open */
    uint8_t last;   /* the last byte that is neither white space nor in a comment; 0: none */
};
/* line: one whole line, with or without its end. */
void statement_scan_line(struct statement_scan *scan, struct slice line);
/* Scans a line and appends it to text. Outside of quotes, a CR that ends it becomes a LF, because
 * SQLite would continue a comment after it. Returns like buf_append. */
int statement_line_append(struct statement_scan *scan, struct slice line, struct buf *text);

/* Like sql_split_next, but a trigger extends to its END even if it has a syntax error, as for
 * sqlite3_complete. So no part of its body is taken for a statement. */
bool statement_next(struct slice *rest, struct slice *statement);
/* True for INSERT, REPLACE, UPDATE and DELETE, also after WITH. The server's count of changed rows
 * belongs to the last such statement. */
bool statement_changes_rows(struct slice statement);
/* Returns true for a query, and for a write with RETURNING. */
bool statement_returns_rows(struct slice statement);

enum statement_kind {
    STATEMENT_READ,     /* SELECT, VALUES, EXPLAIN, PRAGMA, or nothing at all */
    STATEMENT_WRITE,    /* anything else, also together with reads */
    STATEMENT_BEGIN,    /* the whole text is one BEGIN */
    STATEMENT_COMMIT,   /* … one COMMIT or END */
    STATEMENT_ROLLBACK, /* … one ROLLBACK, not to a savepoint */
};
/* A guess by the first words of each statement; the server decides. */
enum statement_kind statement_kind_of(struct slice text);
/* True if a statement is a DROP, an ALTER … DROP, or a DELETE or UPDATE without WHERE. */
bool statement_is_destructive(struct slice text);
/* True if the last statement is a write that chooses rows: it has UPDATE, DELETE or SELECT outside of
 * parentheses. It is valid SQL before its WHERE or AND is typed, but changes more rows then. */
bool statement_needs_semicolon(struct slice text);

enum { STATEMENT_WORDS_MAX = 64 };

struct statement_words {                        /* arguments of a dot-command */
    const char *words[STATEMENT_WORDS_MAX + 1]; /* NULL after the last one */
    size_t count;
    struct slice raw; /* the argument as it was typed, without blanks at its ends */
    const char *all; /* the whole argument as one text: file names may contain blanks. "" if none */
};
/* Split at blanks. '…' and "…" keep blanks; a leading ~/ that is not quoted becomes home (NULL:
 * stays).
 *   storage  receives the texts; borrowed as long as they are used
 *   returns  0; ERR_INVALID (a quote is not closed), ERR_TOO_BIG (too many words), ERR_NOMEM */
int statement_split_words(struct slice argument, const char *home, struct arena *storage,
                          struct statement_words *w) MUST_USE;
/* Removes the first word and the blanks after it from text. Returns the word with its quotes. */
struct slice statement_take_word(struct slice *text);
/* True if the text contains .connect or .migrate with a user in its address, or a URL with a password as
 * a parameter. */
bool statement_has_credentials(struct slice text);

#endif
