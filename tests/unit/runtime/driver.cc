// Tests input validation, persistence and fatal errors of the driver, and loading the state.
#include "clusterd/runtime/driver.h"

#include <algorithm>
#include <atomic>
#include <thread>

#include "clusterd/base/prng.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/codec/wire.h"
#include "clusterd/model/limits.h"
#include "clusterd/model/state_digest.h"
#include "clusterd/notices/runtime.h"
#include "tests/support/catch.h"
#include "tests/support/large_texts.h"
#include "tests/unit/codec/samples.h"
#include "tests/unit/runtime/driver_bench.h"

namespace driver_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

ApplyConfiguration change(const DriverBench& bench) {
  ApplyConfiguration apply;
  apply.base = bench.state().config.version;
  apply.upsert.nodes["n1"].provides = {"san-a"};
  return apply;
}

ApplyConfiguration change_with_vm(const DriverBench& bench, std::size_t xml_size) {
  ApplyConfiguration apply = change(bench);
  const CompressedText xml = test::uncompressed(xml_size);
  VmDeclaration vm;
  vm.domain.uuid = VmId{numbered_uuid(3, 1)};
  vm.domain.xml = xml.digest();
  vm.domain.size = {4ULL << 30, 2};
  apply.upsert.vms["web1"] = vm;
  apply.upsert.domain_xml[vm.domain.xml] = xml;
  return apply;
}

}  // namespace

TEST_CASE("driver: the state is restored from the store after a crash") {
  DriverBench bench;
  bench.initialize();
  for (int i = 0; i < 5; ++i) REQUIRE(bench.send_request(change(bench)).code == ReplyCode::done);
  REQUIRE_FALSE(bench.store.content.records.empty());
  const ClusterState before = bench.state();
  bench.start();
  CHECK_FALSE(bench.problem);
  CHECK(bench.condition == StoreCondition::intact);
  CHECK(state_digest(bench.state()) == state_digest(before));
}

TEST_CASE("driver: an unreadable snapshot is reported and does not replace a readable one") {
  DriverBench bench;
  bench.initialize();
  ClusterState full = bench.state();
  full.history.clear();
  for (std::uint64_t i = 0; i < limits::kSnapshot / limits::kDomainXml; ++i) {
    full.config.domain_xml[Digest(i)] = test::uncompressed(limits::kDomainXml);
  }
  const std::size_t excess = encode_state(full).size() - limits::kSnapshot;
  full.config.domain_xml[Digest(0)] = test::uncompressed(limits::kDomainXml - excess);
  bench.store.content = {StoreCondition::intact, "", encode_state(full), {}};
  bench.start();
  bench.view();
  bench.settle();  // the events of the new view exceed the limit

  // A rejected change is logged too, and this one is long enough to make a snapshot due.
  ApplyConfiguration large;
  large.base = full.config.version.next();
  for (std::uint64_t i = 0; i <= Driver::kBytesPerSnapshot / limits::kDomainXml; ++i) {
    large.upsert.domain_xml[Digest(i)] = test::uncompressed(limits::kDomainXml);
  }
  REQUIRE(bench.send_request(large).code == ReplyCode::rejected);
  CHECK(bench.rejected[{NodeId(1), "snapshot"}] == 1);
  CHECK(bench.exit_reason.empty());
  bench.start();
  CHECK(bench.condition == StoreCondition::intact);
}

TEST_CASE("driver: a configuration larger than one message is sent in fragments") {
  DriverBench bench;
  bench.initialize();
  REQUIRE(bench.send_request(change_with_vm(bench, 200 * 1024)).code == ReplyCode::done);
  CHECK(bench.state().config.vms.size() == 1);
  const ClusterState before = bench.state();
  bench.start();
  CHECK(state_digest(bench.state()) == state_digest(before));
}

TEST_CASE("driver: a large change that takes long to send enters the log once") {
  DriverBench bench;
  bench.initialize();
  ApplyConfiguration large = change(bench);
  const CompressedText filler = test::uncompressed(limits::kDomainXml);
  for (int i = 0; i < 16; ++i) {
    large.upsert.domain_xml.emplace(Digest(i), filler);
  }
  bench.driver->post(ClientRequest{ClientId(99), large, "uid 0"});
  for (int second = 0; second < 10; ++second) {
    bench.now += Duration(1000);
    bench.driver->run_pending(bench.now);  // nothing is delivered
  }
  CHECK(bench.driver->unsent() == 1);
  bench.settle();
  CHECK(bench.control.replies.contains(ClientId(99)));
}

