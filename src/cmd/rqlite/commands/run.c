/* run.c — executes inputs. Contains the table of dot-commands, because .read executes them
 * again. */
#include "run.h"

#include "command.h"
#include "confirm.h"
#include "interrupt.h"
#include "notice.h"
#include "query.h"
#include "queue.h"
#include "reason.h"
#include "settings.h"
#include "submit.h"

#include <rq/util/lines.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>
#include <stddef.h>

#include <errno.h>
#include <stdlib.h>

enum {
    HELP_COLUMNS = 80,
    SYNOPSIS_COLUMNS = 30,
    ABBREVIATION_BYTES_MIN = 4, /* the dot and three letters */
    BYTES_PER_TYPO = 3,
    READ_DEPTH_MAX = 16,
    WORDS_MAX = 1 << 20,
    TESTED_BYTES_MAX = 1 << 16
};

static command_fn command_dbconfig, command_exit, command_help, command_once, command_read;

enum trait {
    RAW_TEXT = 1, /* the argument ends with SQL or a command line, which is not split into words */
    DESTRUCTIVE = 2,    /* .confirm asks first */
    CHANGES_FORM = 4,   /* of results, including those that a transaction prints at its COMMIT */
    NO_TRANSACTION = 8, /* it is refused in a transaction */
    NO_SETTINGS = 16,   /* it is refused after a PRAGMA setting of a script */
    CHOOSES_TARGET =
        32, /* it is refused in ~/.rqliterc, where it would override the command line */
    NO_ARGUMENT = 64,
    ONE_ARGUMENT = 128,  /* at most */
    ENDS_LIKE_SQL = 256, /* with a semicolon, because a condition may follow in the next line */
};

struct command {
    const char *synopsis; /* the first word is the name */
    const char *about;    /* NULL: .help and completion omit it */
    /* What it does: exactly one of these four is set. */
    command_fn *run;
    size_t toggle; /* the offset of a bool in struct session */
    struct command_query query;
    const char *successor; /* the shell lacks it; this does the same */

    const char *needs; /* describes the argument, if one is required */
    unsigned traits;
};
#define TOGGLE(field) .toggle = offsetof(struct session, field)

static const struct command schema_commands[] = {
    {".tables", "Show the names of all tables, or of those that match a pattern",
     .query = {"SELECT name FROM sqlite_master WHERE type='table'", " AND name LIKE ",
               " ORDER BY name"}},
    {".describe [NAME]",
     "Show the columns, keys, indexes and triggers of a table; without NAME: all objects",
     .run = command_describe},
    {".d", NULL, .run = command_describe},
    {".schema", "Show the SQL of all objects, or of the tables that match a pattern",
     .query = {"SELECT sql FROM sqlite_master WHERE sql IS NOT NULL", " AND tbl_name LIKE ",
               " ORDER BY rowid"}},
    {".indexes", "The same for indexes",
     .query = {"SELECT sql FROM sqlite_master WHERE type='index' AND sql IS NOT NULL",
               " AND tbl_name LIKE ", ""}},
    {".extensions", "Show the loaded SQLite extensions", .run = command_extensions,
     .traits = NO_ARGUMENT},
    {0}};

static const struct command query_commands[] = {
    {".explain [on|off|SQL]", "Show the query plan; on: before each result",
     .run = command_explain},
    {".watch [SECONDS [COUNT]] [SQL]", "Repeat a query, by default the last one",
     .run = command_watch},
    {".stepwise [continue] SQL;",
     "Run a large DELETE or UPDATE in short steps, beside other writes", .run = command_stepwise,
     .needs = "a DELETE or an UPDATE",
     .traits = RAW_TEXT | ENDS_LIKE_SQL | NO_TRANSACTION | NO_SETTINGS},
    {".edit", "Change the last statement with $VISUAL or $EDITOR, and run it", .run = command_edit},
    {".history [TEXT]", "Show the earlier inputs that contain TEXT", .run = command_history},
    {".param [set|unset|list|clear] [NAME] [VALUE]", "Values for :NAME, @NAME, $NAME and ?NUMBER",
     .run = command_param},
    {".save NAME [SQL]", "Save a query, by default the last one; -d NAME deletes one",
     .run = command_save, .traits = RAW_TEXT},
    {".run [NAME [VALUE...]]", "Run a saved query with values for ?1, ?2 and so on, or list them",
     .run = command_run},
    {0}};

