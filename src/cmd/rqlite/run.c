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

#include <errno.h>
#include <stdlib.h>

enum {
    SYNOPSIS_COLUMNS = 46,
    READ_DEPTH_MAX = 16,
    WORDS_MAX = 1 << 20,
    TESTED_BYTES_MAX = 1 << 16
};

static command_fn command_begin, command_commit, command_dbconfig, command_exit, command_help,
    command_later, command_once, command_read, command_rollback;

struct command {
    const char *synopsis; /* the first word is the name */
    const char *about;
    command_fn *run;
};

/* The commands of rqlite, in the order of .help. */
static const struct command commands[] = {
    {".backup FILE", "Write a copy of the database to FILE", command_backup},
    {".blobarray [on|off]", "Show BLOBs as arrays of integers", command_blobarray},
    {".boot FILE", "Replace the database of a single node by an SQLite file", command_boot},
    {".changes [on|off]", "Show the last insert ID after writes", command_changes},
    {".consistency [none|weak|linearizable|strong]", "Show or set the read consistency",
     command_consistency},
    {".dump FILE [TABLE,TABLE...]", "Write the database as SQL text to FILE", command_dump},
    {".exit", "Leave", command_exit},
    {".expvar", "Show the counters of the node", command_expvar},
    {".extensions", "Show the loaded SQLite extensions", command_extensions},
    {".forcewrites [on|off]", "Send all SQL to the endpoint for writes", command_forcewrites},
    {".help", "Show this list; with a word: the lines that contain it", command_help},
    {".indexes", "Show the definitions of all indexes", command_indexes},
    {".leader", "Show the leader of the cluster", command_leader},
    {".mode [column|csv|json|line]",
     "Show or set the output mode; also box, html, insert [TABLE], jsonl, list, markdown, table, "
     "tsv",
     command_mode},
    {".nodes [all]", "Show the nodes of the cluster; all: with read replicas", command_nodes},
    {".output FILE", "Write results to FILE; without FILE: here again; -a FILE: at its end",
     command_output},
    {".quit", "Leave", command_exit},
    {".read FILE", "Run the statements and commands of FILE", command_read},
    {".ready", "Show if the node is ready", command_ready},
    {".reap", "Remove old snapshots of the node", command_reap},
    {".remove NODEID", "Remove a node from the cluster", command_remove},
    {".restore FILE", "Load an SQLite file or SQL text; --list: show the log archive",
     command_restore},
    {".schema", "Show the definitions of tables, indexes, views and triggers", command_schema},
    {".show", "Show the settings", command_show},
    {".snapshot [TRAILINGLOGS]", "Let the node take a snapshot of its log", command_snapshot},
    {".status", "Show the status of the node; with a key: this part", command_status},
    {".stepdown [NODEID]", "Transfer the leadership to another node", command_stepdown},
    {".sysdump FILE", "Write diagnostics of all nodes to FILE", command_sysdump},
    {".tables", "Show the names of all tables", command_tables},
    {".timer [on|off]", "Show how long statements take", command_timer},
};
/* Not in rqlite. */
static const struct command more[] = {
    {".align [on|off]", "Align numbers to the right in modes with a frame", command_align},
    {".bail [on|off]", "Stop a script at its first error; on by default", command_bail},
    {".begin", "Begin a transaction, as BEGIN does; also .commit and .rollback", command_begin},
    {".cd DIRECTORY", "Change the working directory", command_cd},
    {".columns TABLE", "Show the names and types of the columns", command_columns},
    {".commits [TEXT] [--user NAME] [--until TIME] [--before INDEX] [--limit N]",
     "Show committed commands, newest first", command_commits},
    {".confirm [on|off]", "Ask on a terminal before data or nodes are removed", command_confirm},
    {".connect URL", "Continue with another node or cluster", command_connect},
    {".describe NAME", "Show columns, indexes and triggers of a table", command_describe},
    {".echo [on|off]", "Show each input before it runs", command_echo},
    {".edit", "Change the last statement with $VISUAL or $EDITOR, and run it", command_edit},
    {".explain [on|off|SQL]", "Show how a statement is run; on: in front of each result",
     command_explain},
    {".export FILE [MODE] SQL", "Write the result of a query to FILE", command_export},
    {".fav [-d NAME]", "List the saved queries, or delete one", command_fav},
    {".freshness [DURATION|off] [strict]", "Limit the age of reads with the consistency none",
     command_freshness},
    {".headers [on|off]", "Show column names in the modes csv, list and tsv", command_headers},
    {".history [TEXT]", "Show the earlier inputs; with TEXT: those that contain it",
     command_history},
    {".hosts", "Show address, role and reachability of each node", command_hosts},
    {".import FILE TABLE [--create] [--skip N]",
     "Insert the rows of a CSV, TSV or JSON lines file; also --csv, --tsv, --jsonl, --columns A,B, "
     "--batch N",
     command_import},
    {".licenses", "Show the licenses of the server and its libraries", command_licenses},
    {".log FILE|off", "Append error messages to FILE as well", command_log},
    {".maxrows [N]", "Show at most N rows in modes with a frame; 0: all", command_maxrows},
    {".migrate URL|DIRECTORY", "Copy the database of rqlite into this empty cluster",
     command_migrate},
    {".multiline [on|off]", "Run SQL only after a semicolon", command_multiline},
    {".nullvalue [TEXT]", "Show or set what stands for NULL", command_nullvalue},
    {".once FILE", "Write the next result to FILE", command_once},
    {".pager [on|off]", "Show results that are taller than the terminal with $PAGER, or less",
     command_pager},
    {".param [set|unset|list|clear] [NAME] [VALUE]", "Values for :NAME, @NAME, $NAME and ?NUMBER",
     command_param},
    {".ping", "Show the time of one request to the node", command_ping},
    {".print [TEXT]", "Write TEXT where results are written", command_print},
    {".prompt [FORMAT]",
     "Set the prompt: %h host, %l level, %t transaction, %n collected statements", command_prompt},
    {".queue [on|off|flush]",
     "Send writes to the queue of the node; flush: wait until it is written", command_queue},
    {".run NAME [VALUE...]", "Run a saved query with values for ?1, ?2 and so on", command_run},
    {".save NAME [SQL]", "Save a query; without SQL the last one", command_save},
    {".separator [TEXT]", "Show or set the separator of the modes csv and list", command_separator},
    {".set [NAME VALUE|-d NAME]",
     "List, set or delete texts that replace :NAME, :'NAME' and :\"NAME\"", command_set},
    {".shell COMMAND", "Run COMMAND with sh; only on a terminal or with -e", command_shell},
    {".timeout [DURATION]", "Show or set the time limit of a request", command_timeout},
    {".top [SECONDS [COUNT]]", "Show state, lag and size of each node until Ctrl-C", command_top},
    {".triggers [TABLE]", "Show the names of all triggers", command_triggers},
    {".use leader|NODEID", "Continue with another node of this cluster", command_use},
    {".verify", "Compare the checksums of all nodes at the same index", command_verify},
    {".version", "Show the versions of the shell and the node", command_version},
    {".views", "Show the names of all views", command_views},
    {".watch [SECONDS [COUNT]] [SQL]", "Repeat a query until Ctrl-C; without SQL the last one",
     command_watch},
    {".width [N...]", "Show or set the widths of the first columns; 0: automatic", command_width},
    {".wrap [N]", "Continue values wider than N on the next line; 0: never", command_wrap},
    {".writetime [on|off]", "Show how long writes take", command_writetime},
};
/* Not printed by .help: other names, and planned commands. */
static const struct command hidden[] = {
    {".commit", "", command_commit}, {".rollback", "", command_rollback},
    {".d", "", command_describe},    {".dbconfig", "", command_dbconfig},
    {".analyze", "", command_later},
};
enum {
    COMMAND_COUNT = sizeof(commands) / sizeof(commands[0]),
    MORE_COUNT = sizeof(more) / sizeof(more[0])
};