TEST_CASE("driver: a change of many VMs is decided in one turn and sent in another") {
  DriverBench bench;
  bench.initialize();
  ApplyConfiguration many = change_with_vm(bench, 100);
  VmDeclaration vm = many.upsert.vms.at("web1");
  vm.policy.state = DesiredState::stopped;
  for (std::uint32_t i = 2; i <= 1000; ++i) {
    vm.domain.uuid = VmId{numbered_uuid(3, i)};
    many.upsert.vms.insert_or_assign("vm" + std::to_string(i), vm);
  }
  bench.driver->post(ClientRequest{ClientId(99), many, "uid 0"});
  bool sent_without_step = false;
  for (int turn = 0; turn < 10; ++turn) {
    const DriverCounters before = bench.driver->counters();
    bench.driver->run_pending(bench.now);
    const DriverCounters& after = bench.driver->counters();
    if (after.sent > before.sent && after.steps == before.steps) sent_without_step = true;
  }
  CHECK(sent_without_step);
  bench.settle();
  CHECK(bench.state().config.vms.size() == 1000);
}

TEST_CASE("driver: the controller does not plan until the sockets are drained") {
  DriverBench bench;
  int polls = 0;
  bench.poll = [&] {
    CHECK(bench.driver->counters().steps == 0);
    return ++polls == 3;
  };
  bench.driver->run_pending(bench.now);
  CHECK(polls == 3);
  CHECK(bench.driver->counters().steps == 1);
}

TEST_CASE("driver: a backlog of large messages does not hold the main loop") {
  DriverBench bench;
  bench.initialize();
  const std::string report(20 * 1024, 'x');
  SECTION("from a link") {
    for (int i = 0; i < 100; ++i) bench.driver->on_frame(LinkId(1), NodeId(9), report);
    bench.driver->run_pending(bench.now);
    CHECK(bench.driver->next_deadline() <= bench.now);
  }
  SECTION("from Corosync, which still leaves time for the posted events") {
    constexpr std::uint64_t kPerPoll = 64;
    bench.poll = [&] {
      for (std::uint64_t i = 0; i < kPerPoll; ++i) bench.driver->on_message({NodeId(9), 3}, report);
      return false;
    };
    bench.driver->post(ResourcesChecked{});
    bench.driver->run_pending(bench.now);
    CHECK(bench.driver->counters().rejected == kPerPoll);
    CHECK(bench.driver->next_deadline() > bench.now);
  }
}

TEST_CASE("driver: a slow ring change is not a suspension, and does not hide one (R10)") {
  enum class Frozen { nothing, host, corosync };
  const Frozen frozen = GENERATE(Frozen::nothing, Frozen::host, Frozen::corosync);
  const std::uint32_t next_ring = GENERATE(1U, 2U, 3U);  // larger rings predate the freeze
  CAPTURE(frozen, next_ring);
  DriverBench bench;
  bench.initialize();
  // Announces a ring of the first `size` of four nodes, which the quorum device keeps quorate.
  const auto form_ring = [&](std::uint32_t size) {
    ViewChanged view{{DriverBench::kSelf}, {}, {.quorate = true, .device_votes = 3}};
    for (std::uint32_t id = 1; id <= 4; ++id) {
      view.quorum.votes[NodeId(id)] = 1;
      view.quorum.names[NodeId(id)] = "n" + std::to_string(id);
      if (id <= size) view.ring.insert(NodeId(id));
    }
    bench.group.sent.clear();
    bench.driver->on_view(view);
    bench.driver->run_pending(bench.now);
  };
  bench.now += Duration(2000);  // this suspension ends with the next view that is installed
  bench.view();
  bench.settle();
  form_ring(3);

  bench.poll = [] { return false; };  // Corosync waits for the vote of the device
  bench.settle();
  if (frozen == Frozen::host) bench.now += Duration(2000);
  if (frozen == Frozen::corosync) bench.driver->on_stalled();
  bench.settle();
  bench.poll = nullptr;
  for (std::uint32_t size = next_ring; size > 0; --size) form_ring(size);

  REQUIRE_FALSE(bench.group.sent.empty());
  const auto message = std::get<Message>(decode(bench.group.sent.front()));
  CHECK(std::get<Hello>(message.body).continuously_quorate == (frozen == Frozen::nothing));
}

