// A library for LD_PRELOAD that counts and delays the calls for which a process waits on its disk: fsync, fdatasync,
// and positional writes to a file with O_DIRECT, O_SYNC or O_DSYNC. It leaves write() alone, so sockets cost no more.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_SECOND 1000000000

// The file that SLOW_DISK_STATE names. It is shared with disk.ts, and among all processes on the disk.
static struct {
  _Atomic int64_t duration_ns, overlaps, operations, busy_until_ns;
} *disk;

__attribute__((constructor)) static void map_state(void) {
  const char *path = getenv("SLOW_DISK_STATE");
  int fd = path == NULL ? -1 : open(path, O_RDWR);
  disk = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (disk == MAP_FAILED) {
    perror("cannot map the file in SLOW_DISK_STATE");
    _exit(1);
  }
  close(fd);
}

// Queues an operation. Returns the time at which it completes, or 0 if the disk has no delay.
static int64_t submit(void) {
  disk->operations++;
  int64_t duration = disk->duration_ns;
  if (duration == 0) return 0;
  struct timespec clock;
  clock_gettime(CLOCK_MONOTONIC, &clock);
  int64_t now = clock.tv_sec * NS_PER_SECOND + clock.tv_nsec;
  if (disk->overlaps) return now + duration;
  for (int64_t busy_until = disk->busy_until_ns;;) {
    int64_t end = (busy_until > now ? busy_until : now) + duration;
    if (atomic_compare_exchange_weak(&disk->busy_until_ns, &busy_until, end)) return end;
  }
}

// Leaves errno as the real call set it.
static void sleep_until(int64_t ns) {
  struct timespec end = {ns / NS_PER_SECOND, ns % NS_PER_SECOND};
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) continue;
}

// O_SYNC includes the bit of O_DSYNC.
static int writes_through(int fd) {
  int flags = fcntl(fd, F_GETFL);
  return flags != -1 && (flags & (O_DIRECT | O_DSYNC)) != 0;
}

// The real call runs during the delay, so that the machine's own disk does not add to it.
#define FORWARD(name, reaches_device, ...)               \
  static __typeof__(name) *_Atomic next;                 \
  if (next == NULL) next = dlsym(RTLD_NEXT, #name);      \
  int64_t end = (reaches_device) ? submit() : 0;         \
  ssize_t result = next(__VA_ARGS__);                    \
  if (end != 0) sleep_until(end);                        \
  return result

int fsync(int fd) { FORWARD(fsync, 1, fd); }

int fdatasync(int fd) { FORWARD(fdatasync, 1, fd); }

ssize_t pwrite(int fd, const void *buffer, size_t length, off_t offset) {
  FORWARD(pwrite, writes_through(fd), fd, buffer, length, offset);
}

ssize_t pwrite64(int fd, const void *buffer, size_t length, off64_t offset) {
  FORWARD(pwrite64, writes_through(fd), fd, buffer, length, offset);
}

ssize_t pwritev(int fd, const struct iovec *buffers, int count, off_t offset) {
  FORWARD(pwritev, writes_through(fd), fd, buffers, count, offset);
}

ssize_t pwritev64(int fd, const struct iovec *buffers, int count, off64_t offset) {
  FORWARD(pwritev64, writes_through(fd), fd, buffers, count, offset);
}
