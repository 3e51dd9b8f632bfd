#include "clusterd/model/api/vm_filter.h"

#include "clusterd/model/api/names.h"

namespace clusterd {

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
  return vm.name.find(name) != std::string_view::npos && (node.empty() || vm.node == node) &&
         (state.empty() || name_of(vm.state) == state) && (!problems || has_problem(vm));
}

}  // namespace clusterd