static const struct command result_commands[] = {
    {".mode [column|csv|json|line]",
     "Show or set the output mode; also table, box, markdown, html, tsv, list, jsonl and insert "
     "[TABLE]. A table takes --align, --wrap N and --maxrows N",
     .run = command_mode, .traits = CHANGES_FORM},
    {".width [N...]", "Set the widths of the first columns", .run = command_width,
     .traits = CHANGES_FORM},
    {".headers [on|off]", "Show column names in csv, list and tsv", TOGGLE(style.headers),
     .traits = CHANGES_FORM},
    {".separator [TEXT]", "Show or set the separator of csv and list", .run = command_separator,
     .traits = CHANGES_FORM},
    {".nullvalue [TEXT]", "Show or set what stands for NULL", .run = command_nullvalue,
     .traits = CHANGES_FORM},
    {".blobarray [on|off]", "Show BLOBs as arrays of integers", TOGGLE(blobarray),
     .traits = CHANGES_FORM},
    {".timer [on|off]", "Show how long statements take", .run = command_timer},
    {".changes [on|off]", "Show the last insert ID after writes", TOGGLE(changes)},
    {".pager [on|off]", "Show long results with $PAGER, or less", TOGGLE(pager)},
    {".output FILE",
     "Write results to FILE; -a appends; --raw omits the guards of csv and tsv; without FILE: to "
     "the screen again",
     .run = command_output},
    {".once FILE", "Write the next result to FILE; also --raw", .run = command_once,
     .needs = "an output file for the next result"},
    {0}};

static const struct command copy_commands[] = {
    {".import FILE TABLE [--create] [--batch ROWS]",
     "Insert the rows of a CSV, TSV or JSON file; also --dry-run, --encoding, --separator, "
     "--header, --columns, --null, --decimal, --dates, --after",
     .run = command_import, .traits = NO_TRANSACTION | NO_SETTINGS},
    {".export FILE [MODE] SQL",
     "Write the result of a query to FILE; MODE can be insert TABLE; also --raw",
     .run = command_export, .traits = RAW_TEXT},
    {".backup FILE",
     "Copy the database to FILE; --all FOLDER [PATTERN] copies many; --now makes the automatic "
     "backup",
     .run = command_backup, .needs = "an output file for the backup"},
    {".dump FILE [TABLE,TABLE...]", "Write the database as SQL text to FILE", .run = command_dump,
     .needs = "an output file for the SQL text"},
    {".restore FILE",
     "Load a database (--no-integrity-check) or SQL; --all FOLDER [PATTERN] loads many; --list "
     "shows "
     "the restorable moments",
     .run = command_restore, .needs = "an input file to restore from",
     .traits = DESTRUCTIVE | NO_TRANSACTION | NO_SETTINGS},
    {".boot FILE", "Replace the database of a single node", .run = command_boot,
     .needs = "an input file to boot with", .traits = DESTRUCTIVE | NO_TRANSACTION},
    {".migrate URL|DIRECTORY",
     "Copy a database of rqlite or PostgreSQL into this empty one; the latter takes --dry-run, "
     "--schema, --forms, --accept and --text",
     .run = command_migrate, .traits = NO_TRANSACTION},
    {0}};

static const struct command database_commands[] = {
    {".databases [PATTERN]", "Show their names, sizes and last writes", .run = command_databases},
    {".use [database|node] DATABASE|leader|NODEID", "Continue with another database or node",
     .run = command_use, .needs = "a database, 'leader' or a node ID",
     .traits = NO_TRANSACTION | CHOOSES_TARGET},
    {".database create|fork|rename|drop|restore|settings DATABASE",
     "Manage a database; fork and rename need the new name, settings takes NAME=VALUE",
     .run = command_database, .traits = NO_TRANSACTION},
    {".database trash|undelete [ID [NAME]]",
     "List the databases that were removed on a mount, or bring one back", .run = command_database,
     .traits = NO_TRANSACTION},
    {".apply FILE PATTERN [--jobs N|--online]",
     "Apply a file or folder of migrations once to each database that matches PATTERN; --online "
     "takes "
     "--dropped LIST and --renamed LIST",
     .run = command_apply, .traits = DESTRUCTIVE | NO_TRANSACTION | NO_SETTINGS},
    {".online [begin|switch|cancel]",
     "Show the online migrations, or migrate the database on a fork", .run = command_online,
     .traits = NO_TRANSACTION},
    {0}};

