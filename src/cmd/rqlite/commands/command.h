/* command.h — the dot-commands (reference/shell.md, "Commands"). run.c contains their table. */
#ifndef RQ_SHELL_COMMAND_H
#define RQ_SHELL_COMMAND_H

#include "session.h"

#include <rq/shell_text/statement.h>

/* w: the words after the name. Results, messages and errors are printed with the functions of
 * session.h. */
typedef void command_fn(struct session *s, const struct statement_words *w);

/* command_setting.c */
void command_toggle(struct session *s, const struct statement_words *w, bool *value); /* on, off */
/* The work of .output and .once. Returns false after printing a message. */
bool command_output_choose(struct session *s, const struct statement_words *w, bool may_append);
command_fn command_nullvalue, command_output, command_prompt, command_separator, command_show,
    command_timer;
/* command_cluster.c */
command_fn command_demote, command_expvar, command_extensions, command_leader, command_nodes,
    command_promote, command_ready, command_reap, command_remove, command_snapshot, command_status,
    command_stepdown, command_sysdump;
/* command_web.c */
command_fn command_web;
/* command_database.c */
command_fn command_database, command_databases;
/* command_applications.c */
command_fn command_applications;
/* These take an element of the response to GET /applications. The first returns "held" or "expired" for the
 * host with its lease, or for NULL if it has one; otherwise "". The second returns false if the holder of the
 * lease is not among the hosts. */
const char *command_applications_lease(const struct json_value *application,
                                       const struct json_value *host);
bool command_applications_lists_holder(const struct json_value *application);
/* command_doctor.c */
command_fn command_doctor;
const char *command_doctor_usage(void); /* static */
/* command_apply.c */
command_fn command_apply;
/* command_online.c */
command_fn command_online;
/* `rqlite online`, which can also run a program. words: the arguments after that word. */
void command_online_main(struct session *s, const char *const *words, size_t count);
const char *command_online_usage(void); /* static */

/* command_param.c */
command_fn command_param;
/* command_view.c */
/* The parts of a query. If the command has an argument, `condition` and the quoted argument are
 * inserted between `before` and `after`. */
struct command_query {
    const char *before, *condition, *after;
};
void command_query(struct session *s, const struct statement_words *w,
                   const struct command_query *q);
command_fn command_describe, command_explain, command_watch;
/* command_import.c */
command_fn command_import;
/* command_stepwise.c */
command_fn command_stepwise;
/* command_archive.c */
void command_archive_list(struct session *s); /* .restore --list */
void command_archive_now(struct session *s);  /* .backup --now */
void command_archive_restore(struct session *s,
                             const char *name); /* .database restore; name: valid */
/* command_commits.c */
command_fn command_commits;
/* command_upgrade.c */
command_fn command_upgrade;
/* command_writers.c */
command_fn command_writers;
/* command_statements.c */
command_fn command_statements;
/* command_file.c */
command_fn command_backup, command_boot, command_dump, command_restore;
/* The work of .backup and .restore. They return false after printing an error. */
bool command_file_save(struct session *s, const char *file, const char *path);
bool command_file_load(struct session *s, const char *file);
/* Sends a SQLite file as a load ("POST") or a creation ("PUT"), and prints only errors. */
bool command_file_send_database(struct session *s, const char *file, const char *method,
                                const char *path);
/* command_folder.c: .backup --all and .restore --all */
command_fn command_folder_restore, command_folder_save;
/* command_migrate.c */
command_fn command_migrate;
/* command_postgres.c: the work of .migrate for PostgreSQL. file: empty, for its own use. */
void command_postgres_migrate(struct session *s, const struct statement_words *w, const char *file);
/* command_local.c */
command_fn command_cd, command_history, command_log, command_print;
/* command_program.c */
command_fn command_edit, command_shell;
/* command_mode.c */
command_fn command_mode, command_width;
/* command_export.c */
command_fn command_export;
/* command_saved.c */
command_fn command_run, command_save;
/* command_request.c */
command_fn command_consistency, command_queue, command_timeout;
/* command_about.c */
command_fn command_licenses, command_version;
/* command_connect.c */
command_fn command_connect, command_use;
/* Creates a client for a second server, with the TLS options of the session. storage: borrowed as long
 * as the client exists. user: credentials for a URL without any; may be NULL. Returns false after
 * printing an error. */
bool command_connect_source(struct session *s, const char *url, const char *user,
                            struct connect_storage *storage, struct client **out);
/* command_members.c */
command_fn command_hosts, command_verify;

#endif
