#include "clusterd/model/config/check_placement.h"

#include "clusterd/notices/config.h"
#include "tests/support/catch.h"

namespace check_placement_test {

using namespace clusterd;

namespace {

constexpr std::uint64_t kGib = 1ULL << 30;
using Names = std::set<std::string>;

struct Rules {
  Names anti_affinity = {};
  Names affinity = {};
  Names allow = {};
  Names needs = {};
  std::uint64_t memory = 1;  // GiB
  DesiredState state = DesiredState::running;
  bool preemptible = false;
};

struct Declared {
  Declared() { config_.cluster.reserve_host_failures = 0; }
  Declared& node(const std::string& name, std::optional<std::uint64_t> memory = std::nullopt,
                 const Names& provides = {}) {
    NodeDeclaration& node = config_.nodes[name];
    if (memory) node.capacity = Resources{*memory * kGib, 64};
    node.provides = provides;
    node.fencing = {{"bmc-" + name}};
    config_.fence_devices["bmc-" + name].agent = "fence_x";
    return *this;
  }
  Declared& vm(const std::string& name, const Rules& rules = {}) {
    VmDeclaration& vm = config_.vms[name];
    vm.domain.uuid.uuid.bytes[15] = static_cast<std::uint8_t>(config_.vms.size());
    config_.domain_xml[vm.domain.xml] = "<domain/>";
    vm.domain.size = {rules.memory * kGib, 1};
    vm.policy.placement.emplace();
    vm.policy.placement->anti_affinity = rules.anti_affinity;
    vm.policy.placement->affinity = rules.affinity;
    vm.policy.placement->allow = rules.allow;
    vm.policy.requires_ = rules.needs;
    vm.policy.state = rules.state;
    vm.policy.preemptible = rules.preemptible;
    return *this;
  }
  std::vector<Finding> found() const { return check(config_); }

