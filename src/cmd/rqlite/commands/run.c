/* run.c — executes inputs. Contains the table of dot-commands, because .read executes them
 * again. */
#include "run.h"

#include "command.h"
#include "confirm.h"
#include "interrupt.h"
#include "query.h"
#include "queue.h"
#include "reason.h"
#include "settings.h"
#include "submit.h"

#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <stddef.h>
#include <strings.h>

#include <errno.h>
#include <stdlib.h>

enum {
    SYNOPSIS_COLUMNS = 46,
    READ_DEPTH_MAX = 16,
    WORDS_MAX = 1 << 20,
    TESTED_BYTES_MAX = 1 << 16
};

static command_fn command_dbconfig, command_exit, command_help, command_unsupported, command_once,
    command_read;

enum trait {
    RAW_TEXT = 1, /* the argument ends with SQL or a command line, which is not split into words */
    DESTRUCTIVE = 2,    /* .confirm asks first */
    CHANGES_FORM = 4,   /* of results, including those that a transaction prints at its COMMIT */
    NO_TRANSACTION = 8, /* it is refused in a transaction */
    NO_SETTINGS = 16,   /* it is refused after a PRAGMA setting of a script */
};

struct command {
    const char *synopsis; /* the first word is the name */
    const char *about;    /* NULL: .help and completion omit it; such commands are last */
    /* What it does: exactly one of these four is set. */
    command_fn *run;
    size_t toggle; /* the offset of a bool in struct session */
    struct command_query query;
    const char *sql;

    const char *needs; /* describes the argument, if one is required */
    unsigned traits;
};
#define TOGGLE(field) .toggle = offsetof(struct session, field)

