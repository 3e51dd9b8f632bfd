#include "resource-agents/disks/rbd/heartbeat_object.h"

#include <sys/socket.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <memory>
#include <sstream>

namespace clusterd::rbd {
namespace {

constexpr std::size_t kLargestObject = 1024UL * 1024;

bool send_reply(int socket, const std::string& bytes) {
  return ::send(socket, bytes.data(), bytes.size(), MSG_NOSIGNAL) ==
         static_cast<ssize_t>(bytes.size());
}

// Any other error is the reply of a Ceph cluster that works, or a mistake in the configuration.
// ESHUTDOWN means that Ceph has blocklisted this client.
bool report_failure(int socket, int result, const std::string& problem) {
  const bool is_lost = result == -ETIMEDOUT || result == -EIO || result == -ESHUTDOWN;
  send_reply(socket, (is_lost ? "lost " : "unusable ") + problem + "\n");
  return false;
}

bool serve_requests(rados_ioctx_t pool, const std::string& first, int socket) {
  const std::unique_ptr<std::FILE, int (*)(std::FILE*)> requests(::fdopen(socket, "r"),
                                                                 std::fclose);
  if (!requests) return report_failure(socket, 0, "cannot read the requests");
  for (std::array<char, 64> line{};
       std::fgets(line.data(), line.size(), requests.get()) != nullptr;) {
    std::string action;
    std::size_t offset = 0;
    std::size_t size = 0;
    if (!(std::istringstream(line.data()) >> action >> offset >> size) || size > kLargestObject ||
        offset % kLargestObject > kLargestObject - size ||
        (action != "read" && action != "write")) {
      return report_failure(socket, 0, "invalid request");
    }
    // Each further MiB, which has copies of firmware files, is an object of its own.
    const std::size_t number = offset / kLargestObject;
    const std::string name = number == 0 ? first : first + "." + std::to_string(number);
    offset %= kLargestObject;
    std::string bytes(size, '\0');
    int result = 0;
    if (action == "read") {
      result = rados_read(pool, name.c_str(), bytes.data(), size, offset);
      if (result == -ENOENT) result = 0;
    } else {
      if (std::fread(bytes.data(), 1, size, requests.get()) != size) return false;
      result = rados_write(pool, name.c_str(), bytes.data(), size, offset);
      bytes.clear();
    }
    if (result < 0) {
      return report_failure(socket, result,
                            "cannot " + action + " in the pool: " + std::strerror(-result));
    }
    if (!send_reply(socket, "ok\n" + bytes)) return false;
  }
  return true;
}

}  // namespace

bool serve_heartbeats(const Credentials& credentials, const std::string& object, int socket) {
  CephClient ceph;
  if (const Status connected = ceph.connect(credentials); !connected) {
    return report_failure(socket, ceph.connect_result(), connected.error().message);
  }
  rados_ioctx_t opened = nullptr;
  const int result = open_pool_of(ceph.cluster(), object, opened);
  if (result < 0) {
    return report_failure(socket, result,
                          std::string("cannot open the pool: ") + std::strerror(-result));
  }
  const std::unique_ptr<void, void (*)(rados_ioctx_t)> pool(opened, rados_ioctx_destroy);
  // A write to a full pool would otherwise wait, as if this host had lost it.
  rados_set_pool_full_try(opened);
  return serve_requests(opened, object.substr(object.rfind('/') + 1), socket);
}

}  // namespace clusterd::rbd
