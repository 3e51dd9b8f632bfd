#include "clusterd/model/config/resolve.h"
#include "clusterd/model/config/address_space.h"
#include "clusterd/model/config/resources.h"

#include <algorithm>
#include <limits>

namespace clusterd {
namespace {

void override_with(VmSettings<true>& resolved, const VmPolicy& declared) {
  schema::for_each_key(resolved, declared, [](const auto& key, const auto& value) {
    if (value) key.value = *value;
  });
}

// Returns (total - reserved) * thousandths / 1000, computed in two parts to avoid an overflow.
template <class T>
T share(T total, T reserved, std::uint32_t thousandths) {
  const std::uint64_t left = total > reserved ? total - reserved : 0;
  constexpr std::uint64_t kMax = std::numeric_limits<T>::max();
  if (thousandths != 0 && left / 1000 >= kMax / thousandths) return std::numeric_limits<T>::max();
  const std::uint64_t whole = left / 1000 * thousandths;
  return static_cast<T>(whole + std::min(left % 1000 * thousandths / 1000, kMax - whole));
}

}  // namespace

ResolvedVm resolve(const Configuration& config, const VmDeclaration& vm) {
  ResolvedVm resolved;
  resolved.size = size_of(config, vm);
  resolved.virt_type = vm.domain.virt_type;
  resolved.machine = vm.domain.machine;
  resolved.cpu = vm.domain.cpu;
  resolved.address_bits = required_host_bits(vm.hardware, vm.domain.size.memory);
  resolved.cpu_features = vm.hardware.cpu_features;
  if (const VmPolicy* profile = profile_of(config, vm)) override_with(resolved, *profile);
  auto inherited_labels = resolved.labels;
  override_with(resolved, vm.policy);
  resolved.labels.merge(inherited_labels);       // or adding a label would change what `!=` selects
  resolved.description = vm.policy.description;  // that of a profile describes the profile
  if (resolved.migration == MigrationPolicy::live &&
      (has_exclusive(config, resolved.resources) || has_transient_disk(vm.domain.devices))) {
    resolved.migration = MigrationPolicy::restart;
  }
  return resolved;
}

Resources size_of(const Configuration& config, const VmDeclaration& vm) {
  return size_of(config, vm, vm.domain.size);
}

Resources size_of(const Configuration& config, const VmDeclaration& vm, Resources size) {
  if (const auto* memory = effective_value(config, vm, &VmPolicy::memory)) size.memory = *memory;
  if (const auto* vcpus = effective_value(config, vm, &VmPolicy::vcpus)) size.vcpus = *vcpus;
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