enum { COMMANDS_OF_RQLITE = 30 }; /* they are first */
/* In the order of .help. */
static const struct command commands[] = {
    {".backup FILE",
     "Copy the database to FILE; --all FOLDER [PATTERN]: all; --now: automatic backup",
     .run = command_backup, .needs = "an output file for the backup"},
    {".blobarray [on|off]", "Show BLOBs as arrays of integers", TOGGLE(blobarray),
     .traits = CHANGES_FORM},
    {".boot FILE", "Replace the database of a single node by an SQLite file", .run = command_boot,
     .needs = "an input file to boot with", .traits = DESTRUCTIVE | NO_TRANSACTION},
    {".changes [on|off]", "Show the last insert ID after writes", TOGGLE(changes)},
    {".consistency [none|weak|linearizable|strong]", "Show or set the read consistency",
     .run = command_consistency},
    {".dump FILE [TABLE,TABLE...]", "Write the database as SQL text to FILE", .run = command_dump,
     .needs = "an output file for the SQL text"},
    {".exit", "Leave", .run = command_exit},
    {".expvar", "Show the counters of the node", .run = command_expvar},
    {".extensions", "Show the loaded SQLite extensions", .run = command_extensions},
    {".forcewrites [on|off]", "Send all SQL to the endpoint for writes", TOGGLE(forcewrites)},
    {".help", "Show this list; with a word: the lines that contain it", .run = command_help},
    {".indexes", "Show the definitions of all indexes",
     .query = {"SELECT sql FROM sqlite_master WHERE type='index'", " AND tbl_name LIKE ", ""}},
    {".leader", "Show the leader of the cluster", .run = command_leader},
    {".mode [column|csv|json|line]",
     "Show or set the output mode; also box, html, insert [TABLE], jsonl, list, markdown, table, "
     "tsv",
     .run = command_mode, .traits = CHANGES_FORM},
    {".nodes [all]", "Show the nodes of the cluster; all: with read replicas",
     .run = command_nodes},
    {".output FILE", "Write results to FILE; without FILE: here again; -a FILE: at its end",
     .run = command_output},
    {".quit", "Leave", .run = command_exit},
    {".read FILE", "Run the statements and commands of FILE", .run = command_read,
     .needs = "an input file to read from"},
    {".ready", "Show if the node is ready", .run = command_ready},
    {".reap", "Remove old snapshots of the node", .run = command_reap},
    {".remove NODEID", "Remove a node from the cluster", .run = command_remove,
     .needs = "a node ID to remove", .traits = DESTRUCTIVE},
    {".restore FILE",
     "Load a database (--no-integrity-check) or SQL; --all FOLDER [PATTERN]; --list: archive",
     .run = command_restore, .needs = "an input file to restore from",
     .traits = DESTRUCTIVE | NO_TRANSACTION | NO_SETTINGS},
    {".schema", "Show the definitions of tables, indexes, views and triggers",
     .query = {"SELECT sql FROM sqlite_master WHERE sql IS NOT NULL", " AND tbl_name LIKE ",
               " ORDER BY rowid"}},
    {".show", "Show the settings", .run = command_show},
    {".snapshot [TRAILINGLOGS]", "Let the node take a snapshot of its log",
     .run = command_snapshot},
    {".status", "Show the status of the node; with a key: this part", .run = command_status},
    {".stepdown [NODEID]", "Transfer the leadership to another node", .run = command_stepdown},
    {".sysdump FILE", "Write diagnostics of all nodes to FILE", .run = command_sysdump,
     .needs = "an output file for the sysdump"},
    {".tables", "Show the names of all tables",
     .query = {"SELECT name FROM sqlite_master WHERE type='table'", " AND name LIKE ",
               " ORDER BY name"}},
    {".timer [on|off]", "Show how long statements take", TOGGLE(timer)},
    /* Not in rqlite: */
    {".align [on|off]", "Align numbers to the right in modes with a frame",
     TOGGLE(style.layout.align)},
    {".applications [remove NAME]",
     "Show the applications and their hosts, or remove one that has ended",
     .run = command_applications},
    {".apply FILE PATTERN [--jobs N|--online]",
     "Apply a file or folder once to each database that matches PATTERN", .run = command_apply,
     .traits = DESTRUCTIVE | NO_TRANSACTION | NO_SETTINGS},
    {".bail [on|off]", "Stop a script at its first error; on by default", TOGGLE(bail)},
    {".begin", "Begin a transaction, as BEGIN does; also .commit and .rollback", .sql = "BEGIN"},
    {".cd DIRECTORY", "Change the working directory", .run = command_cd, .needs = "a directory"},
    {".columns TABLE", "Show the names and types of the columns",
     .query = {"SELECT name, type FROM pragma_table_xinfo(", "", ")"}, .needs = "a table or view"},
    {".commits [TEXT] [--user NAME] [--until TIME] [--before INDEX] [--limit N]",
     "Show committed commands, newest first", .run = command_commits},
    {".confirm [on|off]", "Ask on a terminal before data or nodes are removed",
     TOGGLE(input.confirm)},
    {".connect URL", "Continue with another node or cluster", .run = command_connect,
     .traits = NO_TRANSACTION},
    {".database create|fork|rename|drop|restore|settings DATABASE",
     "Manage databases; fork and rename need the new name, settings takes NAME=VALUE",
     .run = command_database, .traits = NO_TRANSACTION},
    {".database trash|undelete [ID [NAME]]",
     "List the databases that were removed on a mount, or bring one back", .run = command_database,
     .traits = NO_TRANSACTION},
    {".databases [PATTERN]", "Show name, size and last write of the databases",
     .run = command_databases},
    {".describe NAME", "Show columns, indexes and triggers of a table", .run = command_describe,
     .needs = "a table or view"},
    {".doctor [--json] [--production]", "Show what is wrong with the cluster, and what to do",
     .run = command_doctor},
    {".echo [on|off]", "Show each input before it runs", TOGGLE(input.echo)},
    {".edit", "Change the last statement with $VISUAL or $EDITOR, and run it", .run = command_edit},
    {".explain [on|off|SQL]", "Show how a statement is run; on: in front of each result",
     .run = command_explain},
    {".export FILE [MODE] SQL", "Write the result of a query to FILE", .run = command_export,
     .traits = RAW_TEXT},
    {".fav [-d NAME]", "List the saved queries, or delete one", .run = command_fav},
    {".freshness [DURATION|off] [strict]", "Limit the age of reads with the consistency none",
     .run = command_freshness},
    {".headers [on|off]", "Show column names in the modes csv, list and tsv", TOGGLE(style.headers),
     .traits = CHANGES_FORM},
    {".history [TEXT]", "Show the earlier inputs; with TEXT: those that contain it",
     .run = command_history},
    {".hosts", "Show address, role and reachability of each node", .run = command_hosts},
    {".import FILE TABLE [--create] [--skip N]",
     "Insert the rows of a CSV, TSV or JSON lines file; also --csv, --tsv, --jsonl, --columns A,B, "
     "--batch N",
     .run = command_import, .traits = NO_TRANSACTION | NO_SETTINGS},
    {".licenses", "Show the licenses of the server and its libraries", .run = command_licenses},
    {".log FILE|off", "Append error messages to FILE as well", .run = command_log,
     .needs = "a file for error messages, or 'off'"},
    {".maxrows [N]", "Show at most N rows in modes with a frame; 0: all", .run = command_maxrows,
     .traits = CHANGES_FORM},
    {".migrate URL|DIRECTORY", "Copy the database of rqlite into this empty cluster",
     .run = command_migrate},
    {".multiline [on|off]", "Run SQL only after a semicolon", TOGGLE(input.multiline)},
    {".nullvalue [TEXT]", "Show or set what stands for NULL", .run = command_nullvalue,
     .traits = CHANGES_FORM},
    {".once FILE", "Write the next result to FILE", .run = command_once,
     .needs = "an output file for the next result"},
    {".online [begin|switch|cancel]",
     "Show the online migrations, or migrate the database on a fork", .run = command_online,
     .traits = NO_TRANSACTION},
    {".pager [on|off]", "Show results that are taller than the terminal with $PAGER, or less",
     TOGGLE(pager)},
    {".param [set|unset|list|clear] [NAME] [VALUE]", "Values for :NAME, @NAME, $NAME and ?NUMBER",
     .run = command_param},
    {".ping", "Show the time of one request to the node", .run = command_ping},
    {".print [TEXT]", "Write TEXT where results are written", .run = command_print,
     .traits = CHANGES_FORM},
    {".prompt [FORMAT]",
     "Set the prompt: %h host, %d database, %l level, %t transaction, %n collected statements",
     .run = command_prompt},
    {".queue [on|off|flush]",
     "Send writes to the queue of the node; flush: wait until it is written", .run = command_queue},
    {".run NAME [VALUE...]", "Run a saved query with values for ?1, ?2 and so on",
     .run = command_run},
    {".save NAME [SQL]", "Save a query; without SQL the last one", .run = command_save,
     .traits = RAW_TEXT},
    {".separator [TEXT]", "Show or set the separator of the modes csv and list",
     .run = command_separator, .traits = CHANGES_FORM},
    {".set [NAME VALUE|-d NAME]",
     "List, set or delete texts that replace :NAME, :'NAME' and :\"NAME\"", .run = command_set},
    {".shell COMMAND", "Run COMMAND with sh; only on a terminal or with -e", .run = command_shell,
     .traits = RAW_TEXT},
    {".statements [--all] [--order KEY] [--limit N] [--reset]",
     "Show the costliest statements of the cluster, with their plans", .run = command_statements},
    {".timeout [DURATION]", "Show or set the time limit of a request", .run = command_timeout},
    {".top [SECONDS [COUNT]]", "Show state, lag and size of each node until Ctrl-C",
     .run = command_top},
    {".triggers [TABLE]", "Show the names of all triggers",
     .query = {"SELECT name, tbl_name AS \"on\" FROM sqlite_master WHERE type='trigger'",
               " AND tbl_name LIKE ", " ORDER BY name"}},
    {".upgrade [VERSION]", "Show the cluster version; with VERSION: raise it, which ends rollbacks",
     .run = command_upgrade},
    {".use [database|node] DATABASE|leader|NODEID",
     "Continue with another database or node of this cluster", .run = command_use,
     .needs = "a database, 'leader' or a node ID", .traits = NO_TRANSACTION},
    {".verify", "Compare the checksums of all nodes at the same index", .run = command_verify},
    {".version", "Show the versions of the shell and the node", .run = command_version},
    {".views", "Show the names of all views",
     .query = {"SELECT name FROM sqlite_master WHERE type='view'", " AND name LIKE ",
               " ORDER BY name"}},
    {".watch [SECONDS [COUNT]] [SQL]", "Repeat a query until Ctrl-C; without SQL the last one",
     .run = command_watch},
    {".width [N...]", "Show or set the widths of the first columns; 0: automatic",
     .run = command_width, .traits = CHANGES_FORM},
    {".wrap [N]", "Continue values wider than N on the next line; 0: never", .run = command_wrap},
    {".writers [end ID]", "Show the holders of writers and the waiting writes, or end one",
     .run = command_writers},
    {".writetime [on|off]", "Show how long writes take", TOGGLE(writetime)},
    /* Other names, and planned commands: */
    {"quit", NULL, .run = command_exit},
    {"exit", NULL, .run = command_exit},
    {".commit", NULL, .sql = "COMMIT"},
    {".rollback", NULL, .sql = "ROLLBACK"},
    {".d", NULL, .run = command_describe, .needs = "a table or view"},
    {".dbconfig", NULL, .run = command_dbconfig},
    {".analyze", NULL, .run = command_unsupported},
};
enum { COMMAND_COUNT = sizeof(commands) / sizeof(commands[0]) };