TEST_CASE("driver: a failed domain query is retried after a delay") {
  DriverBench bench;
  bench.initialize();
  REQUIRE(bench.send_request(change_with_vm(bench, 100)).code == ReplyCode::done);
  REQUIRE(bench.hypervisor.queries == 0);
  bench.driver->post(DomainChanged{VmId{numbered_uuid(3, 1)}, StopCause::none});
  bench.settle();  // for two seconds
  CHECK(bench.hypervisor.queries == 2);
}

TEST_CASE("driver: malformed group messages are rejected and counted, and change nothing") {
  DriverBench bench;
  bench.initialize();
  const Position before = bench.state().position;
  const GroupMember outsider{NodeId(9), 3};
  Prng prng(5);
  for (int i = 0; i < 1000; ++i) {
    std::string noise = i % 3 == 0 ? "CLDM" : i % 3 == 1 ? "CLDF" : "";
    const auto size = prng.below(300);
    for (std::uint64_t n = 0; n < size; ++n) noise += static_cast<char>(prng.below(256));
    bench.driver->on_message(outsider, noise);
  }
  bench.settle();
  CHECK(bench.driver->counters().rejected == 1000);
  int total = 0;
  for (const auto& [key, count] : bench.rejected) {
    CHECK(key.first == outsider.node);
    total += count;
  }
  CHECK(total == 1000);
  CHECK(bench.rejected.count({outsider.node, "bad_magic"}) == 1);
  CHECK(bench.rejected.count({outsider.node, "too_short"}) == 1);
  CHECK(bench.rejected.size() < 8);
  CHECK(bench.state().position == before);
  CHECK(bench.exit_reason.empty());
}

TEST_CASE("driver: valid messages from a non-member do not end the daemon") {
  DriverBench bench;
  bench.initialize();
  const GroupMember outsider{NodeId(9), 3};
  for (int round = 0; round < 3; ++round) {
    for (Message message : sample_messages()) {
      message.epoch = bench.state().position.epoch;
      bench.driver->on_message(outsider, encode(message));
    }
    bench.settle();
  }
  CHECK(bench.exit_reason.empty());
}

TEST_CASE("driver: an invalid request is rejected without being sent to the group") {
  DriverBench bench;
  bench.initialize();
  ApplyConfiguration wrong = change(bench);
  wrong.upsert.nodes["n1"].host_reserved.memory = UINT64_MAX;
  CHECK(bench.send_request(wrong).code == ReplyCode::rejected);
}

TEST_CASE("driver: the daemon exits with the cause if the log cannot be written") {
  DriverBench bench;
  bench.initialize();
  bench.store.broken = true;
  static_cast<void>(bench.send_request(change(bench)));
  CHECK(bench.driver->exited());
  CHECK(bench.exited_with(notice::log_append_failed));
  CHECK(bench.exit_reason.find("no space left on device") != std::string::npos);
}

TEST_CASE("driver: a snapshot is written when the log reaches its limit") {
  DriverBench bench;
  bench.initialize();
  const int installs = bench.store.installs;
  while (bench.store.installs == installs) {
    REQUIRE(bench.store.content.records.size() < Driver::kRecordsPerSnapshot + 16);
    REQUIRE(bench.send_request(change(bench)).code == ReplyCode::done);
  }
  const ClusterState before = bench.state();
  bench.start();
  CHECK(state_digest(bench.state()) == state_digest(before));
}

TEST_CASE("driver: entries that arrive while a snapshot is encoded follow it in the new log") {
  DriverBench bench;
  bench.initialize();
  const auto change_once = [&] {
    REQUIRE(bench.send_request(change(bench)).code == ReplyCode::done);
  };
  while (bench.store.content.records.size() < Driver::kReplayedPerSnapshot) change_once();
  bench.holds_jobs = true;
  bench.start();
  bench.driver->run_pending(bench.now);
  REQUIRE(bench.jobs.size() == 1);
  const std::size_t covered = bench.store.content.records.size();
  bench.view();
  bench.settle();
  change_once();
  const std::size_t later = bench.store.content.records.size() - covered;
  REQUIRE(bench.jobs.size() == 1);
  bench.finish_jobs();
  CHECK(bench.store.content.records.size() == later);
  const ClusterState before = bench.state();
  bench.start();
  CHECK(bench.state().position == before.position);
  CHECK(state_digest(bench.state()) == state_digest(before));
}

