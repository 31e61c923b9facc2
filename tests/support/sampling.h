/* sampling.h — how much of a long search is tried.
 *
 * Sanitizers make such a test several times longer. With them it tries one case in SAMPLE_STEP, in
 * other builds every case. A test that includes this header or crash_search.h belongs to
 * LONG in CMakeLists.txt, so that .ci/run runs it without sanitizers. */
#ifndef SAMPLING_H
#define SAMPLING_H

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
enum { SAMPLE_STEP = 8 };
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
enum { SAMPLE_STEP = 8 };
#else
enum { SAMPLE_STEP = 1 };
#endif
#else
enum { SAMPLE_STEP = 1 };
#endif

#endif
