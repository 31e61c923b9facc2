/* endian.h — loads and stores at any alignment. The formats of this program, on disk and in
 * messages, are little-endian; those of SQLite and gRPC are big-endian. */
#ifndef RQ_UTIL_ENDIAN_H
#define RQ_UTIL_ENDIAN_H

#include <stdint.h>

static inline void put_u16(uint8_t *p, uint16_t v)
{
    p[0] = (uint8_t)v;
    p[1] = (uint8_t)(v >> 8);
}
static inline void put_u32(uint8_t *p, uint32_t v)
{
    put_u16(p, (uint16_t)v);
    put_u16(p + 2, (uint16_t)(v >> 16));
}
static inline void put_u64(uint8_t *p, uint64_t v)
{
    put_u32(p, (uint32_t)v);
    put_u32(p + 4, (uint32_t)(v >> 32));
}
static inline uint16_t get_u16(const uint8_t *p)
{
    return (uint16_t)(p[0] | (p[1] << 8));
}
static inline uint32_t get_u32(const uint8_t *p)
{
    return (uint32_t)get_u16(p) | ((uint32_t)get_u16(p + 2) << 16);
}
static inline uint64_t get_u64(const uint8_t *p)
{
    return (uint64_t)get_u32(p) | ((uint64_t)get_u32(p + 4) << 32);
}

static inline void put_be32(uint8_t *p, uint32_t v)
{
    put_u32(p, __builtin_bswap32(v));
}
static inline uint16_t get_be16(const uint8_t *p)
{
    return __builtin_bswap16(get_u16(p));
}
static inline uint32_t get_be32(const uint8_t *p)
{
    return __builtin_bswap32(get_u32(p));
}

#endif
