/* wire_negotiation.c — writes and reads the refusal of rq/wire/negotiation.h. */
#include <rq/wire/negotiation.h>

#include <rq/util/text.h>

static const char refusal_start[] = "accepted formats: ";

bool wire_format_is_refused(struct slice request, struct version_range accepted,
                            struct err_text *response)
{
    if (request.len == 0 || version_range_has(accepted, request.data[0]))
        return false;
    const unsigned format = request.data[0];
    const char *advice = format < accepted.min ? "upgrade the mount or the library"
                                               : "upgrade all nodes, and confirm the upgrade";
    (void)err_set(response, 0, "%s%u-%u; the request has format %u: %s", refusal_start,
                  (unsigned)accepted.min, (unsigned)accepted.max, format, advice);
    return true;
}

bool wire_format_lower(uint8_t *format, uint8_t oldest, int status, struct slice response)
{
    uint64_t newest;

    if (status != 400 || !text_take(&response, refusal_start))
        return false;
    (void)text_cut(&response, '-');
    if (!text_number(text_cut(&response, ';'), UINT8_MAX, &newest))
        return false;
    if (newest < oldest || newest >= *format)
        return false;
    *format = (uint8_t)newest;
    return true;
}