static const struct command problem_commands[] = {
    {".doctor [--json] [--production]", "Show what is wrong, and what to do",
     .run = command_doctor},
    {".writers [end ID]", "Show the holders of writers and the waiting writes, or end one",
     .run = command_writers},
    {".statements [--all] [--order KEY] [--limit N] [--reset]",
     "Show the costliest statements, with their plans", .run = command_statements},
    {".commits [TEXT] [--user NAME] [--until TIME] [--before INDEX] [--limit N]",
     "Show committed commands, newest first", .run = command_commits},
    {".applications [remove NAME]",
     "Show the applications and their hosts, or remove one that has ended",
     .run = command_applications},
    {".verify", "Compare the checksums of all nodes", .run = command_verify},
    {".status", "Show the status of the node, or the part with a key", .run = command_status,
     .traits = ONE_ARGUMENT},
    {".expvar", "Show the counters of the node", .run = command_expvar, .traits = ONE_ARGUMENT},
    {".sysdump FILE", "Write diagnostics of all nodes to FILE", .run = command_sysdump,
     .needs = "an output file for the sysdump"},
    {0}};

static const struct command cluster_commands[] = {
    {".hosts [SECONDS [COUNT]]", "Show role, version and lag of each node, once or repeatedly",
     .run = command_hosts},
    {".nodes [all]", "Show their details; all: with read replicas", .run = command_nodes},
    {".leader", "Show the leader", .run = command_leader, .traits = NO_ARGUMENT},
    {".ready", "Show if the node is ready", .run = command_ready, .traits = NO_ARGUMENT},
    {".web", "Open the node's web console in a browser", .run = command_web, .traits = NO_ARGUMENT},
    {".stepdown [NODEID]", "Transfer the leadership to another node", .run = command_stepdown},
    {".remove NODEID", "Remove a node from the cluster", .run = command_remove,
     .needs = "a node ID to remove", .traits = DESTRUCTIVE},
    {".promote NODEID", "Make a read replica a voter", .run = command_promote,
     .needs = "a node ID to promote"},
    {".demote NODEID", "Make a voter a read replica", .run = command_demote,
     .needs = "a node ID to demote"},
    {".upgrade [VERSION]", "Show the cluster version, or raise it, which ends rollbacks",
     .run = command_upgrade},
    {".snapshot [TRAILINGLOGS]", "Let the node take a snapshot of its log",
     .run = command_snapshot},
    {".reap", "Remove old snapshots of the node", .run = command_reap, .traits = NO_ARGUMENT},
    {0}};

static const struct command request_commands[] = {
    {".connect URL", "Continue with another node or cluster", .run = command_connect,
     .traits = NO_TRANSACTION | CHOOSES_TARGET},
    {".consistency [none|weak|linearizable|strong]",
     "Show or set the read consistency; none DURATION [strict] limits the age of reads",
     .run = command_consistency},
    {".timeout [DURATION]", "Show or set the time limit of a request", .run = command_timeout},
    {".queue [on|off|flush]", "Send writes to the queue of the node, or wait for it",
     .run = command_queue},
    {".forcewrites [on|off]", "Send all SQL to the endpoint for writes", TOGGLE(forcewrites)},
    {0}};

static const struct command script_commands[] = {
    {".read FILE", "Run the statements and commands of FILE", .run = command_read,
     .needs = "an input file to read from"},
    {".bail [on|off]", "Stop at the first error; on by default", TOGGLE(bail)},
    {".echo [on|off]", "Show each input before it runs", TOGGLE(input.echo)},
    {".print [TEXT]", "Write TEXT where results are written", .run = command_print,
     .traits = CHANGES_FORM},
    {".log FILE|off", "Append error messages to FILE as well", .run = command_log,
     .needs = "a file for error messages, or 'off'"},
    {".cd DIRECTORY", "Change the working directory", .run = command_cd, .needs = "a directory"},
    {".shell COMMAND", "Run COMMAND with sh; not in a file or pipe", .run = command_shell,
     .traits = RAW_TEXT},
    {".dbconfig", NULL, .run = command_dbconfig},
    {0}};

