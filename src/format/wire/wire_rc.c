/* wire_rc.c — numbers of the ERR_* codes in messages and stored data.
 *
 * enum err may be reordered. The numbers in this table never change, because nodes of two releases
 * exchange them during an upgrade. Only append. */
#include <rq/util/assert.h>
#include <rq/wire.h>

static const int rc_of_number[] = {
    [0] = ERR_OK,
    [1] = ERR_IO,
    [2] = ERR_CORRUPT,
    [3] = ERR_NOSPC,
    [4] = ERR_NOMEM,
    [5] = ERR_FULL,
    [6] = ERR_TOO_BIG,
    [7] = ERR_INVALID,
    [8] = ERR_NOT_FOUND,
    [9] = ERR_EXISTS,
    [10] = ERR_NOT_LEADER,
    [11] = ERR_NO_LEADER,
    [12] = ERR_LEADERSHIP_LOST,
    [13] = ERR_STALE,
    [14] = ERR_TIMEOUT,
    [15] = ERR_CANCELED,
    [16] = ERR_NOT_READY,
    [17] = ERR_BUSY,
    [18] = ERR_EOF,
    [19] = ERR_REFUSED,
    [20] = ERR_RESET,
    [21] = ERR_UNREACHABLE,
    [22] = ERR_ADDRESS,
    [23] = ERR_IDENTITY,
    [24] = ERR_VERSION,
    [25] = ERR_PROTOCOL,
    [26] = ERR_SQL,
    [27] = ERR_NOT_SUPPORTED,
    [28] = ERR_DENIED,
    [29] = ERR_PERMISSION,
    [30] = ERR_READ_ONLY,
    [31] = ERR_NOT_DIRECTORY,
    [32] = ERR_IS_DIRECTORY,
    [33] = ERR_NAME_TOO_LONG,
    [34] = ERR_LINK_LOOP,
    [35] = ERR_OPEN_FILES,
    [36] = ERR_ABORTED,
    [37] = ERR_NO_DATABASE,
    [38] = ERR_NOT_RESTORED,
    [39] = ERR_NOT_OPEN,
    [40] = ERR_FENCED,
};

enum { RC_COUNT = sizeof(rc_of_number) / sizeof(rc_of_number[0]) };

uint16_t wire_rc_put(int rc)
{
    for (int n = 0; n < RC_COUNT; n++)
        if (rc_of_number[n] == rc)
            return (uint16_t)n;
    UNREACHABLE(); /* a code of err.h is missing in this table */
}

int wire_rc_get(uint16_t number, int32_t *rc)
{
    if (number >= RC_COUNT)
        return ERR_PROTOCOL;
    *rc = rc_of_number[number];
    return 0;
}
