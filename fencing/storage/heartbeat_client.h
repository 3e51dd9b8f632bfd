// HeartbeatClient implements the Heartbeat port through a connection to clusterd-heartbeat.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "clusterd/os/packet_socket.h"
#include "clusterd/ports/heartbeat.h"
#include "clusterd/ports/sink.h"
#include "fencing/storage/ceph_logins.h"
#include "fencing/storage/heartbeat_protocol.h"

namespace clusterd::storage {

struct HeartbeatClientOptions {
  std::string socket = kHeartbeatSocket;
  // Optional. Receives the duration of each successful poll.
  std::function<void(const std::string& storage, double seconds)> on_poll;
  std::uint16_t port = 0;  // the UDP port of the renewers; 0 disables their datagrams
  ReadCephKey read_ceph_key{};  // needed only for the heartbeats in RBD pools
};

class HeartbeatClient final : public Heartbeat {
 public:
  HeartbeatClient(Loop& loop, Sink<HeartbeatEvent>& events, HeartbeatClientOptions options);
  ~HeartbeatClient() override;
  HeartbeatClient(const HeartbeatClient&) = delete;
  HeartbeatClient& operator=(const HeartbeatClient&) = delete;

  void configure(const ConfigureHeartbeat& request) override;
  void configure_renewer(const ConfigureRenewer& request) override;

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
  void receive_result(const HeartbeatResult& result);
  void post_report(const RenewerReported& report);
  void report_missing_renewer();
  void supervise_renewer();
  void advance_clock();
  void post_if_changed(const std::string& name, Storage& storage);

  Loop& loop_;
  Sink<HeartbeatEvent>& events_;
  const HeartbeatClientOptions options_;
  CephLogins logins_{loop_, options_.socket, options_.read_ceph_key};
  PacketClient connection_;
  bool connected_ = false;  // also true while connecting
  std::optional<HeartbeatRequest> request_;
  std::map<std::string, Storage> storages_;
  std::optional<ConfigureRenewer> renewer_;
  RenewerReported reported_;               // the event that was posted last
  std::optional<Instant> unserved_since_;  // no process has listened on the socket since then
  std::optional<Instant> missing_since_;   // nor can one have resumed the saved request
  int silent_ticks_ = 0;                   // of `timer_`, since the last packet
  Loop::TimerId timer_ = Loop::kNoTimer;   // runs while any storage or the renewer is configured
};

}  // namespace clusterd::storage
