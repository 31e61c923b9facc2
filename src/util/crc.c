/* crc.c — CRC32C: the instruction of SSE4.2 or ARMv8 where the CPU has it, else a nibble table.
 * Both give the same result. */
#include <rq/util/crc.h>
#include <string.h>

static uint32_t crc_byte(uint32_t crc, uint8_t byte)
{
    crc ^= byte;
    for (int bit = 0; bit < 8; bit++)
        crc = (crc >> 1) ^ (0x82F63B78U & (0U - (crc & 1U)));
    return crc;
}

#if defined(__x86_64__)
#include <immintrin.h>

__attribute__((target("sse4.2,crc32"))) static uint32_t crc_hw(uint32_t crc, const uint8_t *p,
                                                               size_t len)
{
    uint64_t c = crc;
    for (; len >= 8; p += 8, len -= 8) {
        uint64_t word;
        memcpy(&word, p, sizeof(word)); /* x86 is little-endian */
        c = __builtin_ia32_crc32di(c, word);
    }
    if (len >= 4) {
        uint32_t word;
        memcpy(&word, p, sizeof(word));
        c = __builtin_ia32_crc32si((uint32_t)c, word);
        p += 4;
        len -= 4;
    }
    for (; len; p++, len--)
        c = __builtin_ia32_crc32qi((uint32_t)c, *p);
    return (uint32_t)c;
}

/* The instruction has a latency of three cycles, so three blocks are computed at once. A carry-less
 * multiplication by x^(8n − 33) moves a checksum over n further bytes (Gopal et al., "Fast CRC
 * Computation for iSCSI Polynomial Using CRC32 Instruction", 2011). */
struct blocks {
    size_t bytes;                /* of each of the three blocks */
    uint32_t over_one, over_two; /* the factors */
};
static const struct blocks long_blocks = {1360, 0x3f70cc6f, 0x5aa1f3cf}; /* for a page */
static const struct blocks short_blocks = {80, 0x39d3b296, 0x878a92a7};

__attribute__((target("sse4.2,crc32,pclmul"))) static uint32_t
crc_blocks(uint32_t crc, const struct blocks *b, const uint8_t *p, const uint8_t *next)
{
    const __m128i factors = _mm_set_epi64x(b->over_one, b->over_two);
    uint64_t c[3] = {crc, 0, 0}, word;

    for (size_t at = 0; at < b->bytes; at += sizeof(word)) {
        __builtin_prefetch(next + 3 * at); /* the CPU does not predict three short streams */
        memcpy(&word, p + at, sizeof(word));
        c[0] = __builtin_ia32_crc32di(c[0], word);
        memcpy(&word, p + at + b->bytes, sizeof(word));
        c[1] = __builtin_ia32_crc32di(c[1], word);
        memcpy(&word, p + at + 2 * b->bytes, sizeof(word));
        c[2] = __builtin_ia32_crc32di(c[2], word);
    }
    const __m128i both = _mm_set_epi64x((long long)c[1], (long long)c[0]);
    const __m128i moved = _mm_xor_si128(_mm_clmulepi64_si128(both, factors, 0x00),
                                        _mm_clmulepi64_si128(both, factors, 0x11));
    return (uint32_t)(__builtin_ia32_crc32di(0, (uint64_t)_mm_cvtsi128_si64(moved)) ^ c[2]);
}

/* The multiplier is as fast as the CRC instruction, and runs beside it. So it folds the first part of
 * 4096 bytes (Gopal et al., "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ
 * Instruction", 2009), while the instruction takes the three blocks that follow. */
enum { ROUNDS = 16, FOLD_STEP = 128, BLOCK_STEP = 40 };
enum { FOLD_BYTES = (ROUNDS + 1) * FOLD_STEP, WIDE_BYTES = FOLD_BYTES + 3 * ROUNDS * BLOCK_STEP };

#define WIDE __attribute__((target("avx2,crc32,pclmul,vpclmulqdq")))

/* Moves `sum` over n bytes, and adds `next`. low, high: x^(8n + 31) and x^(8n − 33). */
WIDE static inline __m256i fold(__m256i sum, uint32_t low, uint32_t high, __m256i next)
{
    const __m256i factors = _mm256_set_epi64x(high, low, high, low);

    return _mm256_clmulepi64_epi128(sum, factors, 0x00) ^
           _mm256_clmulepi64_epi128(sum, factors, 0x11) ^ next;
}

WIDE static inline uint64_t multiply(uint64_t crc, uint32_t factor)
{
    return (uint64_t)_mm_clmulepi64_si128(_mm_cvtsi64_si128((long long)crc),
                                          _mm_cvtsi64_si128(factor), 0)[0];
}

