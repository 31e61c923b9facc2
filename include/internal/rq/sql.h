/* sql.h — splits SQL text into tokens and classifies statements, without SQLite. Pure. It serves
 * checks before a connection is used, because preparing a PRAGMA already executes it
 * (reference/http-api.md, "Executing statements").
 * Where SQLite itself can decide, use SQLite. */
#ifndef RQ_SQL_H
#define RQ_SQL_H

#include <rq/util/slice.h>

enum sql_token_kind {
    SQL_TOKEN_END = 0,
    SQL_TOKEN_WORD,   /* identifier or keyword, unquoted */
    SQL_TOKEN_QUOTED, /* "x", `x`, [x] */
    SQL_TOKEN_STRING, /* 'x', x'..' too */
    SQL_TOKEN_NUMBER,
    SQL_TOKEN_VARIABLE, /* ?, ?1, :a, @a, $a */
    SQL_TOKEN_PUNCT,    /* operators, parentheses, comma, dot */
    SQL_TOKEN_SEMICOLON,
    SQL_TOKEN_ILLEGAL /* e.g. an unterminated string: contains the rest of the text */
};
struct sql_token {
    enum sql_token_kind kind;
    struct slice text; /* part of the input, including quotes */
};
struct sql_tokens {
    struct slice input;
    size_t at;
};
void sql_tokens_init(struct sql_tokens *t, struct slice sql);
/* Returns the next token. Comments and white space are skipped as in SQLite (tokenize.c). A NUL
 * byte ends the text, as in SQLite. */
struct sql_token sql_tokens_next(struct sql_tokens *t);
/* Like sql_tokens_next, but skips semicolons: returns the first token of the next statement. */
struct sql_token sql_tokens_first(struct sql_tokens *t);
/* Moves *t after the tokens of `words` and returns true, if they come next. Ignores ASCII case. */
bool sql_tokens_take(struct sql_tokens *t, const char *words);
/* Returns the text from the next token to the last one before the end of the statement, an
 * unmatched ")", or `separator` outside of parentheses. *t stays before that end. separator: may be
 * NULL. */
struct slice sql_tokens_until(struct sql_tokens *t, const char *separator);
/* The same with the separator ",", for an argument of a virtual table. It may contain
 * semicolons. */
struct slice sql_tokens_argument(struct sql_tokens *t);
/* Compares a token with a word, ignoring ASCII case. */
bool sql_token_is(struct sql_token t, const char *word);
/* Returns the token without its outer quotes, if it has some. Doubled quotes stay. */
struct sql_token sql_token_unquoted(struct sql_token t);
/* Returns the number of the variable ?NNN; 0 for "?". A number above LIMIT_PARAMS_PER_STATEMENT is
 * not exact, but stays above it. */
uint32_t sql_variable_number(struct slice variable);

/* Returns true if one of the tokens of sql is this word, ignoring ASCII case. */
bool sql_has_word(struct slice sql, const char *word);
/* Returns the first token of the first statement. */
struct sql_token sql_first_token(struct slice sql);
/* Returns the last token of the text, which may be a semicolon. */
struct sql_token sql_last_token(struct slice sql);
/* Returns true if the first token, after empty statements, is one of the words, which spaces
 * separate. Ignores ASCII case. */
bool sql_begins_with(struct slice sql, const char *words);

/* Split off the first statement of *rest. Empty statements before it are skipped, as in SQLite. The
 * body of a CREATE TRIGGER is part of its statement. *statement includes the final semicolon, if
 * any; *rest is advanced. Returns false if only white space, comments and semicolons were left. */
bool sql_split_next(struct slice *rest, struct slice *statement);

/* The output of .recover of the sqlite3 program begins with a line that is not SQL. Returns the
 * length of that line if the text begins with it, else 0. */
size_t sql_dump_preamble_bytes(struct slice text);

