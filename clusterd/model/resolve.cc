#include "clusterd/model/resolve.h"

#include <algorithm>
#include <limits>

namespace clusterd {
namespace {

template <class T>
void take(T& into, const std::optional<T>& said) {
  if (said) into = *said;
}

void overlay(ResolvedVm& vm, const VmPolicy& said) {
  take(vm.priority, said.priority);
  take(vm.requires_, said.requires_);
  take(vm.state, said.state);
  take(vm.placement, said.placement);
  take(vm.failback, said.failback);
  take(vm.start_after, said.start_after);
  take(vm.restart, said.restart);
  take(vm.shutdown_timeout, said.shutdown_timeout);
  take(vm.migration, said.migration);
  take(vm.health, said.health);
  if (said.rto) vm.rto = said.rto;
  take(vm.preemptible, said.preemptible);
  take(vm.on_io_error, said.on_io_error);
}

// (total - reserved) * thousandths / 1000; split so that the product of real sizes cannot
// overflow.
template <class T>
T share(T total, T reserved, std::uint32_t thousandths) {
  const std::uint64_t left = total > reserved ? total - reserved : 0;
  constexpr std::uint64_t kMost = std::numeric_limits<T>::max();
  if (thousandths != 0 && left / 1000 >= kMost / thousandths) return std::numeric_limits<T>::max();
  const std::uint64_t whole = left / 1000 * thousandths;
  return static_cast<T>(whole + std::min(left % 1000 * thousandths / 1000, kMost - whole));
}

}  // namespace

ResolvedVm resolve(const Configuration& config, const VmDeclaration& vm) {
  ResolvedVm resolved;
  resolved.size = size_of(config, vm);
  resolved.virt_type = vm.domain.virt_type;
  resolved.machine = vm.domain.machine;
  resolved.cpu = vm.domain.cpu;
  if (const VmPolicy* profile = profile_of(config, vm)) overlay(resolved, *profile);
  overlay(resolved, vm.policy);
  return resolved;
}

Resources size_of(const Configuration& config, const VmDeclaration& vm) {
  Resources size = vm.domain.size;
  if (const auto* memory = said(config, vm, &VmPolicy::memory)) size.memory = *memory;
  if (const auto* vcpus = said(config, vm, &VmPolicy::vcpus)) size.vcpus = *vcpus;
  return size;
}

const VmPolicy* profile_of(const Configuration& config, const VmDeclaration& vm) {
  if (vm.profile.empty()) return nullptr;
  const auto profile = config.profiles.find(vm.profile);
  return profile == config.profiles.end() ? nullptr : &profile->second;
}

Resources offered(const Resources& total, const Resources& reserved, const Overcommit& factor) {
  return {share(total.memory, reserved.memory, factor.memory),
          share(total.vcpus, reserved.vcpus, factor.vcpus)};
}

}  // namespace clusterd