static const struct command *command_at(size_t n)
{
    if (n < COMMAND_COUNT)
        return &commands[n];
    return n - COMMAND_COUNT < MORE_COUNT ? &more[n - COMMAND_COUNT] : NULL;
}

const char *run_command_name(size_t n)
{
    const struct command *c = command_at(n);
    return c ? c->synopsis : NULL;
}

/* ---- commands that need the table or run SQL ------------------------------------------------- */

static void command_exit(struct session *s, const struct statement_words *w)
{
    (void)w;
    s->leaving = true;
}

static void help_line(const struct command *c, const char *word)
{
    if (!word || strstr(c->synopsis, word) || strstr(c->about, word))
        (void)printf("%-*s %s\n", SYNOPSIS_COLUMNS - 1, c->synopsis, c->about);
}

static void command_help(struct session *s, const struct statement_words *w)
{
    (void)s;
    for (size_t i = 0; i < COMMAND_COUNT; i++)
        help_line(&commands[i], w->words[0]);
    if (w->count == 0)
        (void)printf("\nNot in rqlite:\n");
    for (size_t i = 0; i < MORE_COUNT; i++)
        help_line(&more[i], w->words[0]);
}

static void command_begin(struct session *s, const struct statement_words *w)
{
    (void)w;
    query_run(s, slice_str("BEGIN"));
}

