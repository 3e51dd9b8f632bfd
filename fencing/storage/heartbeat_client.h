// HeartbeatClient implements the Heartbeat port through a connection to clusterd-heartbeat.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "clusterd/os/packet_socket.h"
#include "clusterd/ports/heartbeat.h"
#include "clusterd/ports/sink.h"
#include "fencing/storage/heartbeat_protocol.h"

namespace clusterd::storage {

struct HeartbeatClientOptions {
  std::string socket = kHeartbeatSocket;
  // Optional. Receives the duration of each successful poll.
  std::function<void(const std::string& storage, double seconds)> on_poll;
};

class HeartbeatClient final : public Heartbeat {
 public:
  HeartbeatClient(Loop& loop, Sink<HeartbeatEvent>& events, HeartbeatClientOptions options);
  ~HeartbeatClient() override;
  HeartbeatClient(const HeartbeatClient&) = delete;
  HeartbeatClient& operator=(const HeartbeatClient&) = delete;

  void configure(const ConfigureHeartbeat& request) override;

 private:
  struct Storage {
    std::string path;
    HeartbeatTracker tracker;
    std::optional<StorageObserved> posted;
  };

  void send();
  void receive(std::string_view packet);
  void reached();
  void unreachable(const std::string& why);
  void advance_clock();
  void post_if_changed(const std::string& name, Storage& storage);

  Loop& loop_;
  Sink<HeartbeatEvent>& events_;
  const HeartbeatClientOptions options_;
  PacketClient connection_;
  bool connected_ = false;  // also true while connecting
  std::optional<HeartbeatRequest> request_;
  std::map<std::string, Storage> storages_;
  Loop::TimerId timer_ = Loop::kNoTimer;  // runs while any storage is configured
};

}  // namespace clusterd::storage
