// Computes the effective settings of a VM from its own keys, its profile and the defaults.
#pragma once

#include "clusterd/model/config/declarations.h"

namespace clusterd {

struct ResolvedVm : VmSettings<true> {
  Resources size;  // from the domain XML, unless `memory` or `vcpus` overrides it
  std::string virt_type;
  std::string machine;
  DomainCpu cpu;
  std::set<std::string> cpu_features;  // see VmHardware
  std::uint32_t address_bits = 0;      // that a host must have; 0: any host
};

// Returns the effective settings. An unknown profile counts as empty; check() reports it.
[[nodiscard]] ResolvedVm resolve(const Configuration& config, const VmDeclaration& vm);

// Returns ResolvedVm::size without resolving the other settings.
[[nodiscard]] Resources size_of(const Configuration& config, const VmDeclaration& vm);
// Like the above, for a domain that has `size` instead of the declared size.
[[nodiscard]] Resources size_of(const Configuration& config, const VmDeclaration& vm,
                                Resources size);

// Returns the VM's profile, or nullptr if it has none or the profile does not exist.
[[nodiscard]] const VmPolicy* profile_of(const Configuration& config, const VmDeclaration& vm);

// Returns the value of one key from the VM or else from its profile, or nullptr if neither sets it.
// Unlike resolve(), it copies nothing, which matters in loops over thousands of VMs.
template <class T>
[[nodiscard]] const T* effective_value(const VmPolicy& own, const VmPolicy* profile,
                                       std::optional<T> VmPolicy::* key) {
  if (own.*key) return &*(own.*key);
  return profile != nullptr && profile->*key ? &*(profile->*key) : nullptr;
}
template <class T>
[[nodiscard]] const T* effective_value(const Configuration& config, const VmDeclaration& vm,
                                       std::optional<T> VmPolicy::* key) {
  return effective_value(vm.policy, profile_of(config, vm), key);
}

// Returns the resources that a node offers to VMs: (total - reserved) x factor. The result
// saturates at zero and at the maximum of its type.
[[nodiscard]] Resources offered(const Resources& total, const Resources& reserved,
                                const Overcommit& factor);

}  // namespace clusterd
