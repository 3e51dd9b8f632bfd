#include "clusterd/engine/admin/commands/state_size.h"

#include "clusterd/base/serialize.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/engine/admin/commands/proposal.h"
#include "clusterd/engine/kernel/failover_records.h"
#include "clusterd/engine/whatif/offline.h"
#include "clusterd/engine/whatif/review.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/limits.h"
#include "clusterd/model/state_digest.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "tests/support/catch.h"
#include "tests/support/large_texts.h"
#include "tests/support/logged_cluster.h"

namespace state_size_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// Declares stopped VMs that each have a domain XML of the largest permitted size.
Declarations large_vms(std::uint32_t count) {
  Declarations declared;
  for (std::uint32_t i = 0; i < count; ++i) {
    CompressedText xml = uncompressed(limits::kDomainXml, std::to_string(i));
    VmDeclaration& vm = declared.vms["large" + std::to_string(i)];
    vm.domain.uuid = VmId{numbered_uuid(7, i + 1)};
    vm.domain.size = {gib(1), 1};
    vm.domain.xml = xml.digest();
    vm.policy.state = DesiredState::stopped;
    declared.domain_xml[vm.domain.xml] = std::move(xml);
  }
  return declared;
}

bool exceeds(const std::vector<Finding>& findings) {
  return std::any_of(findings.begin(), findings.end(), [](const Finding& finding) {
    return finding.severity == Severity::error && (finding.notice == notice::state_size_limit ||
                                                   finding.notice == notice::state_entry_limit);
  });
}

FailoverRecord failover_of(std::uint32_t vms) {
  const ClusterTime at{1};
  FailoverRecord record;
  for (std::uint32_t i = 0; i < vms; ++i) {
    const VmId id{numbered_uuid(9, i + 1)};
    record.vms[id] = {{n1, {}}, n2, at, at, at, at};
    record.names[id] = std::string(63, 'x');
  }
  return record;
}

}  // namespace

TEST_CASE_METHOD(LoggedCluster, "state size: a change that leaves no room to grow is rejected") {
  ChangeConfiguration body = change();
  body.upsert = large_vms(390);  // 97.5 MiB
  CHECK(exceeds(review(state(), body, now()).validated.findings));
  CHECK(exceeds(offline_state(merge(state().config, body.upsert), nullptr).findings));
  CHECK(deliver(body).rejection.value().contains(notice::state_size_limit));
  CHECK(state().config.vms.size() == 1);
}

TEST_CASE_METHOD(LoggedCluster, "state size: the largest accepted state loads after it has grown") {
  ChangeConfiguration body = change();
  body.upsert = large_vms(383);
  must(body);
  ChangeConfiguration more = change();
  more.upsert = large_vms(384);
  REQUIRE(exceeds(validate_change(state(), more).findings));

  std::string text;
  while (text.size() < 2000) text += "\u20ac";  // a cut must not split a character
  state().history.clear();
  for (std::uint64_t i = 1; i <= kHistoryLimit; ++i) {
    state().history[i] = {.notice = notice::external_message(text),
                          .by = std::string(32, 'u') + " on " + std::string(63, 'n')};
  }
  for (std::uint64_t i = 1; i <= kFailoverLimit; ++i) state().failovers[i] = failover_of(384);
  trim_failovers(state());
  const auto loaded = decode_state(encode_state(state()));
  REQUIRE(std::holds_alternative<ClusterState>(loaded));
  CHECK(state_digest(std::get<ClusterState>(loaded)) == state_digest(state()));
}

TEST_CASE_METHOD(LoggedCluster, "state size: a state beyond the limit can shrink but not grow") {
  state() = with_configuration(state(), merge(state().config, large_vms(390)));
  ChangeConfiguration body = change();
  body.upsert.nodes["n1"] = node_declaration("n1");
  CHECK_FALSE(exceeds(validate_change(state(), body).findings));
  body.upsert.nodes["n1"].labels["rack"] = "r1";
  CHECK(exceeds(validate_change(state(), body).findings));
  // The memo allows a shortcut for changes that keep all domains.
  measure_declarations(state().config);
  CHECK(exceeds(validate_change(state(), body).findings));
  ChangeConfiguration policy = change();
  policy.upsert.vms["large0"] = state().config.vms.at("large0");
  CHECK_FALSE(exceeds(validate_change(state(), policy).findings));
  policy.upsert.vms["large0"].policy.priority = 7;
  CHECK(exceeds(validate_change(state(), policy).findings));
  delete_vm("large0");
}

TEST_CASE_METHOD(LoggedCluster, "state size: a tombstone counts, but less than the deleted VM") {
  const std::size_t declared = snapshot_budget(state(), state().config);
  Configuration without = state().config;
  without.vms.clear();
  const std::size_t held = snapshot_budget(state(), without);
  vm_state("web").holders.clear();
  CHECK(held < declared);
  CHECK(held > snapshot_budget(state(), without));
}

TEST_CASE_METHOD(LoggedCluster, "state size: objects that accumulate over changes are counted") {
  Configuration next = state().config;
  for (std::size_t i = 0; i < limits::kElements; ++i) next.profiles["p" + std::to_string(i)];
  CHECK_FALSE(exceeds(check_state_limits(state(), next)));
  next.profiles["one-more"];
  CHECK(exceeds(check_state_limits(state(), next)));
}

