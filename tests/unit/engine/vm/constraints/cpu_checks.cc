#include "clusterd/engine/vm/constraints/cpu_checks.h"

#include <cstddef>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/serialize.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/cpu_features.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/vm/cpu.h"
#include "clusterd/model/vm/inventory.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace cpu_checks_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

using Names = std::set<std::string>;

// VM "a" runs on n1, with host-model.
struct TwoCpus : ClusterBuilder {
  TwoCpus() {
    node("n1").node("n2").vm("a", {.on = "n1"});
    state().feature_level = 4;
    declaration("a").domain.virt_type = "kvm";
    declaration("a").domain.cpu.mode = CpuMode::host_model;
    for (const char* name : {"n1", "n2"}) {
      facts(name).virt_type = "kvm";
      facts(name).cpu_vendor = "AMD";
      facts(name).cpu_model = "EPYC";
      report(name, {"avx2"});
    }
  }
  HostFacts& facts(const std::string& name) { return node_state(name).facts; }
  void report(const std::string& name, const Names& features) {
    HostFacts next = facts(name);
    next.cpu_feature_names = features;
    next.cpu_features = digest_of(to_bytes(features));
    store_facts(state(), node_id(name), next);
  }
  std::optional<Notice> why_not_n2(NodePurpose purpose = NodePurpose::required_migration) {
    const auto excluded = hard_exclusion(state(), vm_state("a"), node_id("n2"), purpose);
    return excluded ? excluded->detail : std::nullopt;
  }
};

}  // namespace

TEST_CASE_METHOD(TwoCpus, "CPU checks: a running guest keeps its vendor, whatever its model") {
  declaration("a").domain.cpu.mode =
      GENERATE(CpuMode::none, CpuMode::custom, CpuMode::host_model, CpuMode::host_passthrough);
  facts("n2").cpu_vendor = "Intel";
  for (const NodePurpose purpose :
       {NodePurpose::required_migration, NodePurpose::optional_migration, NodePurpose::secondary}) {
    CHECK(why_not_n2(purpose) == notice::excluded_other_cpu_vendor("AMD", "Intel"));
  }
  CHECK_FALSE(why_not_n2(NodePurpose::start));
  CHECK_FALSE(why_not_n2(NodePurpose::reserve));
  CHECK(forecast(state(), {}, state().time, {node_id("n1")}).actions.empty());
}

TEST_CASE_METHOD(TwoCpus, "CPU checks: the vendor does not count for emulation or below level 4") {
  declaration("a").domain.cpu.mode = CpuMode::custom;
  facts("n2").cpu_vendor = "Intel";
  SECTION("emulation") {
    declaration("a").domain.virt_type = "qemu";
  }
  SECTION("level 3") {
    state().feature_level = 3;
  }
  CHECK_FALSE(why_not_n2());
}

TEST_CASE_METHOD(TwoCpus, "CPU checks: the features count, and not the base model") {
  facts("n2").cpu_model = "EPYC-Genoa";
  report("n2", {"avx2", "gds-no"});
  CHECK_FALSE(why_not_n2());
  report("n2", {"gds-no"});
  CHECK(why_not_n2() == notice::excluded_running_cpu_features(Names{"avx2"}));
  CHECK_FALSE(why_not_n2(NodePurpose::reserve));
}

TEST_CASE_METHOD(TwoCpus,
                 "CPU checks: a guest keeps its CPU when its host or declaration changes") {
  report("n1", {"gds-no"});
  report("n2", {"gds-no"});
  declaration("a").domain.cpu.mode = CpuMode::custom;
  CHECK(why_not_n2() == notice::excluded_running_cpu_features(Names{"avx2"}));
}

TEST_CASE_METHOD(TwoCpus, "CPU checks: a guest does not need features that it has not received") {
  report("n1", {"avx2", "invtsc", "pcommit"});
  vm_state("a").definition.cpu.reset();
  CHECK(why_not_n2() == notice::excluded_running_cpu_features(Names{"pcommit"}));
  declaration("a").hardware.cpu_features = {"-pcommit"};
  CHECK_FALSE(why_not_n2());
}

TEST_CASE_METHOD(TwoCpus, "CPU checks: QEMU 10.1 still provides what it no longer lists on AMD") {
  report("n1", {"avx2", "arch-capabilities", "mds-no"});
  vm_state("a").definition.cpu.reset();
  facts("n2").qemu_version = 10'000'013;
  CHECK(why_not_n2() == notice::excluded_running_cpu_features);
  facts("n2").qemu_version = 10'001'000;
  CHECK_FALSE(why_not_n2());
  facts("n1").cpu_vendor = facts("n2").cpu_vendor = "Intel";
  CHECK(why_not_n2() == notice::excluded_running_cpu_features);
}

TEST_CASE_METHOD(TwoCpus, "CPU checks: host-passthrough needs the same processor") {
  report("n2", {"avx2", "gds-no"});
  facts("n1").cpu_signature = facts("n2").cpu_signature = "25/1";
  facts("n1").address_bits = facts("n2").address_bits = 48;
  declaration("a").domain.cpu.mode = CpuMode::host_passthrough;
  CHECK_FALSE(why_not_n2());
  SECTION("another model") {
    facts("n2").cpu_signature = "25/17";
  }
  SECTION("fewer address bits") {
    facts("n2").address_bits = 43;
  }
  CHECK(why_not_n2() == notice::excluded_other_processor("n1"));
  declaration("a").domain.cpu.mode = CpuMode::host_model;
  CHECK_FALSE(why_not_n2());
}

TEST_CASE_METHOD(TwoCpus, "CPU checks: a start and the reserve need the declared features") {
  declaration("a").hardware.cpu_features = {"avx2", "md-clear", "-rdseed"};
  for (const NodePurpose purpose : {NodePurpose::start, NodePurpose::reserve}) {
    CHECK(why_not_n2(purpose) == notice::excluded_declared_cpu_features(Names{"md-clear"}));
  }
  report("n2", {});
  CHECK_FALSE(why_not_n2(NodePurpose::start));
}

TEST_CASE_METHOD(TwoCpus, "CPU features: a node and a VM store a bitmap instead of names") {
  Names many;
  for (int i = 0; i < 400; ++i) many.insert("feature-" + std::to_string(i));
  const std::size_t before = encoded_size(node_state("n1"));
  report("n1", many);
  CHECK(cpu_feature_names(state(), node_state("n1").cpu_features) == many);
  CHECK(encoded_size(node_state("n1")) < before + 100);
  vm_state("a").definition.cpu.reset();
  CHECK(encoded_size(running_cpu(state(), vm_state("a"), node_id("n1"))) < 120);
}

TEST_CASE_METHOD(TwoCpus, "CPU features: without ids for all names, the pool decides") {
  Names many;
  for (std::size_t i = 0; i < kCpuFeatureLimit; ++i) many.insert(std::to_string(i));
  report("n2", many);
  CHECK(node_state("n2").cpu_features.empty());
  CHECK(has_stored_cpu_features(state(), node_state("n2"), many));
  CHECK(why_not_n2() == notice::excluded_cpu_pool("n1"));
}

}  // namespace cpu_checks_test
