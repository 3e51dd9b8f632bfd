// Connection: the handles to a running Corosync, which are opened and closed together because they
// all fail together. Every call blocks and must run on a Worker. The owner dispatches the
// callbacks.
#pragma once

#include <corosync/cmap.h>
#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <corosync/votequorum.h>

#include <memory>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/cluster/membership.h"
#include "clusterd/ports/ring_snapshot.h"

namespace clusterd::corosync {

// These are called within a dispatch call, with the context that was passed to open().
struct CorosyncCallbacks {
  cpg_deliver_fn_t deliver = nullptr;
  cpg_confchg_fn_t group_change = nullptr;
  cpg_totem_confchg_fn_t ring_change = nullptr;
  quorum_v1_quorum_notification_fn_t quorum = nullptr;
  quorum_v1_nodelist_notification_fn_t nodelist = nullptr;
  cmap_notify_fn_t configuration = nullptr;
};

// The votes and names of the nodes, and Corosync's quorum flags and timeouts. `facts.quorate` is
// not set: it comes from the `quorum` callback, which also identifies the ring.
struct VoteFacts {
  QuorumFacts facts;
  Duration device_sync_timeout{0};  // see Nodelist
  Duration token{0};                // the token timeout
  Duration consensus{0};            // the time that the remaining nodes then have to agree
  Duration ring_change{0};          // see longest_ring_change
};

class Connection {
 public:
  // Connects, joins `group` and starts tracking. Callbacks may be pending as soon as it returns.
  [[nodiscard]] static Result<std::shared_ptr<Connection>> open(const CorosyncCallbacks& callbacks,
                                                                void* context,
                                                                const std::string& group);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  [[nodiscard]] Result<VoteFacts> read_votes() const;
  // Sends a query that Corosync answers even during a ring change, and returns when it has answered
  // or the connection has ended. It may run at the same time as the other calls.
  void await_response() const;
  // Returns those of the nodes whose knet links are all down. Returns none if the transport has no
  // link statistics.
  [[nodiscard]] FlatSet<NodeId> read_unreachable(const FlatSet<NodeId>& nodes) const;
  // Returns the statistics of the ring and of the links to `nodes` (ids and names). The result's
  // `token`, `consensus` and `ring_change` are not set.
  [[nodiscard]] RingSnapshot read_ring(const FlatMap<NodeId, std::string>& nodes) const;
  // Starts leaving the group. A group change without this process confirms it.
  void leave();

  [[nodiscard]] NodeId self() const { return self_; }
  [[nodiscard]] cpg_handle_t cpg() const { return cpg_; }
  [[nodiscard]] quorum_handle_t quorum() const { return quorum_; }
  [[nodiscard]] cmap_handle_t cmap() const { return cmap_; }
  [[nodiscard]] int cpg_fd() const { return cpg_fd_; }
  [[nodiscard]] int quorum_fd() const { return quorum_fd_; }
  [[nodiscard]] int cmap_fd() const { return cmap_fd_; }

 private:
  Connection() = default;
  [[nodiscard]] Status open_cpg(const CorosyncCallbacks& callbacks, void* context);
  [[nodiscard]] Status open_quorum(const CorosyncCallbacks& callbacks, void* context);
  [[nodiscard]] static Status open_votes(votequorum_handle_t& handle);
  [[nodiscard]] Status open_cmap(const CorosyncCallbacks& callbacks, void* context);
  [[nodiscard]] Status join(const std::string& group);
  // Returns a number from the statistics map, or nullopt if the key is missing.
  [[nodiscard]] std::optional<double> statistic(const std::string& key) const;

  // 0 means not open. A valid Corosync handle is never 0.
  cpg_handle_t cpg_ = 0;
  quorum_handle_t quorum_ = 0;
  votequorum_handle_t votes_ = 0;
  votequorum_handle_t liveness_ = 0;  // for await_response(), because a handle serves one thread
  cmap_handle_t cmap_ = 0;
  cmap_handle_t stats_ = 0;
  int cpg_fd_ = -1;
  int quorum_fd_ = -1;
  int cmap_fd_ = -1;
  NodeId self_;
  cpg_name group_{};
};

}  // namespace clusterd::corosync
