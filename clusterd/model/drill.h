// Drills: tests of the real hosts with a canary VM. clusterctl carries a drill out. The cluster
// keeps what it has proven and what it must undo, and guards its fences (R39).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/run_failures.h"

namespace clusterd {

// A drill whose client has sent no command for this long is abandoned.
inline constexpr Duration kDrillLease = std::chrono::seconds(90);
// The limits are in encoded bytes.
inline constexpr std::size_t kDrillFailureLimit = 2048;
inline constexpr std::size_t kDrillSetupLimit = 8192;

// What drills have found out about one ability of a node.
struct DrillProof {
  std::optional<ClusterTime> passed{};  // the date on which it last passed
  Duration took{0};                     // see NodeProofs; 0 if it was not measured
  std::optional<Notice> failure{};      // of a later drill

  CLUSTERD_FIELDS(s.passed, s.took, s.failure);
  friend bool operator==(const DrillProof&, const DrillProof&) = default;
};

// Another machine, or a changed declaration of a device, begins without a proof.
struct NodeProofs {
  DrillProof vms;                             // `took` is the start of the canary
  DrillProof watchdog;                        // `took` lasts until the confirmation of the death
  std::map<std::string, DrillProof> devices;  // `took` is the run of the fence agents
  RunFailures run_failures{};                 // found in operation, and not by a drill

  CLUSTERD_FIELDS(s.vms, s.watchdog, s.devices, s.run_failures);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 3 : 4; }
  friend bool operator==(const NodeProofs&, const NodeProofs&) = default;
};

// The latest fence that a drill has requested for a node.
struct DrillFence {
  BootId boot;
  std::vector<std::string> level;  // the only devices to use; empty: the watchdog
  ClusterTime at;

  CLUSTERD_FIELDS(s.boot, s.level, s.at);
  friend bool operator==(const DrillFence&, const DrillFence&) = default;
};

// The operator's choices, which scheduled drills repeat. An empty member selects the default.
struct DrillSetup {
  std::set<std::string> nodes{};
  std::string storage{};
  std::set<std::string> networks{};  // as on the command line
  std::string repository{};

  CLUSTERD_FIELDS(s.nodes, s.storage, s.networks, s.repository);
  friend bool operator==(const DrillSetup&, const DrillSetup&) = default;
};

struct DrillRun {
  VmId canary;
  std::uint64_t owner = 0;  // the client that may continue it
  std::string by;
  ClusterTime renewed;
  std::string drained{};  // the node that the drill may have drained; empty: none

  CLUSTERD_FIELDS(s.canary, s.owner, s.by, s.renewed, s.drained);
  friend bool operator==(const DrillRun&, const DrillRun&) = default;
};

struct DrillResult {
  DrillSetup setup{};
  std::optional<Notice> failure{};  // of the first step that has failed
  ClusterTime at{};                 // the date of its end, which the cluster fills in

  CLUSTERD_FIELDS(s.setup, s.failure, s.at);
  friend bool operator==(const DrillResult&, const DrillResult&) = default;
};

struct DrillState {
  std::optional<DrillRun> run;
  std::optional<DrillResult> last;
  ClusterTime scheduled_since;  // the date on which `drill_every` last changed

  CLUSTERD_FIELDS(s.run, s.last, s.scheduled_since);
  friend bool operator==(const DrillState&, const DrillState&) = default;
};

// Returns the name of the canary with this UUID, such as "drill-1f0c22ab".
[[nodiscard]] inline std::string canary_name(const VmId& canary) {
  return "drill-" + canary.str().substr(0, 8);
}

// ---- The commands of the client ----

struct BeginDrill {
  bool only_if_due = false;
  CLUSTERD_FIELDS(s.only_if_due);
};
// Every command renews the lease. This one can also take an abandoned drill over.
struct RenewDrill {
  CLUSTERD_FIELDS();
};
// Sets DrillRun::drained. It precedes the drain, and follows its end.
struct RecordDrillDrain {
  std::string node;
  CLUSTERD_FIELDS(s.node);
};
struct FenceForDrill {
  std::string node;
  std::vector<std::string> level;  // see DrillFence
  CLUSTERD_FIELDS(s.node, s.level);
};

enum class ProvenPart : std::uint8_t { vms, watchdog, device };
constexpr ProvenPart enum_last(ProvenPart) {
  return ProvenPart::device;
}

// Without `failure`, it ends an earlier failure even if it proves nothing.
struct RecordProof {
  std::string node;
  ProvenPart part = ProvenPart::vms;
  std::string device{};
  std::optional<Notice> failure{};
  bool proven = true;
  Duration took{0};  // the cluster measures that of a device itself
  CLUSTERD_FIELDS(s.node, s.part, s.device, s.failure, s.proven, s.took);
};
struct EndDrill {
  std::optional<DrillResult> result{};  // nullopt if the drill was interrupted
  bool is_clean = true;                 // otherwise it stays, and is abandoned at once
  CLUSTERD_FIELDS(s.result, s.is_clean);
};

struct DrillCommand {
  using Action =
      std::variant<BeginDrill, RenewDrill, RecordDrillDrain, FenceForDrill, RecordProof, EndDrill>;

  VmId canary;  // identifies the drill
  std::uint64_t owner = 0;
  Action action;
  CLUSTERD_FIELDS(s.canary, s.owner, s.action);
};

// Log entry. See model/admin.h for `command` and `by`.
struct DrillCommandEntry {
  DrillCommand request;
  std::uint64_t command = 0;
  std::string by{};
  CLUSTERD_FIELDS(s.request, s.command, s.by);
};

// The part of the status about drills.
struct DrillReport {
  std::optional<DrillRun> run;
  bool abandoned = false;
  std::optional<DrillResult> last;
  Duration every{0};  // 0: no schedule
  bool due = false;
  bool is_fencing = false;  // a fence of a drill is still to take its node down
  CLUSTERD_FIELDS(s.run, s.abandoned, s.last, s.every, s.due, s.is_fencing);
};

}  // namespace clusterd
