/* subcommand.h — the tools of rqlited, such as `rqlited data export`.
 *
 * A tool is a row in a table, and one function. subcommand.c parses its arguments, prints its help,
 * and calls the function in a job of a real environment, so that it may block. The result goes to
 * the standard output; progress, warnings and errors go to the standard error.
 *
 * Exit status: 0, success; 1, the tool has failed or has found a problem; 2, wrong arguments. */
#ifndef RQ_SUBCOMMAND_H
#define RQ_SUBCOMMAND_H

#include <rq/cli.h>
#include <rq/env.h>
#include <rq/json/fields.h>

enum { SUBCOMMAND_OPERANDS_MAX = 2, SUBCOMMAND_OPTIONS_MAX = 12 };

/* One run of a tool. All of it is borrowed until run() returns, and only for its thread. */
struct subcommand_call {
    struct env *env;
    const void *options; /* the struct of the tool; a text that was not given is NULL */
    const char *operands[SUBCOMMAND_OPERANDS_MAX]; /* none is empty */
    const atomic_bool *cancel;                     /* set by SIGINT, SIGTERM and SIGHUP */
    /* With -json, a writer inside the object that is printed; else NULL. The tool adds members, and
     * ends what it begins. "ok", and after a failure "error", are added for it. */
    struct json_writer *json;
};

struct subcommand_option {
    struct cli_flag flag; /* its offset is in the struct of the tool */
    const char *value;    /* for the help, such as "PATH"; NULL for CLI_BOOL */
    const char *meaning;
};

struct subcommand {
    const char *name;                              /* the second word; NULL: it is the only tool */
    const char *operands[SUBCOMMAND_OPERANDS_MAX]; /* for the help; each one is required */
    const char *summary;                           /* one line */
    const char *details;                           /* lines, each with its line feed */
    /* Besides -json and -quiet. They may stand before or after the operands. */
    struct subcommand_option options[SUBCOMMAND_OPTIONS_MAX];
    size_t options_bytes; /* size of the struct of the tool, which is zeroed at first */
    /* Runs on lane READ, after db_library_init. Returns 0, or an error with `why`. */
    int (*run)(struct subcommand_call *call, struct err_text *why);
};

struct subcommand_family {
    const char *name; /* the first word */
    const struct subcommand *tools;
    size_t count;
    bool uses_sqlite; /* to build databases */
};

extern const struct subcommand_family cluster_tools;
extern const struct subcommand_family data_tools;
extern const struct subcommand_family backup_tools;
extern const struct subcommand_family recover_tool;

/* Runs the tool that the arguments of main() name, and sets the exit status. Returns false if they
 * are those of a node: `rqlited data` starts one in the directory "data". families: ends with NULL. */
bool subcommand_main(const struct subcommand_family *const *families, int argc,
                     const char *const *argv, int *status);

/* ---- for run() ------------------------------------------------------------------------------- */

/* Prints a part of the result. With -json it does nothing. */
void subcommand_print(struct subcommand_call *call, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Reports that `done` of `total` units of a step are done; total 0: unknown. Call it as often as is
 * convenient: it limits its own output. */
void subcommand_progress(struct subcommand_call *call, const char *step, uint64_t done,
                         uint64_t total);
/* Creates a private folder in `parent`, or with NULL in $TMPDIR or /var/tmp. It is removed with its
 * content after run(). At most once. Returns 0 and its path, or ERR_IO with `why`. */
int subcommand_temp_dir(struct subcommand_call *call, const char *parent, const char **out,
                        struct err_text *why) MUST_USE;

#endif
