// Resolve: one VM's policy after its own words, its profile's and the defaults are merged.
#pragma once

#include "clusterd/model/declarations.h"

namespace clusterd {

inline constexpr std::uint32_t kDefaultPriority = 500;
inline constexpr OnIoError kDefaultOnIoError = OnIoError::wait;

struct ResolvedVm {
  std::uint32_t priority = kDefaultPriority;
  std::set<std::string> requires_;
  DesiredState state = DesiredState::running;
  PlacementRules placement;
  Failback failback = Failback::never;
  std::set<std::string> start_after;
  RestartPolicy restart;
  Duration shutdown_timeout{60000};
  MigrationPolicy migration = MigrationPolicy::live;
  HealthPolicy health;
  std::optional<Duration> rto;
  bool preemptible = false;
  OnIoError on_io_error = kDefaultOnIoError;
  Resources size;
  std::string virt_type;  // these three as in DomainFacts
  std::string machine;
  DomainCpu cpu;
};

// Pure. A profile that does not exist counts as empty (check() reports it).
[[nodiscard]] ResolvedVm resolve(const Configuration& config, const VmDeclaration& vm);

// Its `size` alone.
[[nodiscard]] Resources size_of(const Configuration& config, const VmDeclaration& vm);

// The profile that the VM names; nullptr: none, or one that does not exist.
[[nodiscard]] const VmPolicy* profile_of(const Configuration& config, const VmDeclaration& vm);

// What resolve() answers for one key, where somebody has said it; nullptr: nobody has. Resolving
// thousands of VMs whole takes longer than whatever is done with the answers.
template <class T>
[[nodiscard]] const T* said(const VmPolicy& own, const VmPolicy* profile,
                            std::optional<T> VmPolicy::*key) {
  if (own.*key) return &*(own.*key);
  return profile != nullptr && profile->*key ? &*(profile->*key) : nullptr;
}
template <class T>
[[nodiscard]] const T* said(const Configuration& config, const VmDeclaration& vm,
                            std::optional<T> VmPolicy::*key) {
  return said(vm.policy, profile_of(config, vm), key);
}

// What a host offers to VMs: its total without what the host itself keeps, times the overcommit.
// Saturates; never less than nothing.
[[nodiscard]] Resources offered(const Resources& total, const Resources& reserved,
                                const Overcommit& factor);

}  // namespace clusterd