enum sql_class {
    SQL_CLASS_EMPTY = 0,   /* only white space, comments and semicolons */
    SQL_CLASS_ORDINARY,    /* SELECT, INSERT, CREATE …: allowed in the transaction of a batch */
    SQL_CLASS_TRANSACTION, /* BEGIN, COMMIT, END, ROLLBACK, SAVEPOINT, RELEASE */
    SQL_CLASS_PRAGMA,
    /* VACUUM, ATTACH, DETACH, ANALYZE, REINDEX: only in autocommit mode, not in a batch. */
    SQL_CLASS_ALONE,
    SQL_CLASS_EXPLAIN
};
/* Returns the class of the first statement. "EXPLAIN [QUERY PLAN]" has priority over the explained
 * statement. */
enum sql_class sql_classify(struct slice sql);
/* Returns the class for a text with several statements: the highest one in the order of the enum.
 * EXPLAIN counts as ORDINARY, except EXPLAIN PRAGMA, which preparing executes. */
enum sql_class sql_classify_all(struct slice sql);

/* Returns true if the first statement is BEGIN, COMMIT, END, or ROLLBACK without TO. */
bool sql_controls_transaction(struct slice statement);

enum sql_transaction_mode {
    SQL_TRANSACTION_WRITE,
    SQL_TRANSACTION_CONCURRENT,
    SQL_TRANSACTION_EXCLUSIVE,
    SQL_TRANSACTION_DEFERRED,
    SQL_TRANSACTION_READ,
};
const char *sql_transaction_mode_name(enum sql_transaction_mode mode); /* "write", …; static */

struct sql_control {
    enum sql_control_kind {
        SQL_CONTROL_NONE, /* another statement, or a syntax error */
        SQL_CONTROL_BEGIN,
        SQL_CONTROL_COMMIT, /* also END */
        SQL_CONTROL_ROLLBACK,
        SQL_CONTROL_SAVEPOINT, /* this one and the following ones have a name */
        SQL_CONTROL_RELEASE,
        SQL_CONTROL_ROLLBACK_TO,
    } kind;
    /* BEGIN IMMEDIATE or EXCLUSIVE: WRITE; libSQL's BEGIN TRANSACTION READONLY: READ. */
    enum sql_transaction_mode mode;
    uint64_t name; /* a hash; equal for names that SQLite treats as equal */
};
/* Parses the first statement as one that controls a transaction. */
struct sql_control sql_control_parse(struct slice sql);

/* What the first word of the first statement shows. For UNKNOWN, SQLite must prepare it. */
enum sql_effect { SQL_EFFECT_UNKNOWN, SQL_EFFECT_READS, SQL_EFFECT_WRITES };
enum sql_effect sql_effect_of(struct slice sql);
/* Returns true if the first statement begins with CREATE, ALTER or DROP. */
bool sql_changes_schema(struct slice statement);
/* Returns true if the statement is an INSERT or a REPLACE, also after WITH. */
bool sql_is_insert(struct slice statement);
/* Returns true if the first statement is CREATE TEMP …, or creates an object named temp.…. */
bool sql_creates_temporary(struct slice statement);
#define SQL_TEMPORARY_TEXT "a temporary object would end with this statement: create it after BEGIN"

/* Parses a PRAGMA statement (also after EXPLAIN, because preparing executes it there, too). Returns
 * false if the first statement of the text is not one. For several statements use
 * sql_split_next. */
struct sql_pragma {
    struct slice schema; /* len 0: none; without quotes */
    struct slice name;   /* without quotes; compare it ignoring ASCII case */
    bool has_value;      /* "= value" or "(value)"; true also if the value is missing or invalid */
    struct slice value;  /* token as written, with quotes and sign; len 0 if missing */
};
bool sql_pragma_parse(struct slice sql, struct sql_pragma *out);
/* The values of a PRAGMA that is a switch, for text_is_one_of. SQLite takes any other word for OFF. */
#define SQL_PRAGMA_ON "1 on yes true"
#define SQL_PRAGMA_OFF "0 off no false"
#define SQL_PRAGMA_SWITCH_TEXT "the value of this PRAGMA must be ON or OFF"

#endif
