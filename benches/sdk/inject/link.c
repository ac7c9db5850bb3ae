// Usage: link DEVICE. Writes each packet of a TUN device back to it after a delay.
//
// Each input line sets the delay in nanoseconds. The program prints one line when it has attached to
// the device, and exits at the end of its input. It sleeps between packets, because a busy loop would
// take a CPU core from the systems under test.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "clock.h"

// ../network.mjs sets this MTU. While the queue is full, packets wait in the kernel.
enum { MTU = 9000, PACKETS_MAX = 1024 };

static struct packet {
  int64_t due_ns;
  ssize_t size;
  char bytes[MTU];
} queue[PACKETS_MAX];

static int attach(const char *name) {
  struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
  snprintf(request.ifr_name, IFNAMSIZ, "%s", name);
  int device = open("/dev/net/tun", O_RDWR);
  if (device < 0 || ioctl(device, TUNSETIFF, &request) < 0) err(1, "cannot create %s", name);
  return device;
}

int main(int argc, char **argv) {
  if (argc != 2) errx(2, "usage: link DEVICE");
  int device = attach(argv[1]);
  prctl(PR_SET_TIMERSLACK, 1);
  if (sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){.sched_priority = 1}) < 0) {
    warn("no real-time priority, so the delay grows while all CPU cores are busy");
  }
  setbuf(stdin, NULL);  // A buffer would hide lines from ppoll.
  dprintf(STDOUT_FILENO, "attached\n");

  int64_t delay_ns = 0;
  for (size_t head = 0, tail = 0;;) {
    if (head == tail) head = tail = 0;  // The first slots are in the CPU's cache.
    struct packet *oldest = head < tail ? &queue[head % PACKETS_MAX] : NULL;
    int64_t left_ns = oldest ? oldest->due_ns - now_ns() : 0;
    if (oldest && left_ns <= 0) {
      if (write(device, oldest->bytes, oldest->size) < 0) err(1, "write");
      head++;
      continue;
    }
    struct timespec left = to_timespec(left_ns);
    struct pollfd inputs[] = {
        {.fd = STDIN_FILENO, .events = POLLIN},
        {.fd = device, .events = tail - head < PACKETS_MAX ? POLLIN : 0},
    };
    if (ppoll(inputs, 2, oldest ? &left : NULL, NULL) < 0) err(1, "ppoll");
    if (inputs[0].revents) {
      char line[32];
      if (!fgets(line, sizeof line, stdin)) return 0;
      delay_ns = atoll(line);
    }
    if (inputs[1].revents) {
      struct packet *packet = &queue[tail++ % PACKETS_MAX];
      packet->due_ns = now_ns() + delay_ns;
      packet->size = read(device, packet->bytes, MTU);
      if (packet->size < 0) err(1, "read");
    }
  }
}