static const struct command shell_commands[] = {
    {".confirm [on|off]", "Ask before data is removed; on by default", TOGGLE(input.confirm)},
    {".multiline [on|off]", "Run SQL only after a semicolon", TOGGLE(input.multiline)},
    {".prompt [FORMAT]",
     "Set the prompt: %h host, %d database, %l level, %t transaction, %n collected statements",
     .run = command_prompt},
    {".show", "Show the settings; ~/.rqliterc can set them", .run = command_show,
     .traits = NO_ARGUMENT},
    {".version", "Show the versions of the shell and the node", .run = command_version,
     .traits = NO_ARGUMENT},
    {".licenses", "Show the licenses of the server", .run = command_licenses,
     .traits = NO_ARGUMENT},
    {".help", "Show this list, or the part about a word", .run = command_help},
    {".quit", "Leave", .run = command_exit, .traits = NO_ARGUMENT},
    {".exit", "Leave", .run = command_exit, .traits = NO_ARGUMENT},
    {"help", NULL, .run = command_help},
    {"quit", NULL, .run = command_exit, .traits = NO_ARGUMENT},
    {"exit", NULL, .run = command_exit, .traits = NO_ARGUMENT},
    {0}};

/* What users of psql type. */
static const struct command psql_commands[] = {
    {"\\?", .successor = ".help"},    {"\\d", .successor = ".describe"},
    {"\\dt", .successor = ".tables"}, {"\\l", .successor = ".databases"},
    {"\\q", .successor = ".quit"},    {0}};

/* The commands for one task, in the order of .help. Each list ends with an empty entry. */
static const struct group {
    const char *title;
    const struct command *commands;
} groups[] = {
    {"Look at the schema", schema_commands},
    {"Work with queries", query_commands},
    {"Format results", result_commands},
    {"Import, export and back up", copy_commands},
    {"Manage and migrate databases", database_commands},
    {"Find a problem", problem_commands},
    {"Operate the cluster", cluster_commands},
    {"Choose how requests are sent", request_commands},
    {"Write scripts", script_commands},
    {"The shell itself", shell_commands},
    {"", psql_commands},
};
enum { GROUP_COUNT = sizeof(groups) / sizeof(groups[0]) };

/* Returns the command with this position among all groups; NULL after the last. */
static const struct command *command_at(size_t n)
{
    for (const struct group *g = groups; g < groups + GROUP_COUNT; g++)
        for (const struct command *c = g->commands; c->synopsis; c++)
            if (n-- == 0)
                return c;
    return NULL;
}

static struct slice command_name(const struct command *c)
{
    return slice_of(c->synopsis, strcspn(c->synopsis, " "));
}

const char *run_command_synopsis(size_t n)
{
    for (size_t i = 0; command_at(i); i++)
        if (command_at(i)->about && n-- == 0)
            return command_at(i)->synopsis;
    return NULL;
}

/* ---- help ------------------------------------------------------------------------------------ */

/* Appends the synopsis, and the description in a second column. */
static void help_put(struct buf *out, const struct command *c)
{
    size_t column = strlen("  ") + strlen(c->synopsis);

    (void)buf_printf(out, "  %s", c->synopsis);
    if (column >= SYNOPSIS_COLUMNS)
        column = HELP_COLUMNS; /* the description begins on the next line */
    else
        (void)buf_printf(out, "%*s", (int)(SYNOPSIS_COLUMNS - column), "");
    column = column < SYNOPSIS_COLUMNS ? SYNOPSIS_COLUMNS : column;
    for (struct slice rest = slice_str(c->about); rest.len > 0;) {
        const struct slice word = text_cut(&rest, ' ');
        if (column + 1 + word.len >= HELP_COLUMNS) {
            (void)buf_printf(out, "\n%*s", SYNOPSIS_COLUMNS, "");
            column = SYNOPSIS_COLUMNS;
        }
        (void)buf_printf(out, " %.*s", (int)word.len, (const char *)word.data);
        column += 1 + word.len;
    }
    (void)buf_append_byte(out, '\n');
}