TEST_CASE("driver: a snapshot for joining nodes is sent only in the view of its barrier (R12)") {
  DriverBench bench;
  bench.initialize();
  bench.holds_jobs = true;
  bench.driver->on_message(DriverBench::kSelf,
                           encode(Message{bench.state().position.epoch, Incarnation(bench.runs),
                                          bench.state().time, SnapshotBarrier{7}}));
  bench.settle();
  REQUIRE(bench.jobs.size() == 1);
  const bool view_changes = GENERATE(false, true);
  if (view_changes) bench.view();
  bench.finish_jobs();
  const auto is_snapshot = [](const std::string& bytes) {
    return std::holds_alternative<Snapshot>(std::get<Message>(decode(bytes)).body);
  };
  CHECK(std::ranges::count_if(bench.group.sent, is_snapshot) == (view_changes ? 0 : 1));
}

TEST_CASE("driver: without Corosync the node is alone and not quorate") {
  DriverBench bench;
  bench.initialize();
  CHECK(bench.driver->controller().local_view().quorate);
  bench.driver->on_lost("it ended");
  bench.settle();
  CHECK_FALSE(bench.driver->controller().local_view().quorate);
  CHECK(bench.exit_reason.empty());
}

TEST_CASE("load: a damaged snapshot or record loses the state and reports the cause") {
  DriverBench bench;
  bench.initialize();
  REQUIRE(bench.send_request(change(bench)).code == ReplyCode::done);
  const StoredState intact = bench.store.content;

  bench.store.content.snapshot.back() ^= 1;
  bench.start();
  CHECK(bench.condition == StoreCondition::state_lost);
  CHECK(bench.problem == notice::stored_snapshot_damaged);
  CHECK(bench.state() == ClusterState{});

  bench.store.content = intact;
  bench.store.content.records.front().resize(20);
  bench.start();
  CHECK(bench.condition == StoreCondition::state_lost);
  REQUIRE(bench.problem == notice::stored_record_damaged);
  CHECK(bench.problem->parts.at(1).number == 1);
}

TEST_CASE("load: a store that cannot be written is loaded as unwritable, with the cause") {
  BenchStore store;
  BenchHypervisor hypervisor;
  REQUIRE(load(store, hypervisor, ClusterTime{1}).ok());
  store.broken = true;
  const auto loaded = load(store, hypervisor, ClusterTime{1});
  REQUIRE(loaded.ok());
  CHECK(loaded.value().start.condition == StoreCondition::unwritable);
  CHECK(loaded.value().start.write_problem == store.try_write(1).error().message);
}

TEST_CASE("load: the state of a newer clusterd is not used and is marked as too new") {
  DriverBench bench;
  bench.initialize();
  REQUIRE(bench.state().feature_level == kFeatureLevel);
  const auto loaded = load(bench.store, bench.hypervisor, ClusterTime{1}, kFeatureLevel - 1);
  REQUIRE(loaded.ok());
  CHECK(loaded.value().start.condition == StoreCondition::state_lost);
  CHECK(loaded.value().start.state == ClusterState{});
  CHECK(loaded.value().too_new);
  CHECK(loaded.value().problem ==
        notice::stored_state_too_new(std::to_string(kFeatureLevel), kFeatureLevel - 1));
}

TEST_CASE("load: a log that rises above the daemon's feature level is marked as too new") {
  const std::uint32_t old_level = GENERATE(range(std::uint32_t{1}, kFeatureLevel));
  DriverBench bench;
  bench.start(old_level);
  bench.initialize();
  REQUIRE(bench.state().feature_level == old_level);
  bench.start();
  bench.view();
  bench.settle();
  REQUIRE(bench.state().feature_level == kFeatureLevel);
  // The snapshot must not reveal the new level.
  REQUIRE(
      std::holds_alternative<ClusterState>(decode_state(bench.store.content.snapshot, old_level)));

  const auto loaded = load(bench.store, bench.hypervisor, ClusterTime{1}, old_level);
  REQUIRE(loaded.ok());
  CHECK(loaded.value().too_new);
  CHECK(loaded.value().problem ==
        notice::stored_state_too_new(std::to_string(kFeatureLevel), old_level));
}

TEST_CASE("driver: no event is lost when other threads post concurrently") {
  constexpr std::size_t kEach = 2000;
  DriverBench bench;
  std::atomic<int> posting = 2;
  const auto post = [&](std::size_t first) {
    for (std::size_t client = first; client < first + kEach; ++client) {
      bench.driver->post(ClientRequest{ClientId(client), VmCommand{"missing"}, "uid 0"});
    }
    --posting;
  };
  const std::jthread one(post, 1);
  const std::jthread other(post, 1 + kEach);
  while (posting > 0) bench.driver->run_pending(bench.now);
  bench.driver->run_pending(bench.now);
  CHECK(bench.control.replies.size() == 2 * kEach);
}

}  // namespace driver_test
