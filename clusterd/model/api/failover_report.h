// The reply to GetFailovers.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/model/api/failover_phases.h"
#include "clusterd/model/api/recovery_report.h"

namespace clusterd {

// A FailoverRecord with names instead of ids, and with times that are counted from `ring`.
struct FailoverReport {
  struct Node {
    std::string node;
    std::optional<Duration> fenced;
    std::optional<Notice> confirmation;
    std::optional<Duration> found_off;
    std::optional<Notice> cut_off;
  };
  struct Vm {
    std::string vm;
    std::string from;
    std::string to;  // empty until it is planned
    std::optional<Duration> planned;
    std::optional<Duration> active;
    std::optional<Duration> create_returned;
    std::optional<Duration> agent;
    std::uint32_t migrations = 0;
    RecoveryState state = RecoveryState::unrecorded;
    std::optional<Duration> healthy{};
  };
  std::uint64_t id = 0;
  Epoch epoch;
  ClusterTime ring;
  std::string coordinator;
  bool done = false;
  std::vector<Node> lost;
  std::vector<Vm> vms;
  FailoverPhases phases = phases_of({});
  std::optional<Duration> detection{};  // see FailoverRecord
};

struct FailoverList {
  std::vector<FailoverReport> failovers;
  Duration detection{0};
};

}  // namespace clusterd
