/* migration_file.h — the conventions of migration tools: what the name of a file says, and which part
 * of its text is to be run (reference/migrations.md, "Migration folders"). Pure. */
#ifndef RQ_SHELL_TEXT_MIGRATION_FILE_H
#define RQ_SHELL_TEXT_MIGRATION_FILE_H

#include <rq/util/buf.h>

enum migration_tool {
    MIGRATION_TOOL_NONE,
    MIGRATION_TOOL_GOOSE,
    MIGRATION_TOOL_DBMATE,
    MIGRATION_TOOL_GOLANG_MIGRATE,
    MIGRATION_TOOL_FLYWAY,
    MIGRATION_TOOL_COUNT
};

enum migration_role {
    MIGRATION_ROLE_NONE, /* the file is no migration */
    MIGRATION_ROLE_FORWARD,
    MIGRATION_ROLE_PROGRAM,  /* it goes forward too, but is no SQL file */
    MIGRATION_ROLE_BASELINE, /* replaces the migrations up to its version */
    MIGRATION_ROLE_UNDO,
    MIGRATION_ROLE_REPEATABLE, /* runs after all others, whenever it has changed */
};

struct migration_name { /* the slices are constant, or parts of the name */
    enum migration_role role;
    enum migration_tool tool;
    struct slice prefix; /* precedes the version; without a version, the name up to its first dot */
    struct slice version; /* such as "1_10"; may be empty */
};
struct migration_name migration_name_parse(struct slice name);
/* Compares number by number, like strcmp. A missing number counts as 0. */
int migration_version_compare(struct slice a, struct slice b);

/* Copies the content of a file to `sql`, which must be empty. Its undo parts become blank, and all
 * statements keep their lines. *tool changes if the comments are those of a tool, also after an error.
 *   returns  0; ERR_INVALID or ERR_NOMEM, with a text */
int migration_text_read(struct slice content, struct buf *sql, enum migration_tool *tool,
                        struct err_text *why) MUST_USE;

#endif
