// With LD_PRELOAD, calls on the files below $FAULTS_DIR fail as the file $FAULTS_FILE says.
// machine_faults.rs writes that file, and explains the faults.
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { NONE, QUOTA, READ_ONLY, FEW_DESCRIPTORS, NO_THREADS, HUNG_READS };

static volatile struct { long fault, number; } *now;
static const char *dir;

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
#define FAIL(error, result) return errno = error, result

__attribute__((constructor)) static void start(void) {
    dir = getenv("FAULTS_DIR");
    int fd = open(getenv("FAULTS_FILE"), O_RDWR);
    now = mmap(NULL, sizeof *now, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
}

static int hits_path(long fault, const char *path) {
    return now->fault == fault && strncmp(path, dir, strlen(dir)) == 0;
}

static int hits_fd(long fault, int fd) {
    if (now->fault != fault) return 0;
    char link[32], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && hits_path(fault, path);
}

static int lacks_descriptor(const char *path) {
    return hits_path(FEW_DESCRIPTORS, path) && __sync_fetch_and_sub(&now->number, 1) <= 0;
}

// Returns the error of a write that ends at the offset `end`, or 0.
static int write_error(int fd, off_t end) {
    if (hits_fd(READ_ONLY, fd)) return EROFS;
    struct stat file;
    struct statvfs disk;
    if (!hits_fd(QUOTA, fd) || fstat(fd, &file) || fstatvfs(fd, &disk)) return 0;
    long growth = end - file.st_blocks * 512;
    long used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize;
    return growth > 0 && used + growth > now->number ? EDQUOT : 0;
}

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    if (lacks_descriptor(path)) FAIL(EMFILE, -1);
    if ((flags & O_ACCMODE) != O_RDONLY && hits_path(READ_ONLY, path)) FAIL(EROFS, -1);
    return REAL(open64)(path, flags, mode);
}

DIR *opendir(const char *path) {
    if (lacks_descriptor(path)) FAIL(EMFILE, NULL);
    return REAL(opendir)(path);
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t offset) {
    int error = write_error(fd, offset + count);
    if (error) FAIL(error, -1);
    return REAL(pwrite64)(fd, bytes, count, offset);
}

ssize_t write(int fd, const void *bytes, size_t count) {
    int error = now->fault == NONE ? 0 : write_error(fd, lseek(fd, 0, SEEK_CUR) + count);
    if (error) FAIL(error, -1);
    return REAL(write)(fd, bytes, count);
}

ssize_t pread64(int fd, void *bytes, size_t count, off64_t offset) {
    while (hits_fd(HUNG_READS, fd)) usleep(50000);
    return REAL(pread64)(fd, bytes, count, offset);
}

int rename(const char *from, const char *to) {
    if (hits_path(READ_ONLY, to)) FAIL(EROFS, -1);
    return REAL(rename)(from, to);
}

int unlink(const char *path) {
    if (hits_path(READ_ONLY, path)) FAIL(EROFS, -1);
    return REAL(unlink)(path);
}

int unlinkat(int fd, const char *name, int flags) {
    if (hits_path(READ_ONLY, name) || hits_fd(READ_ONLY, fd)) FAIL(EROFS, -1);
    return REAL(unlinkat)(fd, name, flags);
}

int mkdir(const char *path, mode_t mode) {
    if (hits_path(READ_ONLY, path)) FAIL(access(path, F_OK) ? EROFS : EEXIST, -1);
    return REAL(mkdir)(path, mode);
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *argument) {
    if (now->fault == NO_THREADS) return EAGAIN;
    return REAL(pthread_create)(thread, attributes, run, argument);
}