const char *run_command_synopsis(size_t n)
{
    return n < COMMAND_COUNT && commands[n].about ? commands[n].synopsis : NULL;
}

/* ---- commands that need the table or run SQL ------------------------------------------------- */

static void command_exit(struct session *s, const struct statement_words *w)
{
    (void)w;
    s->leaving = true;
}

static void command_help(struct session *s, const struct statement_words *w)
{
    (void)s;
    for (const struct command *c = commands; c->about; c++) {
        if (w->count == 0 && c == commands + COMMANDS_OF_RQLITE)
            (void)printf("\nNot in rqlite:\n");
        if (w->count == 0 || strstr(c->synopsis, w->words[0]) || strstr(c->about, w->words[0]))
            (void)printf("%-*s %s\n", SYNOPSIS_COLUMNS - 1, c->synopsis, c->about);
    }
}

static void command_once(struct session *s, const struct statement_words *w)
{
    session_output(s, w->all, false);
    s->once = s->out != stdout;
}

/* The output of .recover in the sqlite3 program begins with ".dbconfig defensive off". */
static void command_dbconfig(struct session *s, const struct statement_words *w)
{
    if (strcmp(w->all, "defensive off") != 0)
        session_error(s, "the configuration of SQLite cannot be changed");
}

/* Commands of the specification that are not implemented yet. */
static void command_unsupported(struct session *s, const struct statement_words *w)
{
    (void)w;
    session_error(s, "this command is not supported yet");
}

