/* console.h — files of the web console and the OpenAPI description, compiled into the program.
 *
 * The console is in src/api/console/web/; tools/console converts the files to C arrays during the build. Pure:
 * no state, any thread. The api module sends them (src/api/admin/api_console.c).
 *
 * The name of each file except the page starts with "static/" and a hash of all contents, e.g.
 * "static/4c1f09aa/app.mjs". So browsers may cache them without limit, and never mix files of two
 * versions. */
#ifndef RQ_CONSOLE_H
#define RQ_CONSOLE_H

#include <rq/util/slice.h>

struct console_file {
    const char *name;   /* below /console/; "" is the page */
    const char *type;   /* value of Content-Type */
    const char *etag;   /* value of ETag, with its quotes; changes with the content */
    struct slice gzip;  /* the compressed content; static */
    struct slice plain; /* the content; static */
};

/* docs/reference/openapi.yaml. It is not served below /console/, so console_find omits it. */
extern const struct console_file console_openapi;

/* Returns the file with that name, or NULL. name: borrowed; the part of the URL path after
 * /console/. */
const struct console_file *console_find(struct slice name);

#endif
