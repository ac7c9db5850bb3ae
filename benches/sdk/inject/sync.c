// A library for LD_PRELOAD that counts and times fsync and fdatasync, and can replace them with a sleep.
// The servers of one system share the file $BENCH_DISK with ../disk.mjs.
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "clock.h"

static struct {
  _Atomic int64_t sleep_ns;  // 0 selects the real disk.
  _Atomic int64_t syncs, total_ns;
} *disk;

__attribute__((constructor)) static void map_disk(void) {
  const char *path = getenv("BENCH_DISK");
  int file = path ? open(path, O_RDWR) : -1;
  disk = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (disk == MAP_FAILED) err(1, "cannot map $BENCH_DISK");
  close(file);
}

static int timed_sync(long number, int file) {
  int64_t start_ns = now_ns(), sleep_ns = disk->sleep_ns;
  int result = 0;
  if (sleep_ns == 0) {
    result = syscall(number, file);
  } else {
    struct timespec end = to_timespec(start_ns + sleep_ns);
    prctl(PR_SET_TIMERSLACK, 1);
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) continue;
    prctl(PR_SET_TIMERSLACK, 0);  // The thread's default.
  }
  disk->syncs++;
  disk->total_ns += now_ns() - start_ns;
  return result;
}

int fsync(int file) { return timed_sync(SYS_fsync, file); }

int fdatasync(int file) { return timed_sync(SYS_fdatasync, file); }
