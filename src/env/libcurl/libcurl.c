/* libcurl.c — passes calls to the library that dlopen has loaded. A function that is missing in the
 * tables below is an error at link time. */
#define curl_url_get curl_url_get_of_header /* only newer versions have a const parameter */
#include <curl/curl.h>
#include <dlfcn.h>
#include <pthread.h>
#include <rq/libcurl.h>
#include <rq/util/assert.h>
#include <string.h>

#undef curl_easy_setopt
#undef curl_easy_getinfo
#undef curl_url_get
CURLUcode curl_url_get(CURLU *u, CURLUPart part, char **out, unsigned flags);

/* clang-format off */
/* X(result, name, parameters, arguments) */
#define WITH_RESULT(X) \
    X(CURLcode, global_init, (long flags), (flags)) \
    X(CURL *, easy_init, (void), ()) \
    X(const char *, easy_strerror, (CURLcode code), (code)) \
    X(CURLM *, multi_init, (void), ()) \
    X(CURLMcode, multi_add_handle, (CURLM *m, CURL *c), (m, c)) \
    X(CURLMcode, multi_remove_handle, (CURLM *m, CURL *c), (m, c)) \
    X(CURLMcode, multi_perform, (CURLM *m, int *running), (m, running)) \
    X(CURLMcode, multi_poll, (CURLM *m, struct curl_waitfd fds[], unsigned count, int ms, int *got), \
      (m, fds, count, ms, got)) \
    X(CURLMsg *, multi_info_read, (CURLM *m, int *left), (m, left)) \
    X(CURLMcode, multi_cleanup, (CURLM *m), (m)) \
    X(struct curl_slist *, slist_append, (struct curl_slist *l, const char *text), (l, text)) \
    X(CURLU *, url, (void), ()) \
    X(CURLUcode, url_get, (CURLU *u, CURLUPart part, char **out, unsigned flags), \
      (u, part, out, flags)) \
    X(CURLUcode, url_set, (CURLU *u, CURLUPart part, const char *text, unsigned flags), \
      (u, part, text, flags))
#define WITHOUT_RESULT(X) \
    X(void, global_cleanup, (void), ()) \
    X(void, easy_cleanup, (CURL *c), (c)) \
    X(void, slist_free_all, (struct curl_slist *l), (l)) \
    X(void, url_cleanup, (CURLU *u), (u)) \
    X(void, free, (void *p), (p))
#define ALL(X) WITH_RESULT(X) WITHOUT_RESULT(X) \
    X(CURLcode, easy_setopt, (CURL *, CURLoption, ...), ()) \
    X(CURLcode, easy_getinfo, (CURL *, CURLINFO, ...), ())

#define POINTER(result, name, parameters, arguments) result (*name) parameters;
#define FIND(result, name, parameters, arguments) find(handle, "curl_" #name, &library.name);
#define RETURN(result, name, parameters, arguments) \
    result curl_##name parameters { return loaded()->name arguments; }
#define CALL(result, name, parameters, arguments) \
    result curl_##name parameters { loaded()->name arguments; }
/* clang-format on */

/* Allowed globals: a process loads a library once. Constant after `once`. */
static pthread_once_t once = PTHREAD_ONCE_INIT;
static struct library {
    ALL(POINTER)
    int rc;
    struct err_text why;
} library;

static void find(void *handle, const char *name, void *function_pointer)
{
    void *address = dlsym(handle, name);

    if (!address)
        library.rc = err_set(&library.why, ERR_NOT_FOUND, "it has no function %s", name);
    memcpy(function_pointer, &address, sizeof(address));
}

static void load(void)
{
    void *handle = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);

    if (!handle) {
        library.rc = err_set(&library.why, ERR_NOT_FOUND, "%s", dlerror());
        return;
    }
    ALL(FIND)
}

int libcurl_load(struct err_text *why)
{
    (void)pthread_once(&once, load);
    if (library.rc == 0)
        return 0;
    return err_set(
        why, library.rc,
        "discovery, automatic backups, change capture and OTLP need libcurl; install the "
        "package libcurl4: %s",
        library.why.text);
}

static const struct library *loaded(void)
{
    int rc = libcurl_load(NULL);

    ASSERT(rc == 0);
    return &library;
}

WITH_RESULT(RETURN)
WITHOUT_RESULT(CALL)

/* The number of an option determines the type of its value (CURLOPTTYPE_… in curl.h). */
CURLcode curl_easy_setopt(CURL *c, CURLoption option, ...)
{
    typedef void (*function)(void);
    int type = (int)option / CURLOPTTYPE_OBJECTPOINT * CURLOPTTYPE_OBJECTPOINT;
    va_list args;
    CURLcode code;

    va_start(args, option);
    if (type == CURLOPTTYPE_LONG)
        code = loaded()->easy_setopt(c, option, va_arg(args, long));
    else if (type == CURLOPTTYPE_OFF_T)
        code = loaded()->easy_setopt(c, option, va_arg(args, curl_off_t));
    else if (type == CURLOPTTYPE_FUNCTIONPOINT)
        code = loaded()->easy_setopt(c, option, va_arg(args, function));
    else
        code = loaded()->easy_setopt(c, option, va_arg(args, void *));
    va_end(args);
    return code;
}

CURLcode curl_easy_getinfo(CURL *c, CURLINFO info, ...)
{
    va_list args;

    va_start(args, info);
    CURLcode code = loaded()->easy_getinfo(c, info, va_arg(args, void *));
    va_end(args);
    return code;
}
