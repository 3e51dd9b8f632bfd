// Controller is the engine of one node. It turns events into effects, does no I/O and reads no
// clock. It owns the local replica of the cluster state, and all state that is not replicated. Only
// runtime/driver calls it.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/base/time.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/log/apply.h"
#include "clusterd/model/api/local_view.h"
#include "clusterd/model/effect.h"

namespace clusterd {

// The contents of the store when the daemon started.
struct StartingPoint {
  StoreCondition condition = StoreCondition::blank;
  ClusterState state;           // the snapshot with the log applied; empty if it is missing or lost
  std::set<VmId> guarded = {};  // the VMs that the libvirt hook protects (hook_guards.h)
  ClusterTime wall;  // the wall-clock time, used until the log supplies the cluster time (R15)
  std::string write_problem = {};  // why the store is unwritable
};

class Controller {
 public:
  Controller(const NodeIdentity& self, StartingPoint start, Instant now);
  ~Controller();
  Controller(const Controller&) = delete;
  Controller& operator=(const Controller&) = delete;

  // Processes one event and returns its effects, which are valid until the next step. Never blocks
  // or fails. `now` must not decrease. The caller executes the effects in order before the next
  // step, and passes InputsDrained whenever its queue is empty or next_deadline() has come.
  [[nodiscard]] const Effects& step(Instant now, Event&& event);
  [[nodiscard]] const Effects& step(Instant now, const Event& event) {
    return step(now, Event(event));
  }

  // Returns the time by which the caller must next pass InputsDrained to step().
  [[nodiscard]] Instant next_deadline() const;

  [[nodiscard]] const NodeIdentity& self() const;
  [[nodiscard]] const ClusterState& state() const;
  [[nodiscard]] LocalView local_view() const;
  // The same without the reports on replication, whose copy takes time for each VM.
  [[nodiscard]] LocalView standing() const;
  // Returns the cluster time that corresponds to `now` on this node.
  [[nodiscard]] ClusterTime cluster_time(Instant now) const;
  [[nodiscard]] bool is_unwritable() const;

  // For the relay of satellites. Returns how far all synced voters have applied the log and written
  // it to disk, with this replica's digest. Returns nullopt unless this voter is synced and
  // quorate.
  [[nodiscard]] std::optional<Ack> voter_progress() const;
  // Returns whether this voter is quorate, and no view is installed in its membership yet.
  [[nodiscard]] bool is_forming_view() const;

  // Serializes all state that future steps depend on. Later versions of clusterd can read the
  // result (Layout::sized in base/serialize.h).
  [[nodiscard]] std::string checkpoint() const;
  // Returns a controller that continues exactly like the one that made the checkpoint, or nullptr
  // if the bytes do not decode. The values are not validated, so the bytes must be trusted.
  [[nodiscard]] static std::unique_ptr<Controller> restore(std::string_view checkpoint);

 private:
  class Impl;

  std::unique_ptr<Impl> impl_;
};

}  // namespace clusterd