WIDE static uint32_t crc_wide(uint32_t crc, const uint8_t *p, const uint8_t *next)
{
    const __m256i_u *in = (const void *)p;
    __m256i sums[4] = {in[0], in[1], in[2], in[3]};
    uint64_t c[3] = {0}, folded = 0, word;

    for (size_t round = 0; round < ROUNDS; round++) {
        const uint8_t *words = p + FOLD_BYTES + round * BLOCK_STEP;
#pragma GCC unroll 4
        for (size_t i = 0; i < 4; i++) {
            __builtin_prefetch(next + (4 * round + i) * 64);
            sums[i] = fold(sums[i], 0x6992cea2, 0xd3b6092, in[4 * (round + 1) + i]); /* 128 bytes */
        }
#pragma GCC unroll 15
        for (size_t i = 0; i < 3 * (BLOCK_STEP / sizeof(word)); i++) {
            memcpy(&word, words + i % 3 * ROUNDS * BLOCK_STEP + i / 3 * sizeof(word), sizeof(word));
            c[i % 3] = __builtin_ia32_crc32di(c[i % 3], word);
        }
    }
#pragma GCC unroll 3
    for (size_t i = 1; i < 4; i++)
        sums[0] = fold(sums[0], 0x3da6d0cb, 0xba4fc28e, sums[i]); /* 32 bytes */
#pragma GCC unroll 4
    for (size_t i = 0; i < 4; i++)
        folded = __builtin_ia32_crc32di(folded, (uint64_t)sums[0][i]);
    /* Over all bytes, and over three, two and one blocks. */
    word = multiply(crc, 0x82f89c77) ^ multiply(folded, 0xf48642e9) ^ multiply(c[0], 0xdd66cbbb) ^
           multiply(c[1], 0x6b749fb2);
    return (uint32_t)(__builtin_ia32_crc32di(0, word) ^ c[2]);
}
#elif defined(__ARM_FEATURE_CRC32)
#include <arm_acle.h>

static uint32_t crc_hw(uint32_t crc, const uint8_t *p, size_t len)
{
    for (uint64_t word; len >= sizeof(word); p += sizeof(word), len -= sizeof(word)) {
        memcpy(&word, p, sizeof(word));
        crc = __crc32cd(crc, word);
    }
    for (; len > 0; p++, len--)
        crc = __crc32cb(crc, *p);
    return crc;
}
#endif

/* Four bits at a time: a small constant table. */
static uint32_t crc_soft(uint32_t crc, const uint8_t *p, size_t len)
{
    static const uint32_t nibble[16] = {
        0x00000000U, 0x105EC76FU, 0x20BD8EDEU, 0x30E349B1U, 0x417B1DBCU, 0x5125DAD3U,
        0x61C69362U, 0x7198540DU, 0x82F63B78U, 0x92A8FC17U, 0xA24BB5A6U, 0xB21572C9U,
        0xC38D26C4U, 0xD3D3E1ABU, 0xE330A81AU, 0xF36E6F75U,
    };
    for (; len; p++, len--) {
        crc ^= *p;
        crc = (crc >> 4) ^ nibble[crc & 15U];
        crc = (crc >> 4) ^ nibble[crc & 15U];
    }
    return crc;
}

uint32_t crc32c(uint32_t seed, const void *data, size_t len)
{
    const uint8_t *p = data;
    uint32_t crc = ~seed;

    if (len == 1)
        return ~crc_byte(crc, *p);
#if defined(__x86_64__)
    for (; len >= WIDE_BYTES && __builtin_cpu_supports("vpclmulqdq") &&
           __builtin_cpu_supports("avx2");
         p += WIDE_BYTES, len -= WIDE_BYTES)
        crc = crc_wide(crc, p, len >= 2 * (size_t)WIDE_BYTES ? p + WIDE_BYTES : p);
    while (len >= 3 * short_blocks.bytes && __builtin_cpu_supports("pclmul") &&
           __builtin_cpu_supports("sse4.2")) {
        const struct blocks *b = len >= 3 * long_blocks.bytes ? &long_blocks : &short_blocks;
        const size_t step = 3 * b->bytes;
        crc = crc_blocks(crc, b, p, len >= 2 * step ? p + step : p);
        p += step;
        len -= step;
    }
    if (__builtin_cpu_supports("sse4.2"))
        return ~crc_hw(crc, p, len);
#elif defined(__ARM_FEATURE_CRC32)
    return ~crc_hw(crc, p, len);
#endif
    return ~crc_soft(crc, p, len);
}
