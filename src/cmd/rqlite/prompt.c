/* prompt.c — expands the format of the prompt. */
#include "prompt.h"

#include <rq/shell_text/width.h>

bool prompt_is_valid(const char *format)
{
    for (const char *at = format; *at != '\0'; at++)
        if ((unsigned char)*at < ' ' || (*at == '%' && !memchr("hltn%", *++at, 5)))
            return false;
    return true;
}

/* Returns like snprintf. */
static int put_escape(const struct session *s, char letter, char *to, size_t cap)
{
    static const char *const marks[] = {[SESSION_TRANSACTION_NONE] = "",
                                        [SESSION_TRANSACTION_OPEN] = "*",
                                        [SESSION_TRANSACTION_COLLECTING] = "*",
                                        [SESSION_TRANSACTION_FAILED] = "!"};

    switch (letter) {
    case 'h':
        return snprintf(to, cap, "%s", client_host(s->client));
    case 'l':
        return snprintf(to, cap, "%s", s->level);
    case 't':
        return snprintf(to, cap, "%s", marks[s->transaction.state]);
    case 'n':
        return snprintf(to, cap, "%zu", s->transaction.batch.count);
    default:
        return snprintf(to, cap, "%c", letter);
    }
}

void prompt_build(const struct session *s, bool more, char prompt[PROMPT_MAX])
{
    const char *at = s->input.prompt[0] ? s->input.prompt : "%h%t> ";
    size_t len = 0;

    for (; *at != '\0' && len < PROMPT_MAX - 1; at++) {
        if (*at == '%')
            len += (size_t)put_escape(s, *++at, prompt + len, PROMPT_MAX - len);
        else
            prompt[len++] = *at;
    }
    prompt[len < PROMPT_MAX ? len : PROMPT_MAX - 1] = '\0';
    if (more)
        (void)snprintf(prompt, PROMPT_MAX, "%*s", (int)width_of(slice_str(prompt)), "...> ");
}