void run_help(struct buf *out, const char *word)
{
    const char *separator = "";

    for (const struct group *g = groups; g < groups + GROUP_COUNT; g++) {
        const char *title = g->title;
        for (const struct command *c = g->commands; c->synopsis; c++) {
            if (!c->about ||
                !(strstr(g->title, word) || strstr(c->synopsis, word) || strstr(c->about, word)))
                continue;
            if (title)
                (void)buf_printf(out, "%s%s\n", separator, title);
            title = NULL;
            separator = "\n";
            help_put(out, c);
        }
    }
}

static void command_help(struct session *s, const struct statement_words *w)
{
    run_help(&s->text, w->all);
    if (buf_len(&s->text) == 0)
        session_error(s, "no command is about '%s': .help lists them all", w->all);
    else if (s->out == stdout)
        session_write(s); /* with the pager */
    else
        session_say(s);
}

/* ---- commands that need the table or run SQL ------------------------------------------------- */

static void command_exit(struct session *s, const struct statement_words *w)
{
    (void)w;
    s->leaving = true;
}

static void command_once(struct session *s, const struct statement_words *w)
{
    if (command_output_choose(s, w, false))
        s->once = s->out != stdout;
}

/* The output of .recover in the sqlite3 program begins with ".dbconfig defensive off". */
static void command_dbconfig(struct session *s, const struct statement_words *w)
{
    if (strcmp(w->all, "defensive off") != 0)
        session_error(s, "the configuration of SQLite cannot be changed");
}

static void command_read(struct session *s, const struct statement_words *w)
{
    if (s->read_depth == READ_DEPTH_MAX) {
        session_error(s, "%s: .read is nested more than %d times", w->all, READ_DEPTH_MAX);
        return;
    }
    FILE *f = session_open(s, w->all);
    if (!f)
        return;
    s->read_depth++;
    run_file(s, f, w->all);
    s->read_depth--;
    (void)fclose(f);
}

/* ---- one input ------------------------------------------------------------------------------- */

/* It is called for each statement of a script, so the first byte is compared before a name is measured. */
static const struct command *command_find(struct slice word)
{
    const int initial = word.len > 0 ? slice_byte_lower(word.data[0]) : '\0';

    for (const struct group *g = groups; g < groups + GROUP_COUNT; g++)
        for (const struct command *c = g->commands; c->synopsis; c++)
            if (c->synopsis[0] == initial && slice_equal_nocase(word, command_name(c)))
                return c;
    return NULL;
}

/* Returns the command that word abbreviates or is closest to; NULL if none is close. */
static const struct command *command_nearest(struct slice word)
{
    const struct command *nearest = NULL;
    size_t least = word.len / BYTES_PER_TYPO + 1;

    for (size_t i = 0; command_at(i); i++) {
        const struct command *c = command_at(i);
        const struct slice name = command_name(c);
        const bool abbreviates = word.len >= ABBREVIATION_BYTES_MIN && word.len < name.len &&
                                 slice_equal_nocase(word, slice_of(name.data, word.len));
        const size_t distance = abbreviates ? 0 : text_distance(word, name);
        if (c->about && distance < least) {
            least = distance;
            nearest = c;
        }
    }
    return nearest;
}

static void unknown_command(struct session *s, struct slice word)
{
    const struct command *near = command_nearest(word);
    int len = (int)(word.len > 100 ? 100 : word.len);

    if (near)
        session_error(
            s, "unknown command '%.*s', did you mean '%.*s'? Enter \".help\" for usage hints.", len,
            (const char *)word.data, (int)command_name(near).len, near->synopsis);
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
    if (c->traits & CHOOSES_TARGET && s->input.starting)
        return "~/.rqliterc cannot choose the cluster or the database: set RQLITE_HOST instead";
    if (c->traits & NO_SETTINGS && s->settings.given)
        return "this command cannot use the PRAGMA settings of a script: run it before them";
    return NULL;
}

/* Returns true if the user must be asked first. A restore into an empty database replaces nothing. */
static bool needs_confirmation(struct session *s, const struct command *c,
                               const struct statement_words *w)
{
    if (!(c->traits & DESTRUCTIVE) || !confirm_applies(s))
        return false;
    if (c->run != command_restore || strcmp(w->words[0], "--all") == 0)
        return true;
    return strcmp(w->all, "--list") != 0 && query_has_objects(s);
}

