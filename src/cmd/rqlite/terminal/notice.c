/* notice.c — see notice.h. */
#include "notice.h"

#include <rq/shell_text/print.h>
#include <rq/util/text.h>

#include <stdarg.h>

void notice_print(FILE *f, const char *format, ...)
{
    struct buf escaped;
    va_list list;

    va_start(list, format);
    const int len = vsnprintf(NULL, 0, format, list);
    va_end(list);
    if (len < 0)
        return;
    char *text = mem_must_alloc((size_t)len + 1);
    va_start(list, format);
    (void)vsnprintf(text, (size_t)len + 1, format, list);
    va_end(list);
    buf_init(&escaped, SIZE_MAX / 4);
    print_escaped(&escaped, slice_str(text));
    (void)fputs(text_terminate(&escaped), f);
    buf_fini(&escaped);
    mem_free(text);
}
