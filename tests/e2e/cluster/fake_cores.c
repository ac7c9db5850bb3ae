// With LD_PRELOAD, a process sees $FAKE_CORES cores, and no CPU quota.
#define _GNU_SOURCE
#include <fcntl.h>
#include <sched.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set) {
    memset(set, 0, size);
    int left = atoi(getenv("FAKE_CORES"));
    while (left-- > 0) CPU_SET_S(left, size, set);
    return 0;
}

// The quota of a container would lower the number of cores.
int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int has_mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
    mode_t mode = has_mode ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    return openat64(AT_FDCWD, strcmp(path, "/proc/self/cgroup") ? path : "/dev/null", flags, mode);
}