static void command_commit(struct session *s, const struct statement_words *w)
{
    (void)w;
    query_run(s, slice_str("COMMIT"));
}

static void command_rollback(struct session *s, const struct statement_words *w)
{
    (void)w;
    query_run(s, slice_str("ROLLBACK"));
}

static void command_once(struct session *s, const struct statement_words *w)
{
    if (w->count == 0) {
        session_error(s, "please specify an output file for the next result");
        return;
    }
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
static void command_later(struct session *s, const struct statement_words *w)
{
    (void)w;
    session_error(s, "this command is not supported yet");
}

static void command_read(struct session *s, const struct statement_words *w)
{

    if (w->count == 0) {
        session_error(s, "please specify an input file to read from");
        return;
    }
    if (s->read_depth == READ_DEPTH_MAX) {
        session_error(s, "%s: .read is nested more than %d times", w->all, READ_DEPTH_MAX);
        return;
    }
    FILE *f = fopen(w->all, "rb");
    if (!f) {
        session_error(s, "open %s: %s", w->all, reason_of(errno));
        return;
    }
    s->read_depth++;
    run_file(s, f, w->all);
    s->read_depth--;
    (void)fclose(f);
}

/* ---- one input ------------------------------------------------------------------------------- */

static bool same_word(struct slice word, const char *name)
{
    size_t i = 0;
    for (; i < word.len && name[i] != '\0' && name[i] != ' '; i++) {
        uint8_t c = word.data[i];
        if ((c >= 'A' && c <= 'Z' ? c | 0x20 : c) != (uint8_t)name[i])
            return false;
    }
    return i == word.len && (name[i] == '\0' || name[i] == ' ');
}

static const struct command *command_find(struct slice word)
{
    static const struct command leave = {"quit", "", command_exit};
    const struct command *c = NULL;

    if (same_word(word, "quit") || same_word(word, "exit"))
        return &leave;
    if (word.len == 0 || word.data[0] != '.')
        return NULL;
    for (size_t i = 0; (c = command_at(i)) != NULL && !same_word(word, c->synopsis); i++)
        ;
    for (size_t i = 0; !c && i < sizeof(hidden) / sizeof(hidden[0]); i++)
        c = same_word(word, hidden[i].synopsis) ? &hidden[i] : NULL;
    return c;
}

/* Returns the command with the longest common prefix; NULL if the prefix is too short. */
static const struct command *command_near(struct slice word)
{
    const struct command *best = NULL, *c;
    size_t longest = 3; /* the dot and two letters */

    for (size_t i = 0; (c = command_at(i)) != NULL; i++) {
        size_t same = 0;
        while (same < word.len && (word.data[same] | 0x20) == (c->synopsis[same] | 0x20))
            same++;
        if (same > longest) {
            longest = same;
            best = c;
        }
    }
    return best;
}

static void unknown_command(struct session *s, struct slice word)
{
    const struct command *near = command_near(word);
    int len = (int)(word.len > 100 ? 100 : word.len);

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

/* Returns true if the argument ends with SQL or a command line. The rules for words do not apply to
 * that part. */
static bool takes_raw_text(const struct command *c)
{
    return c->run == command_shell || c->run == command_export || c->run == command_save;
}

static bool is_destructive(const struct command *c, const struct statement_words *w)
{
    return w->count > 0 && (c->run == command_boot || c->run == command_remove ||
                            (c->run == command_restore && strcmp(w->all, "--list") != 0));
}

/* Returns true if the command would change the target, form or order of the results of collected
 * statements, which are printed at COMMIT. */
static bool disturbs_results(const struct session_batch *b, const struct command *c)
{
    command_fn *const forms[] = {command_blobarray, command_headers,   command_maxrows,
                                 command_mode,      command_nullvalue, command_print,
                                 command_separator, command_width};

    for (size_t i = 0; b->has_reads && i < sizeof(forms) / sizeof(forms[0]); i++)
        if (c->run == forms[i])
            return true;
    return c->run == command_once || (c->run == command_output && b->count > 0);
}

static void run_command(struct session *s, const struct command *c, struct slice argument)
{
    struct statement_words words;
    struct arena storage;

    arena_init(&storage, WORDS_MAX);
    int rc = statement_split_words(argument, getenv("HOME"), &storage, &words);
    if (rc != ERR_NOMEM && words.count > 0 && takes_raw_text(c))
        rc = 0;
    if (rc == ERR_INVALID)
        session_error(s, "a quote is not closed");
    else if (rc != 0)
        session_error(s, "too many words");
    else if (s->transaction.state != SESSION_TRANSACTION_NONE &&
             (c->run == command_connect || c->run == command_use || c->run == command_import ||
              c->run == command_restore || c->run == command_boot))
        session_error(s, "this command cannot be part of a transaction: COMMIT or ROLLBACK first");
    else if (s->transaction.state == SESSION_TRANSACTION_COLLECTING &&
             disturbs_results(&s->transaction.batch, c))
        session_error(s, "the results of this transaction are written at its COMMIT: put this "
                         "command before BEGIN or after COMMIT");
    else if ((c->run == command_import || c->run == command_restore) && s->settings.given)
        session_error(
            s, "this command cannot use the PRAGMA settings of a script: run it before them");
    else if ((c->run == command_queue || queue_wait(s)) &&
             (!is_destructive(c, &words) || confirm_ask(s)))
        c->run(s, &words);
    (void)fflush(stdout);
    arena_fini(&storage);
}

void run_text(struct session *s, struct slice text)
{
    text = statement_trim(text);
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

static void lines_run(struct session *s, struct run_lines *l)
{
    static const char failed_dump[] = "ROLLBACK; -- due to errors";
    const struct slice text = statement_trim(buf_slice(&l->text));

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

    if (first && line.len >= 3 && memcmp(line.data, "\xef\xbb\xbf", 3) == 0)
        line = slice_of(line.data + 3, line.len - 3); /* a byte order mark */
    const struct slice trimmed = statement_trim(line);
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
    const struct slice trimmed = statement_trim(block);
    bool first = buf_len(&l->text) == 0;

    /* A paste that the terminal has not marked arrives line by line. */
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
    ssize_t len;

    run_lines_init(&lines);
    /* After an error of reading, getline returns the incomplete line. */
    while (session_continues(s) && (len = getline(&line, &cap, f)) >= 0 && !ferror(f) &&
           !interrupt_pending()) {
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
