/* flags_exposure.c — finds out which ports other machines can reach, and what protects them. */
#include "flags_int.h"

#include <rq/http.h>
#include <rq/http/host.h>
#include <rq/util/text.h>

#include <string.h>

const char *flags_host_of(const char *addr, char *out, size_t cap)
{
    struct slice host, port;

    if (http_host_port_split(slice_str(addr), &host, &port) != 0)
        host = slice_str("");
    (void)text_copy(out, cap, host);
    return out;
}

bool flags_is_loopback(const char *addr)
{
    return http_host_is_loopback(addr);
}

bool flags_http_is_public(const struct flags *f)
{
    return flags_has_http(f) && !flags_is_loopback(f->http_addr);
}

bool flags_has_credentials(const struct flags *f)
{
    return f->auth[0] != '\0' || f->auth_jwt_key_file[0] != '\0' || f->http_verify_client;
}

bool flags_http_is_open(const struct flags *f)
{
    return flags_http_is_public(f) && !flags_has_credentials(f);
}

/* Anyone can get a certificate from one of the authorities that the system trusts. */
bool flags_checks_node_certificates(const struct flags *f)
{
    return f->node_verify_client &&
           (f->node_ca_cert[0] != '\0' || f->node_verify_common_name[0] != '\0');
}

bool flags_checks_nodes(const struct flags *f)
{
    return (f->node_secret_file[0] != '\0' && !f->raft_insecure) ||
           flags_checks_node_certificates(f);
}
