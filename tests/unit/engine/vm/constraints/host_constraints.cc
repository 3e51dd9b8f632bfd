// Tests exclusive nodes, and the machine type and CPU that a domain requires.

#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/notices/hardware.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace host_constraints_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

struct OneHost {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").vm("a");

  OneHost() {
    domain().virt_type = "kvm";
    facts().virt_type = "kvm";
  }
  DomainFacts& domain() { return cluster.declaration("a").domain; }
  HostFacts& facts() { return cluster.node_state("n1").facts; }
  // Returns why VM "a" may not start on n1.
  std::optional<Notice> exclusion() {
    const auto no =
        check_constraints(cluster.state(), cluster.vm_id("a"), NodeId(1), cluster.state().time);
    return no ? no->detail : std::nullopt;
  }
};

}  // namespace

TEST_CASE("constraints: an exclusive node accepts only VMs that allow it") {
  OneHost host;
  PlacementRules& rules = *host.cluster.declaration("a").policy.placement;
  host.cluster.node_declaration("n1").exclusive = true;
  CHECK(host.exclusion() == notice::excluded_exclusive);
  rules.prefer.nodes = {{"n1"}};  // a preference is not a permission
  CHECK(host.exclusion() == notice::excluded_exclusive);
  rules.allow = {"n1", "n2"};
  CHECK_FALSE(host.exclusion());
  rules.avoid = {"n1"};
  CHECK(host.exclusion() == notice::excluded_avoid);
}

TEST_CASE("constraints: a VM of hardware version 2 starts only where its memory has addresses") {
  OneHost host;
  host.cluster.declaration("a").hardware.max_memory = 1ULL << 40;
  host.facts().address_bits = 39;
  CHECK_FALSE(host.exclusion());
  host.cluster.declaration("a").hardware.version = 2;
  CHECK(host.exclusion() == notice::excluded_address_bits(39U, 42U));
  for (const std::uint32_t bits : {0U, 42U}) {
    host.facts().address_bits = bits;
    CHECK_FALSE(host.exclusion());
  }
}

TEST_CASE("constraints: a VM starts only where its machine type exists") {
  OneHost host;
  host.domain().machine = "pc-i440fx-9.0";
  CHECK_FALSE(host.exclusion());  // the node has reported no machine types
  host.facts().machines = {"pc", "pc-i440fx-2.12", "pc-i440fx-7.2", "pc-q35-9.1", "q35"};
  CHECK(host.exclusion() == notice::excluded_machine_type("pc-i440fx-9.0", "pc-i440fx-7.2"));
  SECTION("versions are compared as numbers") {
    host.facts().machines = {"pc-i440fx-2.9", "pc-i440fx-2.12"};
    CHECK(host.exclusion() == notice::excluded_machine_type("pc-i440fx-9.0", "pc-i440fx-2.12"));
  }
  SECTION("a distribution's own names are not versions") {
    host.facts().machines = {"pc-i440fx-2.9", "pc-i440fx-jammy", "pc-i440fx-8.1+pve0",
                             "pc-i440fx-8."};
    CHECK(host.exclusion() == notice::excluded_machine_type("pc-i440fx-9.0", "pc-i440fx-2.9"));
  }
  SECTION("the newest version is not named for a removed type, another family or no family") {
    for (const char* machine : {"pc-i440fx-1.3", "pseries-7.2", "microvm", "pc-i440fx-"}) {
      host.domain().machine = machine;
      CHECK(host.exclusion() == notice::excluded_machine_type(machine, std::nullopt));
    }
  }
  SECTION("an alias is accepted, and so is a domain without a machine type") {
    host.domain().machine = "q35";
    CHECK_FALSE(host.exclusion());
    host.domain().machine = "";
    CHECK_FALSE(host.exclusion());
  }
  SECTION("facts about another virtualization type are ignored") {
    host.facts().virt_type = "qemu";
    CHECK_FALSE(host.exclusion());
  }
}

