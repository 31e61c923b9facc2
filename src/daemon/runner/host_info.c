/* host_info.c — reads network interfaces and memory (getifaddrs(3), getrlimit(2)). */
#include "host_info.h"

#include <rq/platform.h>
#include <rq/platform/limits.h>
#include <rq/util/clamp.h>

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

/* Formats the flags like Go's net.Flags. */
static void flags_text(unsigned flags, char *dst, size_t cap)
{
    static const struct {
        unsigned bit;
        const char *name;
    } names[] = {{IFF_UP, "up"},
                 {IFF_BROADCAST, "broadcast"},
                 {IFF_LOOPBACK, "loopback"},
                 {IFF_POINTOPOINT, "pointtopoint"},
                 {IFF_MULTICAST, "multicast"},
                 {IFF_RUNNING, "running"}};
    size_t len = 0;
    dst[0] = '\0';
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if ((flags & names[i].bit) && len < cap)
            len +=
                (size_t)snprintf(dst + len, cap - len, "%s%s", len > 0 ? "|" : "", names[i].name);
    if (len == 0)
        (void)snprintf(dst, cap, "0");
}

static unsigned mask_bits(const uint8_t *mask, size_t len)
{
    unsigned bits = 0;
    for (size_t i = 0; i < len; i++)
        bits += (unsigned)__builtin_popcount(mask[i]);
    return bits;
}

static void add_addr(struct api_interface *f, int family, const void *addr, const void *mask,
                     size_t len)
{
    char text[INET6_ADDRSTRLEN];
    if (f->addr_count == API_INTERFACE_ADDRS || !inet_ntop(family, addr, text, sizeof(text)))
        return;
    (void)snprintf(f->addrs[f->addr_count++], sizeof(f->addrs[0]), "%s/%u", text,
                   mask_bits(mask, len));
}

static void interface_add_address(struct api_interface *f, const struct ifaddrs *a)
{
    if (!a->ifa_addr)
        return;
    int family = a->ifa_addr->sa_family;
    const uint8_t *h = platform_hardware_address(a->ifa_addr);
    if (h) {
        if (!(a->ifa_flags & IFF_LOOPBACK))
            (void)snprintf(f->hardware_address, sizeof(f->hardware_address),
                           "%02x:%02x:%02x:%02x:%02x:%02x", h[0], h[1], h[2], h[3], h[4], h[5]);
    } else if (family == AF_INET && a->ifa_netmask) {
        struct sockaddr_in addr, mask;
        memcpy(&addr, a->ifa_addr, sizeof(addr));
        memcpy(&mask, a->ifa_netmask, sizeof(mask));
        add_addr(f, family, &addr.sin_addr, &mask.sin_addr, sizeof(mask.sin_addr));
    } else if (family == AF_INET6 && a->ifa_netmask) {
        struct sockaddr_in6 addr, mask;
        memcpy(&addr, a->ifa_addr, sizeof(addr));
        memcpy(&mask, a->ifa_netmask, sizeof(mask));
        add_addr(f, family, &addr.sin6_addr, &mask.sin6_addr, sizeof(mask.sin6_addr));
    }
}

/* Returns the element of the list with the name of a, which is added if necessary; NULL: the list
 * is full. */
static struct api_interface *interface_of(struct api_interface *list, uint32_t *count, uint32_t max,
                                          const struct ifaddrs *a)
{
    for (uint32_t i = 0; i < *count; i++)
        if (strncmp(list[i].name, a->ifa_name, sizeof(list[i].name) - 1) == 0)
            return &list[i];
    if (*count == max)
        return NULL;
    struct api_interface *f = &list[(*count)++];
    memset(f, 0, sizeof(*f));
    (void)snprintf(f->name, sizeof(f->name), "%s", a->ifa_name);
    flags_text(a->ifa_flags, f->flags, sizeof(f->flags));
    return f;
}

static int by_name(const void *a, const void *b)
{
    const struct api_interface *x = a, *y = b;
    return strcmp(x->name, y->name);
}

uint32_t host_info_interfaces(struct api_interface *out, uint32_t max)
{
    struct ifaddrs *list = NULL;
    uint32_t count = 0;
    if (getifaddrs(&list) != 0)
        return 0;
    for (const struct ifaddrs *a = list; a; a = a->ifa_next) {
        struct api_interface *f = interface_of(out, &count, max, a);
        if (f)
            interface_add_address(f, a);
    }
    freeifaddrs(list);
    qsort(out, count, sizeof(*out), by_name);
    return count;
}

uint64_t host_info_memory_max(void)
{
    /* An operator can set memory.high to almost nothing for a while, to reclaim memory. */
    constexpr uint64_t least_bytes = 16 * 1024 * 1024;
    const long pages = sysconf(_SC_PHYS_PAGES), page = sysconf(_SC_PAGESIZE);
    const uint64_t machine = pages > 0 && page > 0 ? (uint64_t)pages * (uint64_t)page : 0;
    uint64_t lowest = min_u64(machine, platform_memory_limit(""));
    struct rlimit data;

    if (getrlimit(RLIMIT_DATA, &data) == 0)
        lowest = min_u64(lowest, (uint64_t)data.rlim_cur);
    return lowest ? max_u64(lowest, least_bytes) : 0;
}

static uint64_t ns_of(struct timeval t)
{
    return (uint64_t)t.tv_sec * ENV_S_NS + (uint64_t)t.tv_usec * 1000;
}

uint64_t host_info_cpu_ns(void)
{
    struct rusage used;

    return getrusage(RUSAGE_SELF, &used) == 0 ? ns_of(used.ru_utime) + ns_of(used.ru_stime) : 0;
}

void host_info_usage(struct api_process_usage *out)
{
    struct rlimit files;

    *out = (struct api_process_usage){.descriptors = platform_descriptor_count()};
    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        out->descriptors_max = (uint64_t)files.rlim_cur;
}