static void command_read(struct session *s, const struct statement_words *w)
{

    if (s->read_depth == READ_DEPTH_MAX) {
        session_error(s, "%s: .read is nested more than %d times", w->all, READ_DEPTH_MAX);
        return;
    }
    FILE *f = session_open(s, w->all, "rb");
    if (!f)
        return;
    s->read_depth++;
    run_file(s, f, w->all);
    s->read_depth--;
    (void)fclose(f);
}

/* ---- one input ------------------------------------------------------------------------------- */

static const struct command *command_find(struct slice word)
{
    for (const struct command *c = commands; word.len > 0 && c < commands + COMMAND_COUNT; c++)
        if (slice_equal_nocase(word, slice_of(c->synopsis, strcspn(c->synopsis, " "))))
            return c;
    return NULL;
}

/* Ignores case. */
static size_t common_prefix_len(struct slice word, const char *text)
{
    size_t len = 0;

    while (len < word.len && text[len] != '\0' &&
           strncasecmp(text, (const char *)word.data, len + 1) == 0)
        len++;
    return len;
}

/* Suggests the command with the longest common prefix, unless that is too short. */
static void unknown_command(struct session *s, struct slice word)
{
    const struct command *near = NULL;
    size_t longest = 3; /* the dot and two letters */
    int len = (int)(word.len > 100 ? 100 : word.len);

    for (const struct command *c = commands; c->about; c++) {
        const size_t common = common_prefix_len(word, c->synopsis);
        if (common > longest) {
            longest = common;
            near = c;
        }
    }
    if (near)
        session_error(
            s, "unknown command '%.*s', did you mean '%.*s'? Enter \".help\" for usage hints.", len,
            (const char *)word.data, (int)strcspn(near->synopsis, " "), near->synopsis);
    else
        session_error(s, "unknown command '%.*s'. Enter \".help\" for usage hints.", len,
                      (const char *)word.data);
}

