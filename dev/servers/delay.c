// delay: joins two TUN devices, and holds every packet for a fixed time. dev/servers/with-network runs it.
//
//   delay DEVICE DEVICE MICROSECONDS
//
// The devices exist until the process ends. Like network cards, they accept large segments without
// checksums. This is C because creating them takes an ioctl, and the crate forbids unsafe code.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { QUEUE_PACKETS = 1 << 16, MAX_PACKET_BYTES = 1 << 17, READS_PER_TURN = 64, SECOND = 1000000000 };

struct packet {
  int64_t due;
  ssize_t length;
  char *bytes;
};

// The packets of one direction, in a ring.
struct queue {
  struct packet packets[QUEUE_PACKETS];
  uint64_t head, tail;
};

static int64_t now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (int64_t)time.tv_sec * SECOND + time.tv_nsec;
}

static int create_device(const char *name) {
  struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
  strncpy(request.ifr_name, name, IFNAMSIZ - 1);
  int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
  if (device < 0 || ioctl(device, TUNSETIFF, &request) || ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4))
    err(1, "could not create the TUN device %s", name);
  return device;
}

static bool has_room(const struct queue *queue) { return queue->tail - queue->head < QUEUE_PACKETS; }

static void receive(int device, struct queue *queue, int64_t delay) {
  static char buffer[MAX_PACKET_BYTES];
  for (int reads = 0; reads < READS_PER_TURN && has_room(queue); reads++) {
    ssize_t length = read(device, buffer, sizeof buffer);
    if (length <= 0) return;
    char *bytes = malloc(length);
    if (!bytes) err(1, "could not queue a packet");
    memcpy(bytes, buffer, length);
    queue->packets[queue->tail++ % QUEUE_PACKETS] = (struct packet){now() + delay, length, bytes};
  }
}

// Returns the time at which the next packet is due, or INT64_MAX if there is none.
static int64_t send_due(struct queue *queue, int device) {
  for (int64_t time = now(); queue->head < queue->tail; queue->head++) {
    struct packet *packet = &queue->packets[queue->head % QUEUE_PACKETS];
    if (packet->due > time) return packet->due;
    // A device that is not up yet loses the packet, as a network would.
    (void)!write(device, packet->bytes, packet->length);
    free(packet->bytes);
  }
  return INT64_MAX;
}

int main(int count, char **arguments) {
  static struct queue queues[2];
  if (count != 4) errx(2, "usage: delay DEVICE DEVICE MICROSECONDS");
  struct pollfd devices[2] = {{.fd = create_device(arguments[1])}, {.fd = create_device(arguments[2])}};
  int64_t delay = atoll(arguments[3]) * 1000;
  prctl(PR_SET_TIMERSLACK, 1);
  for (;;) {
    int64_t next = INT64_MAX;
    for (int side = 0; side < 2; side++) {
      if (devices[side].revents & POLLERR) errx(1, "the device %s was removed", arguments[1 + side]);
      if (devices[side].revents) receive(devices[side].fd, &queues[side], delay);
      int64_t due = send_due(&queues[side], devices[!side].fd);
      if (due < next) next = due;
      devices[side].events = has_room(&queues[side]) ? POLLIN : 0;
    }
    int64_t wait = next - now();
    if (wait < 0) wait = 0;
    struct timespec timeout = {wait / SECOND, wait % SECOND};
    if (ppoll(devices, 2, next == INT64_MAX ? NULL : &timeout, NULL) < 0) err(1, "could not wait for packets");
  }
}
