// Selects VMs of a status report for display, in the same way for clusterctl and the web console.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/text.h"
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

// Returns whether `typed` is `name`, apart from case and surrounding blanks.
[[nodiscard]] bool is_typed_name(std::string_view typed, std::string_view name);

// Returns the name of the report that a user means by `typed`, preferring the one with the same
// case. If there is none, it returns `typed` without surrounding blanks.
template <class Report>
[[nodiscard]] std::string resolve_typed_name(std::string_view typed,
                                             const std::vector<Report>& reports) {
  std::string text = trimmed(typed);
  const Report* similar = nullptr;
  for (const Report& report : reports) {
    if (report.name == text) return text;
    if (similar == nullptr && is_typed_name(text, report.name)) similar = &report;
  }
  if (similar != nullptr) text = similar->name;
  return text;
}

// A VM must meet every condition that is set. Case and surrounding blanks are ignored.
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
