/* compat.c — linked into the packaged programs and, with RQ_LIBRARY, into librqlite-node, so that
 * they run on other systems than Debian 12, for which their static libraries were built. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* ---- functions that glibc 2.17 lacks --------------------------------------------------------- */

/* On 64-bit systems it is the same function as fcntl. */
int fcntl64(int fd, int command, ...)
{
    va_list args;

    va_start(args, command);
    void *argument = va_arg(args, void *);
    va_end(args);
    return fcntl(fd, command, argument);
}

/* On 64-bit systems the kernel ignores the second half of the offset. */
ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t offset, int flags)
{
    return syscall(SYS_preadv2, fd, parts, count, offset, 0L, flags);
}

void __explicit_bzero_chk(void *p, size_t len, size_t capacity)
{
    if (len > capacity)
        abort();
    memset(p, 0, len);
    __asm__ volatile("" : : "r"(p) : "memory");
}

/* ---- CA certificates ------------------------------------------------------------------------- */

/* OpenSSL looks for CA certificates where Debian has them. Other distributions use other paths. */
static const char *certificates_find(void)
{
    static const char *const paths[] = {
        "/etc/ssl/certs/ca-certificates.crt", /* Debian, Ubuntu, Arch */
        "/etc/pki/tls/certs/ca-bundle.crt",   /* Red Hat, Fedora, Amazon Linux */
        "/etc/ssl/ca-bundle.pem",             /* SUSE */
        "/etc/ssl/cert.pem",
    };

    if (getenv("SSL_CERT_DIR"))
        return NULL;
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
        if (access(paths[i], R_OK) == 0)
            return paths[i];
    return NULL;
}

#ifdef RQ_LIBRARY
const char *__real_X509_get_default_cert_file(void);

/* A library must not change the environment, so the linker redirects OpenSSL's call to this. */
const char *__wrap_X509_get_default_cert_file(void)
{
    const char *path = certificates_find();
    return path ? path : __real_X509_get_default_cert_file();
}
#else
__attribute__((constructor)) static void certificates_set(void)
{
    const char *path = certificates_find();

    if (path)
        (void)setenv("SSL_CERT_FILE", path, 0); /* does not replace a value */
}
#endif
