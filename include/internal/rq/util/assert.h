/* assert.h — assertions for invariants of the program. They stay on in release builds. Data from
 * disk, peers and clients is validated, never asserted. */
#ifndef RQ_UTIL_ASSERT_H
#define RQ_UTIL_ASSERT_H

/* Prints expression, file, line and function to stderr and aborts the process. */
[[noreturn]] void assert_fail(const char *expr, const char *file, int line, const char *func);

#define ASSERT(expr) ((expr) ? (void)0 : assert_fail(#expr, __FILE__, __LINE__, __func__))

#define UNREACHABLE() assert_fail("unreachable", __FILE__, __LINE__, __func__)

#endif
