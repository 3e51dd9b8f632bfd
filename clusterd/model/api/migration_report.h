// Reports about violated placement rules, and about the migrations that the cluster plans.
#pragma once

#include <cstdint>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/cause.h"

namespace clusterd {

// The hard rules that also hold for a running VM.
enum class HardRule : std::uint8_t {
  requires_,
  allow,
  avoid,
  exclusive,
  node_selector,
  anti_affinity,
  affinity,
};
constexpr HardRule enum_last(HardRule) {
  return HardRule::affinity;
}

// The state of the repair of a violation. A smaller value is closer to completion.
enum class Repair : std::uint8_t {
  migrating,
  waiting,     // for a condition that is expected to pass, such as a busy migration slot
  impossible,  // no live migration satisfies the rule with the present nodes and declarations
};
constexpr Repair enum_last(Repair) {
  return Repair::impossible;
}

// A hard rule that a running VM violates. A rule between VMs is reported for each of them.
struct ViolationReport {
  std::string vm;
  std::string node;
  HardRule rule = HardRule::allow;
  Repair repair = Repair::impossible;
  Notice reason;       // the violation, and what repairs it or prevents that
  bool alarm = false;  // the repair is impossible, or its last migration has failed
  CLUSTERD_FIELDS(s.vm, s.node, s.rule, s.repair, s.reason, s.alarm);
};

// A planned live migration.
struct MigrationReport {
  std::string vm;
  std::string from;
  std::string to;
  Cause cause = Cause::placement_rule;
};

}  // namespace clusterd
