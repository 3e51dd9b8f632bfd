// clusterd-dhcp-preload.so: dnsmasq 2.90 refuses to start without CAP_NET_ADMIN, even with options
// under which it never uses that capability. This library reports the capability to it. The kernel
// still denies every use.
#include <linux/capability.h>
#include <sys/syscall.h>
#include <unistd.h>

extern "C" __attribute__((visibility("default"))) int capget(cap_user_header_t header,
                                                             cap_user_data_t data) {
  if (::syscall(SYS_capget, header, data) != 0) return -1;
  if (data != nullptr) data->permitted |= 1U << CAP_NET_ADMIN;
  return 0;
}