static struct slice first_word(struct slice text)
{
    size_t len = 0;
    while (len < text.len && !memchr(" \t\n", text.data[len], 3))
        len++;
    return slice_of(text.data, len);
}

/* Returns why the command cannot run now; NULL: it can. */
static const char *refusal_of(const struct session *s, const struct command *c)
{
    const struct session_transaction *t = &s->transaction;
    const bool disturbs_results = (c->traits & CHANGES_FORM && t->batch.has_reads) ||
                                  c->run == command_once ||
                                  (c->run == command_output && t->batch.count > 0);

    if (c->traits & NO_TRANSACTION && t->state != SESSION_TRANSACTION_NONE)
        return "this command cannot be part of a transaction: COMMIT or ROLLBACK first";
    if (disturbs_results && t->state == SESSION_TRANSACTION_COLLECTING)
        return "the results of this transaction are written at its COMMIT: put this command "
               "before BEGIN or after COMMIT";
    if (c->traits & NO_SETTINGS && s->settings.given)
        return "this command cannot use the PRAGMA settings of a script: run it before them";
    return NULL;
}

static void command_execute(struct session *s, const struct command *c,
                            const struct statement_words *w)
{
    const bool only_lists = c->run == command_restore && strcmp(w->all, "--list") == 0;

    if (c->needs && w->count == 0)
        session_error(s, "please specify %s", c->needs);
    else if (c->toggle)
        command_toggle(s, w, (bool *)((char *)s + c->toggle));
    else if (c->query.before)
        command_query(s, w, &c->query);
    else if (c->sql)
        query_run(s, slice_str(c->sql));
    else if (!(c->traits & DESTRUCTIVE) || only_lists || confirm_ask(s))
        c->run(s, w);
}

static void run_command(struct session *s, const struct command *c, struct slice argument)
{
    struct statement_words words;
    struct arena storage;

    arena_init(&storage, WORDS_MAX);
    int rc = statement_split_words(argument, getenv("HOME"), &storage, &words);
    if (rc != ERR_NOMEM && words.count > 0 && c->traits & RAW_TEXT)
        rc = 0; /* raw text may have an open quote, and any number of words */
    if (rc != 0)
        session_error(s, "%s", rc == ERR_INVALID ? "a quote is not closed" : "too many words");
    else if (refusal_of(s, c))
        session_error(s, "%s", refusal_of(s, c));
    else if (c->run == command_queue || queue_wait(s))
        command_execute(s, c, &words);
    (void)fflush(stdout);
    arena_fini(&storage);
}

