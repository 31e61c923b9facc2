/* prompt.c — expands the format of the prompt. */
#include "prompt.h"

#include <rq/shell_text/width.h>
#include <rq/util/text.h>

bool prompt_is_valid(const char *format)
{
    for (const char *at = format; *at != '\0'; at++) {
        if ((unsigned char)*at < ' ')
            return false;
        if (*at != '%')
            continue;
        at++;
        if (*at == '\0' || !strchr("hdltn%", *at))
            return false;
    }
    return true;
}

void prompt_build(const struct session *s, bool more, char prompt[PROMPT_MAX])
{
    static const char *const marks[] = {[SESSION_TRANSACTION_NONE] = "",
                                        [SESSION_TRANSACTION_OPEN] = "*",
                                        [SESSION_TRANSACTION_COLLECTING] = "*",
                                        [SESSION_TRANSACTION_FAILED] = "!"};
    const char *standard = client_database(s->client)[0] ? "%h/%d%t> " : "%h%t> ";
    char count[24];
    size_t len = 0;
    const char *const escapes[] = {['h'] = client_host(s->client),
                                   ['d'] = client_database(s->client),
                                   ['l'] = s->level,
                                   ['t'] = marks[s->transaction.state],
                                   ['n'] = count,
                                   ['%'] = "%"};

    (void)snprintf(count, sizeof(count), "%zu", s->transaction.batch.count);
    for (const char *at = text_or(s->input.prompt, standard); *at != '\0'; at++) {
        struct slice part = slice_of(at, 1);
        if (*at == '%') {
            at++;
            part = slice_str(escapes[(uint8_t)*at]); /* prompt_is_valid has checked the letter */
        }
        (void)text_copy(prompt + len, PROMPT_MAX - len, part);
        len = strlen(prompt);
    }
    if (!print_is_harmless(slice_str(prompt))) /* a server reports the address of each member */
        (void)snprintf(prompt, PROMPT_MAX, "%s> ", marks[s->transaction.state]);
    if (more)
        (void)snprintf(prompt, PROMPT_MAX, "%*s", (int)width_of(slice_str(prompt)), "...> ");
}