TEST_CASE_METHOD(LoggedCluster, "state size: the allowance of a VM covers its run-time state") {
  const std::uint32_t level = state().feature_level = GENERATE(2U, 3U, 4U);
  const auto stored_size = [&](const auto& value) {
    CountingSink counter;
    LevelSink sink(counter, level);
    write(sink, value);
    return counter.total;
  };
  const std::string text(16, 'x');
  const Notice shortened = notice::external_message(text);
  VmState vm = vm_state("web");
  vm.live.domain_name.assign(63, 'x');
  for (const NodeId id : {n1, n2, n3}) {
    vm.awaiting.insert(id);
    vm.failures.avoid_until[id] = now();
    vm.migration.failed_targets.push_back(id);
    vm.failures.starts.nodes[id].message = text;
  }
  vm.holders[host("n1")].health_reason = notice::external_message(std::string(330, 'x'));
  vm.holders[host("n2")] = {};
  vm.operation = vm.stale_target =
      VmOperation{.detail = shortened, .migration = MigrationOperation{host("n2")}};
  vm.failures.recent.assign(10, now());
  vm.failures.reason = vm.migration.problem = shortened;
  vm.last_host = host("n1");
  vm.definition.machine = "pc-i440fx-rhel7.6.0";
  const std::size_t recovery = encoded_size(failover_of(1)) - encoded_size(failover_of(0));

  vm_state("web").holders.clear();
  Configuration without = state().config;
  without.vms.clear();
  CHECK(stored_size(declaration("web")) + stored_size(vm) + recovery <
        snapshot_budget(state(), state().config) - snapshot_budget(state(), without));
}

TEST_CASE("state size: a member that an older daemon does not know is not counted") {
  Configuration config;
  config.fence_devices["bmc"];
  const auto size_at = [&](std::uint32_t level) {
    ClusterState state;
    state.feature_level = level;
    return snapshot_budget(state, config) - snapshot_budget(state, {});
  };
  CHECK(size_at(2) + sizeof(FenceDevice::dedicated_port) == size_at(3));
}

TEST_CASE("state size: 10,000 typical VMs on the most nodes are within the limits") {
  Configuration config;
  ClusterState state;
  state.feature_level = GENERATE(1U, kFeatureLevel);
  const std::size_t nodes = state.feature_level == 1 ? 32 : limits::kNodes;
  for (std::size_t i = 0; i < nodes; ++i) config.nodes["node" + std::to_string(i)];
  const std::size_t empty = snapshot_budget(state, config);
  VmDeclaration vm;
  const std::string path = "/var/lib/libvirt/images/a-long-name-of-a-vm-disk";
  for (const std::string key :
       {"disk/vda", "disk/vdb", "disk/sda", "interface/52:54:00:00:00:01"}) {
    vm.domain.devices[key] = {.writes = path + key, .needs = {{NeedKind::writable_file, path}}};
    vm.domain.signatures[key] = {path + key, {{"format", "qcow2"}}};
  }
  config.vms["a-long-name-of-a-vm"] = vm;
  config.domain_xml[Digest{}] = uncompressed(3000);  // 6 KB compress to about half of this
  CHECK(empty + 10'000 * (snapshot_budget(state, config) - empty) < limits::kSnapshot);
  CHECK(10'000 * encoded_size(config.vms) + 10'000 * 3100 < limits::kDeclarations);
}

TEST_CASE_METHOD(LoggedCluster, "state size: a change of one VM copies and touches no other") {
  ChangeConfiguration body = change();
  body.upsert = large_vms(3);
  must(body);
  state().settle();
  const ClusterState before = state();
  body = change();
  body.upsert.vms["large1"] = before.config.vms.at("large1");
  body.upsert.vms["large1"].policy.priority = 7;
  must(body);
  CHECK(&state().config.vms.at("large2") == &before.config.vms.at("large2"));
  CHECK(state().vms.changed_since(before.position) ==
        std::vector{before.config.vms.at("large1").domain.uuid});
}

// A snapshot with more elements in one map would be rejected as invalid.
TEST_CASE("state size: the number of resources is limited") {
  Configuration next;
  for (std::size_t i = 0; i <= limits::kElements; ++i) next.resources[std::to_string(i)];
  const Finding too_many{"resources",
                         notice::state_entry_limit(limits::kElements + 1, limits::kElements)};
  CHECK(std::ranges::count(check_state_limits({}, next), too_many) == 1);
}

TEST_CASE("state size: large failover records displace the oldest ones") {
  ClusterState state;
  const FailoverRecord record = failover_of(2000);
  for (std::uint64_t id = 1; id <= 30; ++id) state.failovers[id] = record;
  trim_failovers(state);
  CHECK(state.failovers.rbegin()->first == 30);
  CHECK(state.failovers.size() >= 10);
  CHECK(encoded_size(state.failovers) - encoded_size(record) <= 4 * 1024 * 1024);
}

TEST_CASE_METHOD(LoggedCluster, "state size: an overlong event does not damage the snapshot") {
  state().history[1].notice = notice::external_message(std::string(limits::kText + 1, 'x'));
  CHECK(std::holds_alternative<ClusterState>(decode_state(encode_state(state()))));
}

}  // namespace state_size_test
