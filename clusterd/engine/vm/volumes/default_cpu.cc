#include "clusterd/engine/vm/volumes/default_cpu.h"

#include <algorithm>
#include <array>
#include <optional>
#include <set>
#include <span>
#include <string>

namespace clusterd {
namespace {

using Names = std::span<const char* const>;

// The oldest models of each vendor that meet the level x86-64-v3. Newer ones would keep the VM from
// older hosts, such as those of another site. An AMD host also offers Intel's models, with which a
// guest would not recognize its processor, and would omit the mitigations for it.
constexpr std::array kIntelModels{"Haswell-noTSX-IBRS", "Haswell-noTSX"};
constexpr std::array kAmdModels{"EPYC-IBPB", "EPYC"};
constexpr std::array kNeutralModels{"Westmere", "Nehalem", "qemu64"};
constexpr std::array kFirstModels{"Haswell-noTSX-IBRS", "EPYC-IBPB", "Haswell-noTSX", "EPYC",
                                  "Westmere",           "Nehalem",   "qemu64"};

// What x86-64-v3 adds to Westmere, and the instructions for cryptography of the same generation.
constexpr std::array kLevel3Features{"abm",  "avx", "avx2",  "bmi1", "bmi2",
                                     "f16c", "fma", "movbe", "xsave"};
constexpr std::array kCryptographyFeatures{"pclmuldq", "rdrand"};
// AMD's processors have both since Zen, and Intel's never have the second.
constexpr std::array kZenFeatures{"sha-ni", "sse4a"};

// No model enables all of these (docs/system/cpu-models-x86.rst.inc of QEMU). The features that
// declare a processor immune are left out, because they would tie the VM to newer hosts.
constexpr std::array kIntelMitigations{"md-clear", "pcid", "spec-ctrl", "ssbd", "stibp"};
constexpr std::array kAmdMitigations{"amd-ssbd", "amd-stibp", "ibpb", "ibrs", "virt-ssbd"};

// Returns whether some hosts know their `list`, and all of these have the name in it.
bool is_common(std::span<const HostCpu> hosts, std::set<std::string> HostCpu::* list,
               const char* name) {
  const auto has = [&](const HostCpu& host) { return (host.*list).contains(name); };
  const auto lacks = [&](const HostCpu& host) { return !(host.*list).empty() && !has(host); };
  return std::ranges::any_of(hosts, has) && std::ranges::none_of(hosts, lacks);
}

std::optional<std::string> first_common_model(std::span<const HostCpu> hosts, Names models) {
  for (const char* model : models) {
    if (is_common(hosts, &HostCpu::models, model)) return model;
  }
  return std::nullopt;
}

bool have_all(std::span<const HostCpu> hosts, Names features) {
  return std::ranges::all_of(
      features, [&](const char* name) { return is_common(hosts, &HostCpu::features, name); });
}

void add_common(std::span<const HostCpu> hosts, Names features, DefaultCpu& cpu) {
  for (const char* name : features) {
    if (is_common(hosts, &HostCpu::features, name)) cpu.features.insert(name);
  }
}

bool are_all_from(std::span<const HostCpu> hosts, const char* vendor) {
  return std::ranges::all_of(hosts, [&](const HostCpu& host) { return host.vendor == vendor; });
}

std::optional<DefaultCpu> without_mitigations(std::span<const HostCpu> hosts) {
  if (are_all_from(hosts, "AMD")) {
    if (const auto model = first_common_model(hosts, kAmdModels)) return DefaultCpu{*model};
    // Linux hides the defective RDSEED of Zen 5, which makes every EPYC model unusable.
    if (have_all(hosts, kLevel3Features) && have_all(hosts, kZenFeatures) &&
        !is_common(hosts, &HostCpu::features, "rdseed")) {
      DefaultCpu cpu{"EPYC", {"-rdseed"}};
      add_common(hosts, kZenFeatures, cpu);  // placement ignores a model that lacks a feature
      return cpu;
    }
  } else if (const auto model = first_common_model(hosts, kIntelModels)) {
    return DefaultCpu{*model};
  }
  const auto model = first_common_model(hosts, kNeutralModels);
  if (!model) return std::nullopt;
  DefaultCpu cpu{*model};
  add_common(hosts, kLevel3Features, cpu);
  add_common(hosts, kCryptographyFeatures, cpu);
  return cpu;
}

}  // namespace

DefaultCpu default_cpu(std::span<const HostCpu> hosts) {
  auto cpu = without_mitigations(hosts);
  if (!cpu) return {};
  if (!are_all_from(hosts, "AMD")) add_common(hosts, kIntelMitigations, *cpu);
  if (!are_all_from(hosts, "Intel")) add_common(hosts, kAmdMitigations, *cpu);
  return *cpu;
}

std::string first_default_cpu(std::span<const HostCpu> hosts) {
  return first_common_model(hosts, kFirstModels).value_or(DefaultCpu{}.model);
}

}  // namespace clusterd
