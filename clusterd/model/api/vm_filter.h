// Selects VMs of a status report for display, in the same way for clusterctl and the web console.
#pragma once

#include <string>
#include <string_view>

#include "clusterd/model/api/report.h"

namespace clusterd {

// The parts of a VM's status by which it is selected.
struct VmRow {
  std::string_view name;
  std::string_view node;  // empty if the VM is on no node
  VmStatus state = VmStatus::unknown;
  Health health = Health::none;
  DesiredState desired = DesiredState::running;
};

// The result points into `vm`.
[[nodiscard]] inline VmRow row_of(const VmReport& vm) {
  return {vm.name, vm.node, vm.state, vm.health, vm.desired};
}

// Returns whether the VM's state or health needs attention. An operation in progress does not.
[[nodiscard]] bool has_problem(const VmRow& vm);

// A VM must meet every condition that is set.
struct VmFilter {
  std::string name;  // any part of the name
  std::string node;
  std::string state;  // the public name of a VmStatus
  bool problems = false;

  [[nodiscard]] bool matches(const VmRow& vm) const;
  [[nodiscard]] bool is_set() const { return *this != VmFilter{}; }
  friend bool operator==(const VmFilter&, const VmFilter&) = default;
};

}  // namespace clusterd
