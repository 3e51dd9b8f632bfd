// RenewerService runs the LeaseRenewer of this node in clusterd-heartbeat (R20). It exchanges pings
// as datagrams on Corosync's links, takes those that the pollers read from the storage, and passes
// the lease to clusterd-watchdog. It also keeps the keys of the slots current.
//
// Only its own thread calls Corosync, so no method blocks. Pollers may call prepare() and
// receive_slots() from any thread; all other methods belong to the main thread.
#pragma once

#include <poll.h>
#include <sys/socket.h>
#include <sys/types.h>

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/cluster/lease_renewer.h"
#include "clusterd/os/descriptor.h"
#include "fencing/storage/heartbeat_protocol.h"
#include "fencing/storage/renewer_memory.h"
#include "fencing/storage/slots.h"

namespace clusterd::storage {

struct RenewerOptions {
  std::string socket;           // on which this process listens for the daemon
  std::string watchdog_socket;  // of clusterd-watchdog
  // These may block. After a failure, the last result stays in use, also after a restart.
  std::function<Result<SlotKeys>()> read_keys;
  std::function<Result<std::vector<RenewerEndpoint>>(std::uint16_t port)> read_endpoints;
};

class RenewerService {
 public:
  // Starts the thread that calls Corosync. It runs until stop(). Fails if `options.socket` is
  // missing.
  [[nodiscard]] static Result<std::shared_ptr<RenewerService>> start(RenewerOptions options);
  void stop();

  void configure(const HeartbeatRequest& request);
  // Returns the sockets on which advance() expects datagrams.
  [[nodiscard]] std::vector<pollfd> waits() const;
  // Receives the waiting datagrams and sends those that are due. Returns when the next ones are.
  Instant advance();
  // Returns whether `options.socket` still leads to this process. If not, no ping is accepted.
  [[nodiscard]] bool owns_socket() const;
  // Returns nullopt until the renewer is configured.
  [[nodiscard]] std::optional<RenewerReported> report() const;

  // Adds this node's acknowledgements to its slot, and returns the keys for the poll. Fails if the
  // keys have never been read.
  [[nodiscard]] Result<SlotKeys> prepare(Slot& ours) const;
  void receive_slots(const FlatMap<NodeId, HeartbeatSlot>& slots);

 private:
  struct LinkSocket {
    sockaddr_storage address{};
    Descriptor socket;
    std::string problem;  // why the address cannot be bound
  };

  RenewerService(RenewerOptions options, ino_t socket_inode);
  void follow_corosync();
  // The following methods require `mutex_`.
  void restore_memory();
  void save_memory();
  void bind_sockets();
  void send_pings();
  void receive_datagrams(int socket);
  void receive(LeasePath path, NodeId sender, const HeartbeatSlot& ping);
  void extend_watchdog();

  const RenewerOptions options_;
  const ino_t socket_inode_;
  mutable std::mutex mutex_;  // guards all following members
  std::condition_variable changed_;
  bool stopped_ = false;
  HeartbeatRequest request_;
  LeaseRenewer renewer_;
  Result<SlotKeys> keys_ = Error{"it has not been read yet"};
  std::vector<RenewerEndpoint> endpoints_;
  bool has_endpoints_of_request_ = false;
  std::string save_problem_;                     // why the RenewerMemory could not be saved
  std::map<std::uint32_t, LinkSocket> sockets_;  // by link
  Instant next_ping_;
  Descriptor watchdog_;
  Instant extended_;  // the deadline that clusterd-watchdog was last sent
};

}  // namespace clusterd::storage
