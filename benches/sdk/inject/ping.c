// Prints the nanoseconds of TCP round trips between two processes on 127.0.0.1, one on each line.
#include <arpa/inet.h>
#include <err.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "clock.h"

enum { TRIPS_MAX = 200, DURATION_MAX_NS = 80000000 };

int main(void) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  struct sockaddr *name = (struct sockaddr *)&address;
  socklen_t size = sizeof address;
  int listener = socket(AF_INET, SOCK_STREAM, 0);
  if (bind(listener, name, size) || listen(listener, 1) || getsockname(listener, name, &size)) {
    err(1, "listen");
  }
  char byte = 0;
  pid_t echo = fork();
  if (echo < 0) err(1, "fork");
  if (echo == 0) {
    int peer = accept(listener, NULL, NULL);
    while (read(peer, &byte, 1) == 1 && write(peer, &byte, 1) == 1) continue;
    return 0;
  }
  int peer = socket(AF_INET, SOCK_STREAM, 0);
  if (connect(peer, name, size)) err(1, "connect");
  int64_t end_ns = now_ns() + DURATION_MAX_NS;
  for (int trip = 0; trip < TRIPS_MAX && now_ns() < end_ns; trip++) {
    int64_t start_ns = now_ns();
    if (write(peer, &byte, 1) != 1 || read(peer, &byte, 1) != 1) err(1, "round trip");
    printf("%" PRId64 "\n", now_ns() - start_ns);
  }
  close(peer);
  wait(NULL);
}
