// Local sockets between the daemon and its helper programs, such as the watchdog and storage
// heartbeat services. They carry whole packets in both directions, and only root can connect.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/ports/loop.h"

namespace clusterd {

inline constexpr std::size_t kMaxPacket = 64 * 1024;  // bytes

// Returns the helper's listening socket, which the caller must close. Creates the directory and
// replaces an existing socket. Fails if the socket cannot be created.
[[nodiscard]] Result<int> listen_for_packets(const std::string& path);

// Connects to a helper's socket, without blocking now or later. Returns an empty descriptor and
// sets errno if it cannot.
[[nodiscard]] Descriptor connect_for_packets(const std::string& path);

// The daemon's end of the connection. While disconnected, it tries to connect every half second.
class PacketClient {
 public:
  // All are called on the loop's thread, also from within connect() and send().
  struct Hooks {
    std::function<void()> up;                          // connected; no earlier packet is in flight
    std::function<void(std::string_view)> packet;      // may call drop()
    std::function<void(const std::string& why)> down;  // disconnected, or an attempt has failed
  };

  PacketClient(Loop& loop, std::string path, Hooks hooks);
  ~PacketClient();
  PacketClient(const PacketClient&) = delete;
  PacketClient& operator=(const PacketClient&) = delete;

  void connect();
  // Never blocks. Has no effect while disconnected.
  void send(std::string_view packet);
  // Disconnects, for example after an invalid packet, and connects again later.
  void drop(const std::string& why);
  [[nodiscard]] bool is_connected() const { return static_cast<bool>(socket_); }
  // Returns whether the last attempt to connect has found that no process listens.
  [[nodiscard]] bool is_unserved() const { return unserved_; }

 private:
  void receive();

  Loop& loop_;
  const std::string path_;
  const Hooks hooks_;
  Descriptor socket_;
  bool unserved_ = false;
  Loop::TimerId retry_timer_ = Loop::kNoTimer;
};

}  // namespace clusterd
