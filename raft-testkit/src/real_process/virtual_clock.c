/* Replaces the clocks by virtual ones, which are equal in equal runs. It is loaded with LD_PRELOAD. The process sets
 * them by writing to the file that VIRTUAL_CLOCK names. While that has only zeros, the clocks are real. */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000ull

/* In nanoseconds: the wall clock at the start, the time since then, and what each read adds for its thread. */
static const volatile struct { uint64_t wall, passed, tick; } *setting;
static uint64_t monotonic;
static __thread uint64_t ticked;

__attribute__((constructor)) static void map_setting(void) {
    struct timespec now;
    syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    monotonic = (now.tv_sec + 1) * SECOND;
    const char *path = getenv("VIRTUAL_CLOCK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    void *mapped = mmap(NULL, sizeof *setting, PROT_READ, MAP_SHARED, file, 0);
    setting = mapped == MAP_FAILED ? NULL : mapped;
}

int clock_gettime(clockid_t clock, struct timespec *result) {
    if (!setting || !setting->tick)
        return (int)syscall(SYS_clock_gettime, clock, result);
    int is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE || clock == CLOCK_TAI;
    ticked += setting->tick;
    uint64_t now = (is_wall ? setting->wall : monotonic) + setting->passed + ticked;
    *result = (struct timespec){.tv_sec = now / SECOND, .tv_nsec = now % SECOND};
    return 0;
}

int gettimeofday(struct timeval *result, void *zone) {
    (void)zone;
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    *result = (struct timeval){.tv_sec = now.tv_sec, .tv_usec = now.tv_nsec / 1000};
    return 0;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result)
        *result = now.tv_sec;
    return now.tv_sec;
}
