/* migration_list.c — finds the migrations of a folder, and sorts them. */
#include "migration_list.h"

#include "reason.h"

#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>

enum { DEPTH_MAX = 10 }; /* of subfolders; it also ends a cycle of symbolic links */

struct search {
    struct session *session;
    const struct online_options *online;
    struct buf found;  /* pointers to migrations */
    struct buf nested; /* the same for those in subfolders that are not Flyway's */
};

/* ---- the files ------------------------------------------------------------------------------- */

static bool file_add(struct search *x, const char *file, bool is_nested)
{
    struct migration *m = migration_read(x->session, file, true, x->online);

    if (!m)
        return false;
    is_nested = is_nested && m->kind.tool != MIGRATION_TOOL_FLYWAY;
    if (is_nested)
        (void)err_set(&m->refusal, 0,
                      "only the migrations of Flyway can be in subfolders: move it up, or out of "
                      "the folder");
    if (buf_append(is_nested ? &x->nested : &x->found, (const void *)&m, sizeof(void *)) == 0)
        return true;
    migration_destroy(m);
    session_error(x->session, "out of memory");
    return false;
}

static bool folder_search(struct search *x, const char *folder, unsigned depth);

/* NOLINTNEXTLINE(misc-no-recursion): limited by DEPTH_MAX */
static bool entry_search(struct search *x, const char *folder, const char *name, unsigned depth)
{
    char path[2 * PATH_MAX], own_file[sizeof(path) + sizeof("/" MIGRATION_FILE)];
    struct stat facts;

    (void)snprintf(path, sizeof(path), "%s%s%s", folder,
                   folder[strlen(folder) - 1] == '/' ? "" : "/", name);
    if (stat(path, &facts) != 0 || !S_ISDIR(facts.st_mode))
        return migration_name_parse(slice_str(name)).role == MIGRATION_ROLE_NONE ||
               file_add(x, path, depth > 0);
    (void)snprintf(own_file, sizeof(own_file), "%s/" MIGRATION_FILE, path);
    if (depth == 0 && stat(own_file, &facts) == 0)
        return file_add(x, own_file, false);
    return folder_search(x, path, depth + 1);
}

/* Returns false after printing a message.
 * NOLINTNEXTLINE(misc-no-recursion): limited by DEPTH_MAX */
static bool folder_search(struct search *x, const char *folder, unsigned depth)
{
    struct dirent **entries = NULL;
    const int count = depth <= DEPTH_MAX ? scandir(folder, &entries, NULL, alphasort) : -1;
    bool ok = count >= 0;

    if (!ok)
        session_error(x->session, "open %s: %s", folder,
                      depth <= DEPTH_MAX ? reason_of(errno)
                                         : "the subfolders are nested too deeply");
    for (int i = 0; i < count; i++) {
        if (ok && entries[i]->d_name[0] != '.')
            ok = entry_search(x, folder, entries[i]->d_name, depth);
        free(entries[i]);
    }
    free((void *)entries);
    return ok;
}

/* ---- the order ------------------------------------------------------------------------------- */

/* Flyway sorts by the description, in which an underscore stands for a space. */
static int descriptions_compare(const char *a, const char *b)
{
    const char *a_end = strrchr(a, '.'), *b_end = strrchr(b, '.');

    for (; a < a_end && b < b_end; a++, b++)
        if (*a != *b)
            return (*a == '_' ? ' ' : (uint8_t)*a) - (*b == '_' ? ' ' : (uint8_t)*b);
    return (a < a_end) - (b < b_end);
}

static bool is_repeatable(const struct migration *m)
{
    return m->kind.role == MIGRATION_ROLE_REPEATABLE;
}

/* Returns 0 for two files that claim the same place. The files that are numbered in the plainest way
 * come first, so that a refusal names one of the others. */
static int places_compare(const struct migration *a, const struct migration *b)
{
    const struct migration_name *x = &a->kind, *y = &b->kind;

    if (is_repeatable(a) != is_repeatable(b))
        return is_repeatable(a) - is_repeatable(b);
    if (is_repeatable(a))
        return descriptions_compare(a->name, b->name);
    if ((x->version.len == 0) != (y->version.len == 0))
        return x->version.len == 0 ? 1 : -1;
    if (x->prefix.len != y->prefix.len)
        return x->prefix.len < y->prefix.len ? -1 : 1;
    const int order = slice_compare_nocase(x->prefix, y->prefix);
    return order ? order : migration_version_compare(x->version, y->version);
}

static int migrations_compare(const void *first, const void *second)
{
    const struct migration *a = *(struct migration *const *)first;
    const struct migration *b = *(struct migration *const *)second;
    int order = places_compare(a, b);

    if (order == 0)
        order = (int)a->kind.role - (int)b->kind.role;
    return order ? order : strcmp(a->file, b->file);
}

/* The list must be sorted, so that such a file follows the one that it undoes. */
static void undo_files_remove(struct migration_list *list)
{
    size_t kept = 0;

    for (size_t i = 0; i < list->count; i++) {
        struct migration *m = list->at[i];
        const bool undoes = m->kind.role == MIGRATION_ROLE_UNDO;
        if (undoes && kept > 0 && places_compare(list->at[kept - 1], m) == 0) {
            migration_destroy(m);
            continue;
        }
        if (undoes)
            (void)err_set(&m->refusal, 0,
                          "it seems to undo a migration that the folder lacks: rename it, or move "
                          "it out of the folder");
        list->at[kept++] = m;
    }
    list->count = kept;
}

