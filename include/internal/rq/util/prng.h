/* prng.h — fast deterministic random numbers, not for secrets. The same seed gives the same numbers
 * on all machines. */
#ifndef RQ_UTIL_PRNG_H
#define RQ_UTIL_PRNG_H

#include <stddef.h>
#include <stdint.h>

struct prng {
    uint64_t s[4];  /* xoshiro256** state */
    uint64_t draws; /* number of calls of prng_u64, for reports of diverging runs */
};

/* Combines two numbers into one, e.g. to derive a seed (splitmix64 finaliser). */
uint64_t prng_mix(uint64_t a, uint64_t b);
/* 64-bit hash of bytes. The function never changes, because stored ids depend on it. Not resistant
 * to attacks. */
uint64_t prng_hash(uint64_t seed, const void *data, size_t len);
void prng_init(struct prng *p, uint64_t seed);
uint64_t prng_u64(struct prng *p);
/* Uniform in [0, bound); bound >= 1. */
uint64_t prng_below(struct prng *p, uint64_t bound);
/* Uniform in [lo, hi]; lo <= hi. */
uint64_t prng_range(struct prng *p, uint64_t lo, uint64_t hi);
/* True with probability ppm / 1 000 000. */
int prng_chance_ppm(struct prng *p, uint32_t ppm);
void prng_fill(struct prng *p, void *dst, size_t len);

#endif
