/* cpu_model.c — what __builtin_cpu_supports reads; zig lacks this part of libgcc. It is linked into
 * the packaged programs and into librqlite, which must not get the rest of compat.c. */
#if defined(__x86_64__)
#include <cpuid.h>

__attribute__((visibility("hidden"))) struct {
    unsigned vendor, type, subtype, features;
} __cpu_model;
__attribute__((visibility("hidden"))) unsigned __cpu_features2[3];

/* Only the features that src/util/crc.c asks for. The bits are those of libgcc. */
__attribute__((constructor)) static void features_find(void)
{
    unsigned a, b, c, d;

    if (!__get_cpuid(1, &a, &b, &c, &d))
        return;
    __cpu_model.features = (c & bit_SSE4_2 ? 1U << 8 : 0) | (c & bit_PCLMUL ? 1U << 19 : 0);
    if (!(c & bit_OSXSAVE))
        return;
    /* The kernel must save the registers of SSE and AVX. */
    __asm__ volatile("xgetbv" : "=a"(a), "=d"(d) : "c"(0));
    if ((a & 6) != 6 || !__get_cpuid_count(7, 0, &a, &b, &c, &d))
        return;
    __cpu_model.features |= b & bit_AVX2 ? 1U << 10 : 0;
    __cpu_features2[0] = c & bit_VPCLMULQDQ ? 1U << 1 : 0;
}
#endif
