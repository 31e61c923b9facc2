/* host.h — the header Host, for servers that only their own machine can reach.
 *
 * A web site can point its name at 127.0.0.1 (DNS rebinding). The browser then treats such a server
 * as part of that site, and only Host shows the difference. Pure: any thread. */
#ifndef RQ_HTTP_HOST_H
#define RQ_HTTP_HOST_H

#include <rq/util/slice.h>

/* Returns the name or the address in "host" or "host:port", as a part of that text. An IPv6 address
 * keeps its brackets, and a name loses its final dot. */
struct slice http_host_name(struct slice authority);
/* Returns true if name is the domain or a name below it. Ignores ASCII case. */
bool http_host_is_in(struct slice name, struct slice domain);
/* Returns true if no other party can define what the name stands for: it is empty, an IP address, or
 * in the domain `localhost` (RFC 6761 §6.3). name: from http_host_name. */
bool http_host_is_fixed(struct slice name);
/* Returns true if the host of "host:port" is `localhost` or a loopback address. */
bool http_host_is_loopback(const char *address);

#endif
