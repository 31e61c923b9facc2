/* sql_real.c — writes a REAL as SQL, for dumps and for the shell. */
#include <rq/sql/real.h>

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* Writes v with the fewest digits, from 15 on, that are safe. SQLite does not round correctly when
 * it reads a number that is almost in the middle between two doubles. So the text must also give v
 * if its distance from v were a quarter larger. */
static void put_digits(double v, struct buf *out)
{
    char text[40];

    for (int digits = 15; digits <= 19; digits++) {
        (void)snprintf(text, sizeof(text), "%.*g", digits, v);
        long double read = strtold(text, NULL);
        if ((double)(read + (read - v) / 4) == v)
            break;
    }
    (void)buf_append_str(out, text);
    if (text[strcspn(text, ".e")] == '\0')
        (void)buf_append_str(out, ".0");
}

void sql_real_put(struct buf *out, double v)
{
    if (isinf(v)) {
        (void)buf_append_str(out, v > 0 ? "9e999" : "-9e999");
    } else if (v != 0 && fabs(v) < 1e-280) {
        /* Older versions read the smallest numbers inexactly. A division by 2^62 is exact. */
        put_digits(v * 0x1p62 * 0x1p62 * 0x1p62, out);
        for (int i = 0; i < 3; i++)
            (void)buf_append_str(out, "/4611686018427387904");
    } else {
        put_digits(v, out);
    }
}
