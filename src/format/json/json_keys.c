/* json_keys.c — finds the keys of a configuration file that have no effect. */
#include <rq/json/value.h>

#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { PATH_BYTES = 128, KEY_SHOWN = 60, ARENA_BYTES = 64 * 1024 * 1024 };

struct search {
    const char *known;
    bool any_case;
    struct err_text found;
};

/* Returns true if a known path begins with `path`, followed by `then`. */
static bool is_known(const char *known, const char *path, char then, bool any_case)
{
    size_t len = strlen(path);

    for (const char *at = known; *at != '\0'; at += strspn(at, " ")) {
        size_t word = strcspn(at, " ");
        if (len <= word) {
            const int order = any_case ? strncasecmp(at, path, len) : strncmp(at, path, len);
            const bool is_followed = len == word ? then == '\0' : then == at[len];
            if (order == 0 && is_followed)
                return true;
        }
        at += word;
    }
    return false;
}

/* The depth is at most LIMIT_JSON_DEPTH. */
static void visit(struct search *s, const struct json_value *parent, const char *prefix)
{
    bool of_object = parent->kind == JSON_VALUE_OBJECT;
    char path[PATH_BYTES];

    for (const struct json_value *v = parent->child; v; v = v->next) {
        if (!of_object && v->kind != JSON_VALUE_STRING) {
            visit(s, v, prefix);
            continue;
        }
        const struct slice key = of_object ? v->key : v->text;
        size_t len = strlen(s->found.text);
        (void)snprintf(path, sizeof(path), "%.*s%s%.*s", KEY_SHOWN, prefix, prefix[0] ? "." : "",
                       (int)(key.len < KEY_SHOWN ? key.len : KEY_SHOWN),
                       key.len ? (const char *)key.data : "");
        if (!is_known(s->known, path, '\0', s->any_case && of_object))
            (void)snprintf(s->found.text + len, sizeof(s->found.text) - len, "%s\"%s\"",
                           len ? ", " : "", path);
        else if (is_known(s->known, path, '.', s->any_case))
            visit(s, v, path);
    }
}

bool json_keys_unused(struct slice text, const char *known, bool any_case, struct err_text *out)
{
    struct search s = {.known = known, .any_case = any_case};
    struct json_value *root;
    struct arena arena;

    arena_init(&arena, ARENA_BYTES);
    if (json_value_read(text, 0, &arena, &root) == 0)
        visit(&s, root, "");
    arena_fini(&arena);
    if (s.found.text[0] != '\0')
        (void)err_set(out, 0, "these keys are unknown or do not apply, and have no effect: %.400s",
                      s.found.text);
    return s.found.text[0] != '\0';
}