  Configuration config_;
};

using FindingList = std::vector<Finding>;

template <class... Items>
Notice list_of(Items... items) {
  return notice::config_list(std::array{items...}, std::nullopt);
}

Notice single_vm(const char* name) {
  return notice::config_affinity_group(name, std::nullopt);
}

}  // namespace

TEST_CASE("check: anti-affinity within an affinity group is an error that lists the chain") {
  Declared cluster;
  cluster.node("n1").node("n2").vm("app", {.affinity = {"cache"}}).vm("cache");
  cluster.vm("db", {.affinity = {"cache"}});
  cluster.vm("web", {.anti_affinity = {"db"}, .affinity = {"app"}});
  const auto link = notice::config_affinity_link;
  const Notice chain = list_of(link("web", "app"), link("app", "cache"), link("db", "cache"));
  CHECK(cluster.found() == FindingList{{"vms.web.placement.anti_affinity[db]",
                                        notice::config_affinity_conflict("web", "db", chain)}});
}

TEST_CASE("check: an affinity group must fit on one node") {
  Declared cluster;
  const auto only = [](const std::string& vm, Notice problem) {
    return FindingList{{"vms." + vm + ".placement.affinity", std::move(problem)}};
  };
  SECTION("the running members need too much memory") {
    cluster.node("n1", 4).node("n2", 6);
    cluster.vm("a", {.affinity = {"b", "c"}, .memory = 3}).vm("b", {.memory = 3});
    cluster.vm("c", {.memory = 3, .state = DesiredState::stopped});
    CHECK(cluster.found().empty());
    cluster.vm("c", {.memory = 3});
    CHECK(cluster.found() ==
          only("a", notice::config_group_too_large(list_of("a", "b", "c"), list_of("n1", "n2"))));
  }
  SECTION("no node provides all requirements") {
    cluster.node("n1", 8, {"san-a"}).node("n2", 8, {"san-b"});
    cluster.vm("a", {.needs = {"san-a"}}).vm("b", {.affinity = {"a"}, .needs = {"san-b"}});
    CHECK(cluster.found() ==
          only("b", notice::config_group_requirements_unmet(
                        list_of("a", "b"), Names{"san-a", "san-b"}, list_of("n1", "n2"))));
  }
  SECTION("the members allow different nodes") {
    cluster.node("n1").node("n2").vm("a", {.allow = {"n1"}}).vm("b", {.affinity = {"a"}});
    cluster.vm("c", {.affinity = {"b"}, .allow = {"n2"}});
    const std::vector restrictions{notice::config_eligible_nodes("a", list_of("n1")),
                                   notice::config_eligible_nodes("c", list_of("n2"))};
    CHECK(cluster.found() == only("b", notice::config_group_no_allowed_node(
                                           list_of("a", "b", "c"), restrictions, std::nullopt)));
  }
  SECTION("a member that does not fit by itself is reported only once") {
    cluster.node("n1", 4).vm("a", {.affinity = {"b"}, .memory = 5}).vm("b");
    CHECK(cluster.found() == FindingList{{"vms.a", notice::config_vm_too_large(list_of("n1"))}});
  }
}

TEST_CASE("check: VMs with anti-affinity need enough distinct nodes") {
  Declared cluster;
  const Notice abc = list_of(single_vm("a"), single_vm("b"), single_vm("c"));
  const FindingList too_few{{"vms.a.placement.anti_affinity",
                             notice::config_anti_affinity_too_few_nodes(abc, list_of("n1", "n2"))}};
  SECTION("a rule applies in both directions") {
    cluster.node("n1").node("n2");
    cluster.vm("a", {.anti_affinity = {"b", "c"}}).vm("b", {.anti_affinity = {"c"}}).vm("c");
    CHECK(cluster.found() == too_few);
    CHECK(cluster.node("n3").found().empty());
  }
  SECTION("only nodes that are allowed and large enough count") {
    cluster.node("n1", 8).node("n2", 8).node("n3", 2);
    cluster.vm("a", {.anti_affinity = {"b", "c"}, .memory = 4});
    cluster.vm("b", {.anti_affinity = {"c"}, .memory = 4});
    cluster.vm("c", {.allow = {"n1", "n2"}}).vm("d", {.anti_affinity = {"a"}});
    CHECK(cluster.found() == too_few);
  }
  SECTION("VMs without a rule between them can share a node") {
    cluster.node("n1").node("n2").node("n3");
    cluster.vm("a", {.allow = {"n1"}}).vm("b", {.allow = {"n1", "n2"}});
    cluster.vm("c", {.anti_affinity = {"a", "b"}, .allow = {"n2"}});
    cluster.vm("d", {.anti_affinity = {"a", "b", "c"}});
    cluster.vm("e", {.anti_affinity = {"a", "b"}, .allow = {"n1", "n2"}});
    CHECK(cluster.found().empty());
  }
  SECTION("the finding lists the nodes of each VM if they differ") {
    cluster.node("n1").node("n2").node("n3");
    cluster.vm("a", {.anti_affinity = {"b"}, .allow = {"n1"}}).vm("b", {.allow = {"n1", "n2"}});
    cluster.vm("c", {.anti_affinity = {"a", "b"}, .allow = {"n2"}});
    const std::vector restrictions{
        notice::config_eligible_nodes(single_vm("a"), list_of("n1")),
        notice::config_eligible_nodes(single_vm("b"), list_of("n1", "n2")),
        notice::config_eligible_nodes(single_vm("c"), list_of("n2"))};
    CHECK(cluster.found() ==
          FindingList{{"vms.a.placement.anti_affinity",
                       notice::config_anti_affinity_unsatisfiable(abc, restrictions)}});
  }
  SECTION("a stopped VM needs no node") {
    cluster.node("n1").vm("a", {.anti_affinity = {"b"}}).vm("b", {.state = DesiredState::stopped});
    CHECK(cluster.found().empty());
  }
  SECTION("a rule applies to the whole affinity group of a VM") {
    cluster.node("n1").node("n2").vm("a", {.affinity = {"x"}}).vm("b", {.anti_affinity = {"a"}});
    cluster.vm("c", {.anti_affinity = {"x", "b"}}).vm("x");
    const Notice vms =
        list_of(notice::config_affinity_group("a", list_of("x")), single_vm("b"), single_vm("c"));
    CHECK(cluster.found() ==
          FindingList{{"vms.b.placement.anti_affinity",
                       notice::config_anti_affinity_too_few_nodes(vms, list_of("n1", "n2"))}});
  }
}

TEST_CASE("check: preemptible has no effect in a group with a member that is not preemptible") {
  Declared cluster;
  cluster.node("n1").node("n2").vm("a", {.affinity = {"b"}, .preemptible = true}).vm("b");
  cluster.vm("c", {.affinity = {"d"}, .preemptible = true}).vm("d", {.preemptible = true});
  const Notice chain = list_of(notice::config_affinity_link("a", "b"));
  CHECK(cluster.found() ==
        FindingList{{"vms.a.preemptible", notice::config_preemptible_ineffective("b", chain),
                     Severity::warning}});
}

TEST_CASE("check: all unsatisfiable rules are reported together") {
  Declared cluster;
  cluster.node("n1", 4).vm("a", {.anti_affinity = {"b"}}).vm("b").vm("c", {.memory = 5});
  cluster.vm("d", {.anti_affinity = {"e"}, .affinity = {"e"}}).vm("e").vm("f", {.needs = {"san"}});
  const Notice n1 = list_of("n1");
  const Notice ab = list_of(single_vm("a"), single_vm("b"));
  const Notice chain = list_of(notice::config_affinity_link("d", "e"));
  CHECK(cluster.found() ==
        FindingList{
            {"vms.a.placement.anti_affinity", notice::config_anti_affinity_too_few_nodes(ab, n1)},
            {"vms.c", notice::config_vm_too_large(n1)},
            {"vms.d.placement.anti_affinity[e]", notice::config_affinity_conflict("d", "e", chain)},
            {"vms.f", notice::config_requirements_unmet(Names{"san"}, n1)}});
}

TEST_CASE("check: a reserve for the failure of every node is a warning") {
  Declared cluster;
  cluster.node("n1").vm("a");
  cluster.config_.cluster.reserve_host_failures = 1;
  CHECK(cluster.found() ==
        FindingList{{"cluster.reserve.host_failures", notice::config_reserve_impossible(1, 1),
                     Severity::warning}});
  CHECK(cluster.node("n2").found().empty());
}

}  // namespace check_placement_test