TEST_CASE("constraints: a custom CPU model must be usable on the host") {
  OneHost host;
  host.domain().cpu = {CpuMode::custom, "EPYC-Milan", "", true};
  CHECK_FALSE(host.exclusion());  // the node has reported no CPU models
  host.facts().cpu_models = {"EPYC", "qemu64"};
  CHECK(host.exclusion() == notice::excluded_cpu_model("EPYC-Milan"));
  SECTION("the model is usable") {
    host.facts().cpu_models.insert("EPYC-Milan");
  }
  SECTION("the domain names no model") {
    host.domain().cpu.model.clear();
  }
  SECTION("the domain disables libvirt's check") {
    host.domain().cpu.checked = false;
  }
  SECTION("any other CPU mode starts on any host") {
    host.domain().cpu.mode =
        GENERATE(CpuMode::none, CpuMode::host_model, CpuMode::host_passthrough, CpuMode::maximum);
  }
  SECTION("facts about another virtualization type are ignored") {
    host.domain().virt_type = "qemu";
  }
  CHECK_FALSE(host.exclusion());
}

TEST_CASE("constraints: a custom CPU may name its vendor") {
  OneHost host;
  host.domain().cpu = {CpuMode::custom, "qemu64", "Intel", true};
  host.facts().cpu_models = {"qemu64"};
  CHECK_FALSE(host.exclusion());  // the node's vendor is unknown
  host.facts().cpu_vendor = "AMD";
  CHECK(host.exclusion() == notice::excluded_cpu_vendor("Intel", "AMD"));
  host.facts().cpu_vendor = "Intel";
  CHECK_FALSE(host.exclusion());
}

TEST_CASE("constraints: the first violated constraint is reported") {
  OneHost host;
  host.domain().machine = "pc-i440fx-9.0";
  host.domain().cpu = {CpuMode::custom, "EPYC-Milan", "", true};
  host.facts().machines = {"pc"};
  host.facts().cpu_models = {"qemu64"};
  host.cluster.node_declaration("n1").exclusive = true;
  CHECK(host.exclusion() == notice::excluded_exclusive);
  host.cluster.node_declaration("n1").exclusive = false;
  CHECK(host.exclusion() == notice::excluded_machine_type("pc-i440fx-9.0", std::nullopt));
  host.facts().machines = {"pc-i440fx-9.0"};
  CHECK(host.exclusion() == notice::excluded_cpu_model("EPYC-Milan"));
}

TEST_CASE("placement: a plan skips exclusive nodes and nodes without the machine type") {
  ClusterBuilder cluster =
      ClusterBuilder().node("n1").node("n2").node("n3").node("n4").vm("a", {.on = "n1"});
  cluster.declaration("a").domain.virt_type = "kvm";
  cluster.declaration("a").domain.machine = "pc-q35-9.0";
  cluster.node_declaration("n2").exclusive = true;
  cluster.node_state("n3").facts.virt_type = "kvm";
  cluster.node_state("n3").facts.machines = {"pc-q35-7.2"};
  cluster.record_death("n1");
  const StartDemand demand{cluster.vm_id("a"), Cause::node_lost, std::nullopt, {}};
  const auto plan = plan_starts(cluster.state(), {demand}, cluster.state().time);
  REQUIRE(plan.size() == 1);
  CHECK(std::get<Chosen>(plan.front().result).node == NodeId(4));
  cluster.lose("n4");
  const auto none = plan_starts(cluster.state(), {demand}, cluster.state().time);
  std::vector<Notice> reasons;
  for (const Exclusion& no : std::get<NoCandidate>(none.front().result).excluded) {
    reasons.push_back(describe(no));
  }
  CHECK(reasons == std::vector{notice::excluded_not_member(), notice::excluded_exclusive(),
                               notice::excluded_machine_type("pc-q35-9.0", "pc-q35-7.2"),
                               notice::excluded_lost()});
}

}  // namespace host_constraints_test
