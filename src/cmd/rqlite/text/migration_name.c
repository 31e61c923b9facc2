/* migration_name.c — reads the role and the version of a migration from the name of its file. */
#include <rq/shell_text/migration_file.h>

#include <rq/util/text.h>

#include <ctype.h>

#define PROGRAM_EXTENSIONS                                                                         \
    "go java class kt scala groovy js mjs cjs ts py rb php sh bash ps1 bat cmd"

static struct slice after(struct slice text, size_t len)
{
    return slice_of(text.data + len, text.len - len);
}

static size_t digits_len(struct slice text)
{
    size_t len = 0;

    while (len < text.len && isdigit(text.data[len]))
        len++;
    return len;
}

/* ---- versions -------------------------------------------------------------------------------- */

/* Returns the numbers at the start of text. The 2 of "7_2fa" belongs to the description. */
static struct slice version_at(struct slice text)
{
    size_t len = digits_len(text);

    while (len > 0 && len < text.len && memchr("._-", text.data[len], 3)) {
        const size_t end = len + 1 + digits_len(after(text, len + 1));
        if (end == len + 1 || (end < text.len && isalpha(text.data[end])))
            break;
        len = end;
    }
    return slice_of(text.data, len);
}

/* Removes a number and its separator. Returns the number without its leading zeros. */
static struct slice number_take(struct slice *version)
{
    if (version->len == 0)
        return *version;
    struct slice number = slice_of(version->data, digits_len(*version));
    *version = after(*version, number.len < version->len ? number.len + 1 : number.len);
    while (text_take(&number, "0"))
        continue;
    return number;
}

int migration_version_compare(struct slice a, struct slice b)
{
    int order = 0;

    while (order == 0 && (a.len > 0 || b.len > 0)) {
        const struct slice x = number_take(&a), y = number_take(&b);
        if (x.len != y.len)
            return x.len < y.len ? -1 : 1;
        order = slice_compare(x, y);
    }
    return order;
}

/* ---- names ----------------------------------------------------------------------------------- */

static struct slice extension_of(struct slice name)
{
    size_t start = name.len;

    while (start > 0 && name.data[start - 1] != '.')
        start--;
    return after(name, start > 0 ? start : name.len);
}

/* Returns true if one of the words stands between two dots of the name. */
static bool has_infix(struct slice name, const char *words)
{
    (void)text_cut(&name, '.');
    while (name.len > 0)
        if (text_is_one_of(text_cut(&name, '.'), words) && name.len > 0)
            return true;
    return false;
}

/* Recognizes V1.2__name, and the same with B or U, and R__name. */
static void flyway_parse(struct slice name, struct migration_name *n)
{
    const struct slice rest = after(name, n->prefix.len + n->version.len);
    const bool has_form = n->prefix.len == 1 && n->version.len > 0 &&
                          (slice_begins_with(rest, "__") || rest.len == extension_of(name).len + 1);

    if (slice_begins_with(name, "R__"))
        *n = (struct migration_name){.role = MIGRATION_ROLE_REPEATABLE};
    else if (has_form && name.data[0] == 'U')
        n->role = MIGRATION_ROLE_UNDO;
    else if (has_form && name.data[0] == 'B')
        n->role = MIGRATION_ROLE_BASELINE;
    else if (!has_form || name.data[0] != 'V')
        return;
    n->tool = MIGRATION_TOOL_FLYWAY;
    n->prefix = slice_str("V");
}

struct migration_name migration_name_parse(struct slice name)
{
    const struct slice extension = extension_of(name);
    struct migration_name n = {.role = MIGRATION_ROLE_FORWARD, .prefix = slice_of(name.data, 0)};

    while (n.prefix.len < name.len && !isdigit(name.data[n.prefix.len]) &&
           name.data[n.prefix.len] != '.')
        n.prefix.len++;
    n.version = version_at(after(name, n.prefix.len));
    const bool is_numbered = n.prefix.len == 0 && n.version.len > 0;
    flyway_parse(name, &n);
    if (is_numbered && has_infix(name, "up"))
        n.tool = MIGRATION_TOOL_GOLANG_MIGRATE;
    else if (is_numbered && slice_equal_str(extension, "go"))
        n.tool = MIGRATION_TOOL_GOOSE;
    if (has_infix(name, "down undo rollback revert"))
        n.role = MIGRATION_ROLE_UNDO;
    if (slice_equal_str_nocase(extension, "sql"))
        return n;
    const bool is_program = (is_numbered || n.tool != MIGRATION_TOOL_NONE) &&
                            n.role != MIGRATION_ROLE_UNDO && !text_contains(name, "_test.go") &&
                            text_is_one_of(extension, PROGRAM_EXTENSIONS " sqlite ddl");
    n.role = is_program ? MIGRATION_ROLE_PROGRAM : MIGRATION_ROLE_NONE;
    return n;
}