/* Prisma sorts folders with the same number by their names. */
static bool is_ambiguous(const struct migration *a, const struct migration *b)
{
    return places_compare(a, b) == 0 && !(strchr(a->name, '/') && strchr(b->name, '/')) &&
           b->kind.role != MIGRATION_ROLE_BASELINE;
}

static void order_check(const struct migration_list *list)
{
    for (size_t i = 0; list->count > 1 && i < list->count; i++) {
        struct migration *m = list->at[i];
        const struct migration *twin = NULL;
        if (i > 0 && is_ambiguous(list->at[i - 1], m))
            twin = list->at[i - 1];
        else if (i + 1 < list->count && is_ambiguous(m, list->at[i + 1]))
            twin = list->at[i + 1];
        const bool is_placed =
            is_repeatable(m) || (m->kind.version.len > 0 &&
                                 slice_equal_nocase(m->kind.prefix, list->at[0]->kind.prefix));
        if (m->refusal.text[0])
            continue;
        if (!is_placed)
            (void)err_set(&m->refusal, 0,
                          "its name does not show when it runs: number it like the others, or "
                          "move it out of the folder and apply it alone");
        else if (twin)
            (void)err_set(
                &m->refusal, 0,
                "%s has the same version. If one undoes the other, name it NAME.down.sql; "
                "otherwise renumber the one that no database has yet, or apply them one by one",
                twin->file);
    }
}

/* ---- the list -------------------------------------------------------------------------------- */

/* There must be room for them. */
static void list_append(struct migration_list *list, struct slice pointers)
{
    if (pointers.len > 0)
        memcpy((void *)(list->at + list->count), pointers.data, pointers.len);
    list->count += pointers.len / sizeof(void *);
}

static void list_shorten(struct migration_list *list, size_t count)
{
    while (list->count > count)
        migration_destroy(list->at[--list->count]);
}

/* No tool takes NAME/migration.sql for its own, whatever comments that has. */
static enum migration_tool tool_of(const struct migration *m)
{
    return strchr(m->name, '/') ? MIGRATION_TOOL_NONE : m->kind.tool;
}

/* A folder belongs to one tool, which runs no other files. Refuses those, and returns the tool. */
static enum migration_tool tool_check(const struct migration_list *list)
{
    const struct migration *model = NULL;

    for (size_t i = 0; !model && i < list->count; i++)
        if (tool_of(list->at[i]) != MIGRATION_TOOL_NONE && !list->at[i]->refusal.text[0])
            model = list->at[i];
    if (!model)
        return MIGRATION_TOOL_NONE;
    for (size_t i = 0; i < list->count; i++) {
        struct migration *m = list->at[i];
        if (tool_of(m) != model->kind.tool && !m->refusal.text[0])
            (void)err_set(&m->refusal, 0,
                          "the tool for which %s is written would not run it: move it out of the "
                          "folder, and apply it alone if it is needed",
                          model->name);
    }
    return model->kind.tool;
}

static bool folder_read(struct search *x, const char *folder, struct migration_list *list)
{
    const bool ok = folder_search(x, folder, 0);

    list->at = (struct migration **)mem_must_alloc(buf_len(&x->found) + buf_len(&x->nested) + 1);
    list_append(list, buf_slice(&x->found));
    qsort((void *)list->at, list->count, sizeof(void *), migrations_compare);
    undo_files_remove(list);
    order_check(list);
    const size_t ordered_count = list->count;
    const enum migration_tool tool = tool_check(list);
    list_append(list, buf_slice(&x->nested));
    /* goose, dbmate and golang-migrate never look into subfolders. */
    if (tool != MIGRATION_TOOL_NONE && tool != MIGRATION_TOOL_FLYWAY)
        list_shorten(list, ordered_count);
    if (ok && list->count == 0)
        session_error(x->session, "%s has no NAME.sql and no NAME/" MIGRATION_FILE, folder);
    return ok && list->count > 0;
}

bool migration_list_read(struct session *s, const char *path, const struct online_options *online,
                         struct migration_list *list)
{
    struct search x = {.session = s, .online = online};
    struct stat facts;

    *list = (struct migration_list){};
    if (stat(path, &facts) != 0 || !S_ISDIR(facts.st_mode)) {
        list->at = (struct migration **)mem_must_alloc(sizeof(void *));
        list->at[0] = migration_read(s, path, false, online);
        list->count = list->at[0] ? 1 : 0;
        if (list->count > 0 && list->at[0]->kind.role == MIGRATION_ROLE_UNDO)
            (void)err_set(
                &list->at[0]->refusal, 0,
                "it undoes a migration, which would stay recorded as applied: run it with "
                ".read, or rename it if it is a migration");
        return list->count > 0;
    }
    buf_init(&x.found, SIZE_MAX / 4);
    buf_init(&x.nested, SIZE_MAX / 4);
    const bool ok = folder_read(&x, path, list);
    buf_fini(&x.found);
    buf_fini(&x.nested);
    return ok;
}

void migration_list_fini(struct migration_list *list)
{
    list_shorten(list, 0);
    mem_free((void *)list->at);
}
