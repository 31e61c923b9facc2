/* cli.h — flags in the syntax of Go's flag package, for all programs. Pure: any thread.
 *
 * The daemon and rqbench each describe their flags in a table. Accepted values and error texts
 * are those of Go, so that command lines and scripts for rqlite keep working. */
#ifndef RQ_CLI_H
#define RQ_CLI_H

#include <rq/util/buf.h>
#include <stddef.h>

/* Type of a flag's value, and of the field that receives it. */
enum cli_kind {
    CLI_TEXT, /* const char *, borrowed from argv */
    CLI_BOOL, /* bool; without a value: true */
    CLI_INT,  /* int64_t; decimal, 0x…, 0o…, 0b…, with _ between digits */
    CLI_UINT, /* uint64_t; as CLI_INT, without a sign */
    CLI_TIME, /* int64_t, nanoseconds; a Go duration such as 1m30s */
};
struct cli_flag {
    const char *name; /* without dashes */
    enum cli_kind kind;
    size_t offset; /* offset of the field in the struct that cli_flag_parse fills */
};

/* Returns the flag with this name; NULL: none. len: bytes of name. */
const struct cli_flag *cli_flag_find(const struct cli_flag *table, size_t count, const char *name,
                                     size_t len);

struct cli_flags {
    const struct cli_flag *table; /* borrowed */
    size_t count;
};
enum cli_outcome {
    CLI_STORED, /* *taken is the flag, its field is set, *at is after it */
    CLI_REST,   /* argv[*at] is not a flag, or *at == argc; a preceding "--" was skipped */
    CLI_HELP,   /* -h or -help, and the table has no flag of that name */
    CLI_BAD,    /* why contains the reason, with the text of Go's flag package; no field changed */
};
/* Parse the flag at argv[*at]: -name, --name, -name=value, -name value. out: the struct with the
 * fields. Call it until it returns another value than CLI_STORED. Source: docs/reference/flags.md.
 * */
enum cli_outcome cli_flag_parse(const struct cli_flags *flags, int argc, const char *const *argv,
                                int *at, void *out, const struct cli_flag **taken,
                                struct err_text *why);
/* For a flag that was just stored, and whose absence has a meaning of its own: returns ERR_INVALID with `why`
 * if its text is empty, as an unset variable of a script gives. */
int cli_flag_refuse_empty(const struct cli_flag *taken, const void *out,
                          struct err_text *why) MUST_USE;

#endif