static void command_execute(struct session *s, const struct command *c,
                            const struct statement_words *w)
{
    if (c->successor)
        session_error(s, "this shell has no %s: use %s", c->synopsis, c->successor);
    else if (c->needs && w->count == 0)
        session_error(s, "please specify %s", c->needs);
    else if (c->traits & NO_ARGUMENT && w->count > 0)
        session_error(s, "%s takes no argument", c->synopsis);
    else if (c->traits & ONE_ARGUMENT && w->count > 1)
        session_error(s, "%s takes at most one argument", c->synopsis);
    else if (c->toggle)
        command_toggle(s, w, (bool *)((char *)s + c->toggle));
    else if (c->query.before)
        command_query(s, w, &c->query);
    else if (!needs_confirmation(s, c, w) || confirm_ask(s))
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

void run_lines_init(struct run_lines *l, const char *file)
{
    *l = (struct run_lines){.file = file};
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
    l->trigger_bytes = 0;
}

/* Ends a script whose rest cannot be read. */
static void lines_abort(struct session *s, struct run_lines *l)
{
    run_lines_clear(l);
    s->input.stopped = true;
}

void run_failure_locate(struct session *s, unsigned failures)
{
    const struct place *place = &s->input.place;
    const unsigned long long line = place->line;

    if (s->failures != failures && place->file[0] != '\0' && !s->interrupted) {
        (void)fflush(stdout);
        /* A pipe that goes on after errors gets the output of rqlite's shell, and nothing else. */
        if (!session_continues(s))
            notice_print(stderr, "%s: stopped at line %llu\n", place->file, line);
        else if (strcmp(place->file, RUN_PIPE_NAME) != 0)
            notice_print(s->errors, "%s: error at line %llu\n", place->file, line);
    }
    s->input.place.file[0] = '\0';
}

static void place_set(struct session *s, const struct run_lines *l, uint64_t line)
{
    (void)text_copy(s->input.place.file, sizeof(s->input.place.file),
                    slice_str(text_or(l->file, "")));
    s->input.place.line = line;
}

/* Runs the collected lines. The last line of a dump that sqlite3 could not complete is valid SQL,
 * so it is reported here; otherwise the script would succeed without loading anything. */
static void lines_run(struct session *s, struct run_lines *l)
{
    static const char failed_dump[] = "ROLLBACK; -- due to errors";
    const struct slice text = slice_trim(buf_slice(&l->text));

    place_set(s, l, l->first);
    run_text(s, text);
    if (slice_equal_str(text, failed_dump))
        session_error(s, "the dump is incomplete: it ends with ROLLBACK; use .recover of the "
                         "sqlite3 program");
    run_lines_clear(l);
}

static void line_command_run(struct session *s, const struct run_lines *l, struct slice command)
{
    const unsigned failures = s->failures;

    submit_implied_end(s);
    if (s->failures != failures)
        return;
    run_text(s, command);
    place_set(s, l, l->count); /* .read has changed it */
}

/* Call it when the text ends with a semicolon. Each byte is tested only once, so that a trigger
 * without its END does not take quadratic time. */
static bool lines_are_terminated(struct run_lines *l)
{
    const struct slice text = buf_slice(&l->text);
    const size_t tested = l->trigger_bytes;

    l->trigger_bytes = text.len;
    if (tested == 0)
        return statement_is_terminated(text);
    return statement_terminates_trigger(slice_of(text.data + tested, text.len - tested));
}

static bool ends_like_sql(struct slice text)
{
    const struct command *c = command_find(first_word(slice_trim(text)));

    return c && c->traits & ENDS_LIKE_SQL;
}

/* Adds a line, which includes its end, and runs the text if it is a command or a semicolon ends it.
 * A command is recognized only between statements. */
static void line_add(struct session *s, struct run_lines *l, struct slice line)
{
    bool first = buf_len(&l->text) == 0;

    if (first) {
        (void)text_take(&line, TEXT_FILE_MARK);
        l->first = l->count;
    }
    const struct slice trimmed = slice_trim(line);
    if (line.len > 0 && memchr(line.data, '\0', line.len)) {
        session_error(s, "the input contains a NUL byte, so it is not SQL text: convert UTF-16 to "
                         "UTF-8; load a database or a compressed file with .restore");
        lines_abort(s, l);
    } else if (first && trimmed.len > 0 && !ends_like_sql(trimmed) &&
               (trimmed.data[0] == '.' || command_find(first_word(trimmed)))) {
        line_command_run(s, l, trimmed);
    } else if (statement_line_append(&l->scan, line, &l->text) != 0) {
        session_error(s, "out of memory: the statement was not sent");
        lines_abort(s, l);
    } else if (!l->scan.closer && !l->scan.last && !s->input.typed) {
        run_lines_clear(l); /* only comments */
    } else if (!l->scan.closer && l->scan.last == ';' && lines_are_terminated(l)) {
        lines_run(s, l);
    }
}

static void lines_add(struct session *s, struct run_lines *l, struct slice block)
{
    if (l->file && l->count == 0)
        s->input.implied =
            s->transaction.state == SESSION_TRANSACTION_NONE ? SQL_IMPLIED_START : SQL_IMPLIED_NONE;
    while (block.len > 0 && session_continues(s)) {
        const unsigned failures = s->failures;
        place_set(s, l, ++l->count);
        line_add(s, l, lines_take(&block));
        run_failure_locate(s, failures);
    }
}

/* Says once why Enter has not run a statement. */
static void semicolon_hint(struct session *s)
{
    if (s->input.hinted || s->input.waiting)
        return;
    (void)puts("A condition may follow, so this statement runs only after a semicolon.");
    s->input.hinted = true;
}

/* Returns true if Enter runs a text that has no semicolon at its end. */
static bool ends_with_line(struct session *s, struct slice sql)
{
    if (ends_like_sql(sql)) {
        semicolon_hint(s);
        return false;
    }
    if (s->input.multiline)
        return statement_is_terminated(sql);
    if (statement_is_open(s->parser, sql))
        return false;
    if (statement_needs_semicolon(sql)) {
        semicolon_hint(s);
        return false;
    }
    /* Not every terminal marks a paste, so the waiting input may be the rest of a write. */
    return !s->input.waiting || statement_kind_of(sql) != STATEMENT_WRITE;
}

/* Returns true if a typed line was meant to follow a statement that only lacks its semicolon. SQLite
 * could take a word such as ROLLBACK for an alias of its last table. */
static bool begins_another_input(const struct session *s, const struct run_lines *l,
                                 struct slice line)
{
    const bool is_command = slice_begins_with(line, ".") && command_find(first_word(line));
    const bool is_word =
        text_is_one_of(line, "BEGIN BEGIN; COMMIT COMMIT; ROLLBACK ROLLBACK; exit quit");

    return s->input.typed && buf_len(&l->text) > 0 && (is_command || is_word) &&
           !statement_is_open(s->parser, buf_slice(&l->text));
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
    if (begins_another_input(s, l, trimmed)) {
        session_error(s, "the statement above has not run: end it with ; or drop it with Ctrl-C");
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
    lines_add(s, l, block);
    /* Each test parses the whole text, so a long text of many lines needs its semicolon. */
    if (s->interactive && buf_len(&l->text) > 0 &&
        (first || buf_len(&l->text) <= TESTED_BYTES_MAX) && ends_with_line(s, buf_slice(&l->text)))
        run_lines_end(s, l);
}

void run_lines_end(struct session *s, struct run_lines *l)
{
    const unsigned failures = s->failures;

    if (session_continues(s))
        lines_run(s, l);
    if (session_continues(s))
        submit_implied_end(s);
    s->input.implied = SQL_IMPLIED_NONE;
    run_failure_locate(s, failures);
    run_lines_clear(l);
}

static void run_lines_of(struct session *s, FILE *f, const char *name)
{
    struct run_lines lines;
    char *line = NULL;
    size_t cap = 0;

    run_lines_init(&lines, name);
    while (session_continues(s)) {
        const ssize_t len = getline(&line, &cap, f);
        /* After a read error, getline returns the incomplete line, which must not run. */
        if (len < 0 || ferror(f) || interrupt_pending())
            break;
        lines_add(s, &lines, slice_of(line, (size_t)len));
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