void run_text(struct session *s, struct slice text)
{
    text = slice_trim(text);
    const struct slice word = first_word(text);
    const struct command *c = text.len > 0 ? command_find(word) : NULL;

    if (s->input.echo && text.len > 0) {
        print_escaped(&s->text, statement_has_credentials(text) ? word : text);
        (void)buf_append_byte(&s->text, '\n');
        session_say(s);
    }
    if (c)
        run_command(s, c, slice_of(text.data + word.len, text.len - word.len));
    else if (text.len > 0 && text.data[0] == '.')
        unknown_command(s, word);
    else if (text.len > 0)
        submit_sql(s, text);
}

/* ---- many inputs ----------------------------------------------------------------------------- */

void run_lines_init(struct run_lines *l)
{
    *l = (struct run_lines){0};
    buf_init(&l->text, SIZE_MAX / 4);
}

void run_lines_fini(struct run_lines *l)
{
    buf_fini(&l->text);
}

void run_lines_clear(struct run_lines *l)
{
    buf_reset(&l->text, 1 << 16);
    l->scan = (struct statement_scan){0};
}

/* Ends a script whose rest cannot be read. */
static void lines_abort(struct session *s, struct run_lines *l)
{
    run_lines_clear(l);
    s->input.stopped = true;
}

/* Runs the collected lines. The last line of a dump that sqlite3 could not complete is valid SQL,
 * so it is reported here; otherwise the script would succeed without loading anything. */
static void lines_run(struct session *s, struct run_lines *l)
{
    static const char failed_dump[] = "ROLLBACK; -- due to errors";
    const struct slice text = slice_trim(buf_slice(&l->text));

    run_text(s, text);
    if (slice_equal_str(text, failed_dump))
        session_error(s, "the dump is incomplete: it ends with ROLLBACK; use .recover of the "
                         "sqlite3 program");
    run_lines_clear(l);
}

/* Adds a line, which includes its end, and runs the text if it is a command or a semicolon ends it.
 * A command is recognized only between statements. */
static void lines_add(struct session *s, struct run_lines *l, struct slice line)
{
    bool first = buf_len(&l->text) == 0;

    if (first)
        (void)text_take(&line, "\xef\xbb\xbf"); /* a byte order mark */
    const struct slice trimmed = slice_trim(line);
    if (line.len > 0 && memchr(line.data, '\0', line.len)) {
        session_error(s, "the input contains a NUL byte, so it is not SQL text: convert UTF-16 to "
                         "UTF-8; load a database or a compressed file with .restore");
        lines_abort(s, l);
    } else if (first && trimmed.len > 0 &&
               (trimmed.data[0] == '.' || command_find(first_word(trimmed)))) {
        run_text(s, trimmed);
    } else if (buf_append_slice(&l->text, line) != 0) {
        session_error(s, "out of memory: the statement was not sent");
        lines_abort(s, l);
    } else {
        statement_scan_line(&l->scan, line);
        if (!l->scan.closer && !l->scan.last && !s->input.typed)
            run_lines_clear(l); /* only comments */
        else if (!l->scan.closer && l->scan.last == ';' &&
                 statement_is_terminated(buf_slice(&l->text)))
            lines_run(s, l);
    }
}

/* Returns true if Enter runs a text that has no semicolon at its end. */
static bool ends_with_line(const struct session *s, struct slice sql)
{
    struct buf expanded;

    if (s->input.multiline)
        return statement_is_terminated(sql);
    buf_init(&expanded, SIZE_MAX / 4);
    variables_expand(&s->variables, sql, &expanded);
    sql = buf_slice(&expanded);
    /* Not every terminal marks a paste, so the waiting input may be the rest of a write. */
    bool ends = !expanded.failed && !statement_is_open(s->parser, sql) &&
                (!s->input.waiting || statement_kind_of(sql) != STATEMENT_WRITE);
    buf_fini(&expanded);
    return ends;
}

