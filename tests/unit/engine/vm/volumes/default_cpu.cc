// The hosts have the relevant models and features that libvirt lists for such processors.
#include "clusterd/engine/vm/volumes/default_cpu.h"

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/catch.h"

namespace default_cpu_test {

using namespace clusterd;

namespace {

using Names = std::set<std::string>;

Names with_level_3(Names features) {
  features.insert({"abm", "avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "movbe", "xsave",
                   "pclmuldq", "rdrand"});
  return features;
}

HostCpu host(const std::string& vendor, Names models, Names features) {
  models.insert({"Nehalem", "Westmere", "qemu64"});
  return {vendor, std::move(models), with_level_3(std::move(features))};
}

HostCpu zen2() {
  return host(
      "AMD", {"EPYC", "EPYC-IBPB", "EPYC-Rome"},
      {"amd-ssbd", "amd-stibp", "ibpb", "rdseed", "sha-ni", "ssbd", "sse4a", "stibp", "virt-ssbd"});
}

HostCpu genoa() {
  HostCpu cpu = zen2();
  cpu.models.insert({"EPYC-Genoa", "Haswell-noTSX", "Haswell-noTSX-IBRS"});
  cpu.features.insert({"ibrs", "pcid", "spec-ctrl"});
  return cpu;
}

HostCpu zen5() {
  return host("AMD", {},
              {"amd-ssbd", "amd-stibp", "ibpb", "ibrs", "sha-ni", "spec-ctrl", "ssbd", "sse4a",
               "stibp", "virt-ssbd"});
}

HostCpu granite_rapids() {
  return host("Intel", {"Haswell-noTSX", "Haswell-noTSX-IBRS", "SapphireRapids"},
              {"amd-ssbd", "amd-stibp", "ibpb", "ibrs", "md-clear", "pcid", "rdseed", "sha-ni",
               "spec-ctrl", "ssbd", "stibp"});
}

DefaultCpu choice(const std::vector<HostCpu>& hosts) {
  return default_cpu(hosts);
}

}  // namespace

TEST_CASE("default CPU: each vendor gets its own model, with the mitigations of all hosts") {
  CHECK(choice({genoa()}) ==
        DefaultCpu{"EPYC-IBPB", {"amd-ssbd", "amd-stibp", "ibpb", "ibrs", "virt-ssbd"}});
  CHECK(choice({genoa(), zen2()}) ==
        DefaultCpu{"EPYC-IBPB", {"amd-ssbd", "amd-stibp", "ibpb", "virt-ssbd"}});
  CHECK(choice({granite_rapids()}) ==
        DefaultCpu{"Haswell-noTSX-IBRS", {"md-clear", "pcid", "spec-ctrl", "ssbd", "stibp"}});
}

TEST_CASE("default CPU: Zen 5 without RDSEED gets an EPYC without it") {
  CHECK(choice({zen5(), genoa()}) == DefaultCpu{"EPYC",
                                                {"-rdseed", "amd-ssbd", "amd-stibp", "ibpb", "ibrs",
                                                 "sha-ni", "sse4a", "virt-ssbd"}});
}

TEST_CASE("default CPU: mixed vendors get the level x86-64-v3 if all hosts have it") {
  CHECK(choice({zen2(), granite_rapids()}) ==
        DefaultCpu{"Westmere", with_level_3({"amd-ssbd", "amd-stibp", "ibpb", "ssbd", "stibp"})});
  CHECK(choice({genoa(), granite_rapids()}).model == "Haswell-noTSX-IBRS");
  const HostCpu old{"Intel", {"Nehalem", "qemu64"}, {"ssbd"}};
  CHECK(choice({zen2(), old}) == DefaultCpu{"Nehalem", {"ssbd"}});
}

TEST_CASE("default CPU: unknown features are not required") {
  CHECK(choice({}) == DefaultCpu{"Nehalem"});
  CHECK(choice({{"AMD", {"Westmere", "qemu64"}, {}}}) == DefaultCpu{"Westmere"});
  CHECK(choice({{"AMD", {"486"}, {"ssbd"}}}) == DefaultCpu{"Nehalem"});
}

TEST_CASE("default CPU: hardware version 1 keeps its choice") {
  CHECK(first_default_cpu(std::vector{genoa()}) == "Haswell-noTSX-IBRS");
  CHECK(first_default_cpu(std::vector{zen5()}) == "Westmere");
}

}  // namespace default_cpu_test
