// Detects guests that fail their checks together (docs/design/health.md#guest-checks). Pure.
//
// If most guests on a node fail, or most guests with the same `requires` entry or profile (called a
// group here, and unrelated to a VM's `group`), the cause is probably what they share. Restarting
// them all would only add load. Restarts are therefore suspended for a while, and then made one at
// a time.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Restarts are suspended until a correlated failure has been over for kCorrelationGrace, or has
// lasted for kMaxCorrelationDelay.
inline constexpr Duration kCorrelationGrace{60000};
inline constexpr Duration kMaxCorrelationDelay{300000};
// When guests are restarted one at a time, each delays the next by at most this long.
inline constexpr Duration kSerialRestartTimeout{180000};

// Returns true if the VM's `on_unhealthy` is not `alert`, and it has health checks, has crashed or
// has a hung QEMU.
[[nodiscard]] bool restarts_when_unhealthy(const ClusterState& state, const VmState& vm);

enum class Moment { before_a_change, after_a_change };

// Updates the correlated failures of `host` and of the VM's groups. Returns true if one began. Call
// it before and after every change of health, so that a failure that lasted until the change is not
// mistaken for a new one.
bool update_correlated_failures(ClusterState& state, const VmId& vm, const NodeBoot& host,
                                Moment moment);

struct HealthBlocker {
  std::optional<Notice> reason;     // nullopt: the unhealthy VM may be stopped
  std::optional<ClusterTime> next;  // when the result can change without a log entry
  bool alone = false;               // the VM may be stopped, but no other VM at the same time
};

// Decides whether unhealthy VMs may be stopped. It counts each node and group only once, because
// one fault can affect thousands of guests. `state` must outlive this object and must not change.
class HealthBlockers {
 public:
  HealthBlockers(const ClusterState& state, ClusterTime now) : state_(state), now_(now) {}

  // Precondition: `host` holds the VM.
  [[nodiscard]] HealthBlocker of(const VmId& vm, const NodeBoot& host);

  // Counts the guests of one node or group.
  struct Guests {
    std::size_t evaluated = 0;
    std::size_t failing = 0;
    bool restarting = false;  // one of them is being restarted or is booting
  };

 private:
  const ClusterState& state_;
  ClusterTime now_;
  std::map<NodeBoot, Guests> nodes_;
  std::map<std::string, Guests> groups_;
};

}  // namespace clusterd
