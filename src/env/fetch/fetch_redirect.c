/* fetch_redirect.c — follows the redirects of a request. libcurl can do that itself, but it cannot be
 * limited to some statuses, and it shows the client certificate to every server. */
#include "fetch_int.h"

#include <rq/util/assert.h>
#include <rq/util/text.h>
#include <strings.h>

enum { REDIRECTS_MAX = 10, LOCATION_BYTES_MAX = 8192 };

static void text_free(char **text)
{
    curl_free(*text);
}

static void url_free(CURLU **url)
{
    curl_url_cleanup(*url);
}

/* Returns NULL if the URL lacks this part. The caller frees the text. */
static char *part_of(CURLU *url, CURLUPart part)
{
    char *text = NULL;

    (void)curl_url_get(url, part, &text, part == CURLUPART_PORT ? CURLU_DEFAULT_PORT : 0);
    return text;
}

static bool part_is_equal(CURLU *a, CURLU *b, CURLUPart part)
{
    [[gnu::cleanup(text_free)]] char *of_a = part_of(a, part), *of_b = part_of(b, part);

    return of_a && of_b && strcasecmp(of_a, of_b) == 0;
}

static bool has_scheme(CURLU *url, const char *scheme)
{
    [[gnu::cleanup(text_free)]] char *own = part_of(url, CURLUPART_SCHEME);

    return own && strcmp(own, scheme) == 0;
}

/* Gives `to` the user and the password of `from`; none if that is NULL. */
static bool user_set(CURLU *to, CURLU *from)
{
    [[gnu::cleanup(text_free)]] char *user = from ? part_of(from, CURLUPART_USER) : NULL,
                                     *password = from ? part_of(from, CURLUPART_PASSWORD) : NULL;

    return curl_url_set(to, CURLUPART_USER, user, 0) == CURLUE_OK &&
           curl_url_set(to, CURLUPART_PASSWORD, password, 0) == CURLUE_OK;
}

/* Makes `request` the one for the location. *url: returned; it is the new request->url. Credentials
 * that were removed stay so, because another origin must not choose where they are sent. */
static int request_redirect(struct env_fetch *request, const char *location, char **url,
                            struct err_text *why)
{
    [[gnu::cleanup(url_free)]] CURLU *from = curl_url(), *to = NULL;

    if (!from || curl_url_set(from, CURLUPART_URL, request->url, 0) != CURLUE_OK ||
        !(to = curl_url_dup(from)))
        return err_set(why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
    if (location[0] == '\0' || curl_url_set(to, CURLUPART_URL, location, 0) != CURLUE_OK)
        return err_set(why, ERR_UNREACHABLE, "status %d without a valid Location", request->status);
    if (has_scheme(from, "https") && !has_scheme(to, "https"))
        return err_set(why, ERR_UNREACHABLE, "a redirect from https to a URL without TLS");
    const bool is_same_origin = part_is_equal(from, to, CURLUPART_SCHEME) &&
                                part_is_equal(from, to, CURLUPART_HOST) &&
                                part_is_equal(from, to, CURLUPART_PORT);
    if (!is_same_origin) {
        request->user = request->password = NULL;
        request->tls.cert_file = request->tls.key_file = request->tls.server_name = NULL;
        request->tls.cert_pem = request->tls.key_pem = slice_of(NULL, 0);
    }
    curl_free(*url);
    const bool is_complete = user_set(to, is_same_origin ? from : NULL);
    *url = is_complete ? part_of(to, CURLUPART_URL) : NULL;
    request->url = *url;
    return *url ? 0 : err_set(why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
}

static void location_take(void *ctx, struct slice name, struct slice value)
{
    char *location = ctx;

    if (slice_equal_str(name, "location") && !text_copy(location, LOCATION_BYTES_MAX, value))
        location[0] = '\0';
}

static int fetch_following(struct fetch *client, struct env_fetch *f, const atomic_bool *cancel,
                           struct err_text *why)
{
    [[gnu::cleanup(text_free)]] char *url = NULL;
    char location[LOCATION_BYTES_MAX];
    struct env_fetch request = *f;

    ASSERT(!f->on_header && !f->on_body && !f->answer);
    request.on_header = location_take;
    request.ctx = location;
    for (int count = 0; count <= REDIRECTS_MAX; count++) {
        location[0] = '\0';
        int rc = fetch_http_once(client, &request, NULL, cancel, why);
        f->status = request.status;
        if (rc || (f->status != 307 && f->status != 308))
            return rc;
        rc = request_redirect(&request, location, &url, why);
        if (rc)
            return rc;
    }
    return err_set(why, ERR_UNREACHABLE, "more than %d redirects", REDIRECTS_MAX);
}

int fetch_http(struct fetch *client, struct env_fetch *f, struct fetch_stream *stream,
               const atomic_bool *cancel, struct err_text *why)
{
    if (!f->follows_redirects)
        return fetch_http_once(client, f, stream, cancel, why);
    ASSERT(!stream);
    return fetch_following(client, f, cancel, why);
}
