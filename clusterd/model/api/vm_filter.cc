#include "clusterd/model/api/vm_filter.h"

#include <algorithm>

#include "clusterd/model/api/names.h"

namespace clusterd {
namespace {

bool is_same_letter(char a, char b) {
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c; };
  return lower(a) == lower(b);
}

}  // namespace

bool is_typed_name(std::string_view typed, std::string_view name) {
  return std::ranges::equal(trimmed(typed), name, is_same_letter);
}

bool has_problem(const VmRow& vm) {
  switch (vm.state) {
    case VmStatus::running:
    case VmStatus::migrating:
      return vm.health != Health::none && vm.health != Health::booting &&
             vm.health != Health::healthy && vm.health != Health::unchecked;
    case VmStatus::starting:
    case VmStatus::stopping:
      return false;
    case VmStatus::stopped:
      return vm.desired == DesiredState::running;
    case VmStatus::held:
      return vm.desired != DesiredState::unmanaged;
    case VmStatus::pending:
    case VmStatus::paused:
    case VmStatus::preempted:
    case VmStatus::failed:
    case VmStatus::unknown:
    case VmStatus::stuck:
    case VmStatus::duplicate:
      break;
  }
  return true;
}

bool VmFilter::matches(const VmRow& vm) const {
  const auto allows = [](const std::string& typed, std::string_view value) {
    return typed.empty() || is_typed_name(typed, value) || trimmed(typed).empty();
  };
  const std::string part = trimmed(name);
  const auto* found =
      std::search(vm.name.begin(), vm.name.end(), part.begin(), part.end(), is_same_letter);
  return (part.empty() || found != vm.name.end()) && allows(node, vm.node) &&
         allows(state, name_of(vm.state)) && (!problems || has_problem(vm));
}

}  // namespace clusterd
