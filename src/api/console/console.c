/* console — finds a file of the web console by its name. */
#include "console_int.h"

const struct console_file *console_find(struct slice name)
{
    for (size_t i = 0; i < console_file_count; i++)
        if (slice_equal_str(name, console_files[i].name))
            return &console_files[i];
    return NULL;
}