/* Removes the first line, with its end, from text and returns it. */
static struct slice take_line(struct slice *text)
{
    const uint8_t *end = memchr(text->data, '\n', text->len);
    const struct slice line =
        slice_of(text->data, end ? (size_t)(end + 1 - text->data) : text->len);
    *text = slice_of(text->data + line.len, text->len - line.len);
    return line;
}

void run_block(struct session *s, struct run_lines *l, struct slice block)
{
    const struct slice trimmed = slice_trim(block);
    bool first = buf_len(&l->text) == 0;

    /* A paste that the terminal has not marked arrives line by line. After a failure, its further
     * lines are refused, except for a command that leaves the shell. */
    if (s->input.stopped) {
        const struct command *c = command_find(trimmed);
        s->leaving = c && c->run == command_exit;
        if (!s->leaving && trimmed.len > 0)
            session_error(s, "not run, because an earlier line of the paste has failed");
        return;
    }
    /* A typed line that ends with a backslash continues on the next one. */
    if (s->input.typed && trimmed.len > 0 && trimmed.data[trimmed.len - 1] == '\\' &&
        (!first || trimmed.data[0] != '.')) {
        const struct slice line = slice_of(trimmed.data, trimmed.len - 1);
        statement_scan_line(&l->scan, line);
        (void)buf_append_slice(&l->text, line);
        (void)buf_append_byte(&l->text, '\n');
        return;
    }
    while (block.len > 0 && session_continues(s))
        lines_add(s, l, take_line(&block));
    /* Each test parses the whole text, so a long text of many lines needs its semicolon. */
    if (s->interactive && buf_len(&l->text) > 0 &&
        (first || buf_len(&l->text) <= TESTED_BYTES_MAX) && ends_with_line(s, buf_slice(&l->text)))
        run_lines_end(s, l);
}

void run_lines_end(struct session *s, struct run_lines *l)
{
    if (session_continues(s))
        lines_run(s, l);
    run_lines_clear(l);
}

static void run_lines_of(struct session *s, FILE *f, const char *name)
{
    struct run_lines lines;
    char *line = NULL;
    size_t cap = 0, number = 0;

    run_lines_init(&lines);
    while (session_continues(s)) {
        const ssize_t len = getline(&line, &cap, f);
        /* After a read error, getline returns the incomplete line, which must not run. */
        if (len < 0 || ferror(f) || interrupt_pending())
            break;
        const unsigned failures = s->failures;
        number++;
        lines_add(s, &lines, slice_of(line, (size_t)len));
        if (!session_continues(s) && s->failures != failures)
            (void)fprintf(stderr, "%s: stopped at line %zu\n", name, number);
    }
    if (interrupt_pending()) {
        session_interrupted(s, false);
    } else if (session_continues(s) && !feof(f)) {
        session_error(s, "%s: it cannot be read", name);
        lines_abort(s, &lines);
    }
    run_lines_end(s, &lines);
    run_lines_fini(&lines);
    free(line);
}

void run_file(struct session *s, FILE *f, const char *name)
{
    const struct session_settings settings = s->settings;
    const bool scripted = s->scripted, typed = s->input.typed;
    const bool begun = s->transaction.state != SESSION_TRANSACTION_NONE;

    s->scripted = true;
    s->input.typed = false;
    run_lines_of(s, f, name);
    /* What follows the file must not become part of its transaction, or run without it. */
    if (!begun && s->transaction.state != SESSION_TRANSACTION_NONE) {
        query_abandon(s);
        s->input.stopped = true;
    }
    s->scripted = scripted;
    s->input.typed = typed;
    settings_end(s, settings);
}
