// Tests reading the replica from another thread, with a running and with a blocked main loop.
#include "clusterd/runtime/state_cache.h"

#include <future>
#include <nlohmann/json.hpp>
#include <thread>

#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/base/serialize.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/domain/domain.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/query_digests.h"
#include "clusterd/model/vm/need_notice.h"
#include "clusterd/runtime/query_worker.h"
#include "clusterd/runtime/read_requests.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/domain_text.h"

namespace state_cache_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// A main loop that runs on its own thread.
class RunningLoop {
 public:
  RunningLoop()
      : loop(std::move(qb::MainLoop::create()).value()), thread_([this] { loop->run(); }) {}
  ~RunningLoop() {
    loop->post([this] { loop->stop(); });
    thread_.join();
  }
  // Runs `work` on the loop and waits for it.
  void on_loop(const std::function<void()>& work) const {
    std::atomic<bool> done = false;
    loop->post([&] {
      work();
      done = true;
      done.notify_all();
    });
    done.wait(false);
  }
  const std::unique_ptr<qb::MainLoop> loop;

 private:
  std::thread thread_;
};

LocalView synced_view() {
  LocalView local;
  local.in_view = local.quorate = local.active = true;
  return local;
}

nlohmann::json cluster_status(StateCache& cache) {
  return nlohmann::json::parse(cache.reader()->ask(GetStatus{}).payload).at("cluster");
}

}  // namespace

TEST_CASE("queries: the binary status has the same content as its JSON") {
  ClusterBuilder cluster;
  const ClusterState& state = cluster.node("n1").node("n2").vm("a", {.on = "n1"}).state();
  ReserveWatch reserve;
  const auto payload = [&](bool binary) {
    return serve_query(GetStatus{binary}, state, synced_view(), state.time, reserve).payload;
  };
  CHECK(to_json(from_bytes<StatusReport>(payload(true)).value()) == payload(false));
}

TEST_CASE("state cache: each reply reflects the latest state of the loop") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").vm("a", {.on = "n1"});
  ReserveWatch reserve;
  const RunningLoop running;
  StateCache cache(*running.loop, [&] {
    return StateCache::Source{cluster.state(), synced_view(), cluster.state().time};
  });
  const auto cached = [&] { return cache.reader()->ask(GetHistory{}).payload; };
  const auto direct = [&] {
    const ClusterState& state = cluster.state();
    return serve_query(GetHistory{}, state, synced_view(), state.time, reserve).payload;
  };
  CHECK(cached() == direct());
  for (int i = 0; i < 50; ++i) {
    running.on_loop([&] {
      ClusterState& state = cluster.state();
      state.position.index = state.position.index.next();
      state.history[state.next_event].sequence = state.next_event;
      ++state.next_event;
    });
    REQUIRE(cached() == direct());
  }
}

TEST_CASE("state cache: while the loop is blocked, the last state is reported as outdated") {
  ClusterBuilder cluster;
  cluster.node("n1");
  const RunningLoop running;
  StateCache cache(
      *running.loop,
      [&] { return StateCache::Source{cluster.state(), synced_view(), cluster.state().time}; },
      Duration(50));
  CHECK(cluster_status(cache).at("synced") == true);
  std::atomic<bool> hang = true;
  running.loop->post([&] { hang.wait(true); });
  const auto old = cluster_status(cache);
  CHECK(old.at("synced") == false);
  CHECK(old.at("blocked_by").dump().find("\"cached_state_outdated\"") != std::string::npos);
  CHECK(cache.query(GetStatus{}).code == ReplyCode::unavailable);
  hang = false;
  hang.notify_all();
  running.on_loop([] {});
  CHECK(cluster_status(cache).at("synced") == true);
}

TEST_CASE("state cache: between requests, all caches keep one copy") {
  ClusterBuilder cluster;
  cluster.node("n1");
  cluster.state().position.index = LogIndex(1);
  const RunningLoop running;
  const auto readers = std::make_shared<StateReaders>();
  const auto source = [&] {
    return StateCache::Source{cluster.state(), synced_view(), cluster.state().time};
  };
  StateCache one(*running.loop, source, StateCache::kDefaultTimeout, nullptr, readers);
  StateCache other(*running.loop, source, StateCache::kDefaultTimeout, nullptr, readers);
  REQUIRE(one.query(GetStatus{}).code == ReplyCode::done);
  const std::weak_ptr<const ClusterState> first = readers->newest;
  auto reader = other.reader();
  CHECK(readers->newest == first.lock());

  running.on_loop([&] { cluster.state().position.index = LogIndex(2); });
  REQUIRE(one.query(GetStatus{}).code == ReplyCode::done);
  CHECK(readers->newest->position.index == LogIndex(2));
  CHECK_FALSE(first.expired());
  reader = nullptr;
  running.on_loop([] {});
  CHECK(first.expired());
}

TEST_CASE("recent status: it is shared only for the same state, view and roles, and briefly") {
  ClusterBuilder cluster;
  cluster.node("n1").vm("web", {.on = "n1"});
  LocalView local = synced_view();
  ReserveWatch reserve;
  RecentStatus recent;
  const auto status = [&](Duration later, const Bindings& bindings = {}) {
    const ClusterState& state = cluster.state();
    return recent.get(Reports(state, local, state.time + later, reserve, nullptr, bindings),
                      bindings);
  };
  const auto first = status(Duration(0));
  CHECK(status(RecentStatus::kLifetime - Duration(1)) == first);
  CHECK(status(Duration(0), {RoleBinding{Role::reader, {{"team", {"shop"}}}}})->vms.empty());
  CHECK(status(Duration(0))->vms.size() == 1);
  CHECK(status(RecentStatus::kLifetime) != first);

  const auto before = status(Duration(0));
  cluster.state().position.index = cluster.state().position.index.next();
  CHECK(status(Duration(0)) != before);

  for (int number = 0; number < 1000; ++number) cluster.vm("vm" + std::to_string(number));
  Configuration& config = cluster.state().config;
  config.version = config.version.next();
  const auto large = status(Duration(0));
  CHECK(large->vms.size() == 1001);
  cluster.state().position.index = cluster.state().position.index.next();
  CHECK(status(RecentStatus::lag(1001) - Duration(1)) == large);
  CHECK(status(RecentStatus::lag(1001)) != large);
  local.quorate = false;
  CHECK(status(RecentStatus::lag(1001))->vms.front().state == VmStatus::unknown);
}

TEST_CASE("state cache: close() ends the wait for the first copy") {
  const auto loop = std::move(qb::MainLoop::create()).value();  // never runs
  const ClusterState state;
  StateCache cache(
      *loop, [&] { return StateCache::Source{state, synced_view(), state.time}; },
      Duration(3'600'000));
  std::thread closer([&] { cache.close(); });
  CHECK(cache.reader() == nullptr);
  closer.join();
}

TEST_CASE("state cache: an invalid query is rejected before it reaches the engine") {
  ClusterBuilder cluster;
  cluster.node("n1");
  const RunningLoop running;
  StateCache cache(*running.loop, [&] {
    return StateCache::Source{cluster.state(), synced_view(), cluster.state().time};
  });
  GetHistory too_late;
  too_late.since = ClusterTime{std::numeric_limits<std::int64_t>::max()};
  for (const ControlRequest& request :
       std::vector<ControlRequest>{ExplainVm{"\x1b[2J"}, WhatIf{{"\xff"}}, too_late}) {
    CHECK(cache.query(request).code == ReplyCode::usage);
    CHECK(cache.reader()->ask(request).code == ReplyCode::usage);
  }
  ApplyConfiguration dry_run;
  dry_run.dry_run = true;
  dry_run.upsert.profiles["p"].vcpus = ~0U;
  const ControlReply reply = cache.query(dry_run);
  CHECK(reply.code == ReplyCode::rejected);
  CHECK(reply.payload.empty());
}

TEST_CASE("query worker: users and request types take turns, and a cancelled query is dropped") {
  struct Replies final : Control {
    void reply(ClientId client, const ControlReply&) override {
      order.push_back(client.value);
      if (order.size() == 5) complete.set_value();
    }
    std::vector<std::uint64_t> order;
    std::promise<void> complete;
  } replies;
  const auto complete = replies.complete.get_future();
  ClusterBuilder cluster;
  cluster.node("n1");
  const RunningLoop running;
  const auto make_cache = [&] {
    return std::make_unique<StateCache>(*running.loop, [&] {
      return StateCache::Source{cluster.state(), synced_view(), cluster.state().time};
    });
  };
  std::promise<void> submitted;
  QueryWorker worker(Role::reader, replies, make_cache,
                     [gate = submitted.get_future().share()] { gate.wait(); });
  for (std::uint64_t client = 1; client <= 4; ++client) {
    worker.submit(ClientId(client), 1000, GetStatus{});
  }
  worker.submit(ClientId(5), 1000, GetFailovers{});
  worker.submit(ClientId(6), 1001, GetStatus{});
  worker.cancel(ClientId(2));
  submitted.set_value();
  complete.wait();
  CHECK(replies.order == std::vector<std::uint64_t>{1, 5, 6, 3, 4});
}

TEST_CASE("query worker: only an administrator receives the digest of a volume's content") {
  struct Replies final : Control {
    void reply(ClientId, const ControlReply& reply) override { payload.set_value(reply.payload); }
    std::promise<std::string> payload;
  } replies;
  auto payload = replies.payload.get_future();
  ClusterBuilder cluster;
  cluster.node("n1");
  cluster.state().config.storage["nfs"].directory = "/srv";
  cluster.state().volumes.records.insert_or_assign({"nfs", "seed"}, {.pristine = Digest(7)});
  const RunningLoop running;
  const auto make_cache = [&] {
    return std::make_unique<StateCache>(*running.loop, [&] {
      return StateCache::Source{cluster.state(), synced_view(), cluster.state().time};
    });
  };
  const Role role = GENERATE(Role::reader, Role::operator_, Role::administrator);
  QueryWorker worker(role, replies, make_cache, [] {});
  worker.submit(ClientId(1), 1000, GetStorage{.binary = true});
  const StorageReport report = from_bytes<StorageReport>(payload.get()).value();
  CHECK(report.volumes.at(0).record.pristine.has_value() == (role == Role::administrator));
}

TEST_CASE("state cache: no reader gets the digest of the query in a disk's URL") {
  const std::string source =
      "<source protocol='https' name='a' query='token=1234'>"
      "<host name='store'/></source><readonly/>";
  const Devices devices =
      domain::read(domain_text('a', disk_text("network", source))).facts.devices;
  ClusterBuilder cluster;
  ClusterState& state = cluster.node("n1").node("n2").vm("a", {.on = "n1"}).state();
  VmDeclaration declared = state.config.vms.at("a");
  declared.domain.devices = devices;
  state.config.vms.insert_or_assign("a", declared);
  VmReadiness& readiness = state.vms.at(declared.domain.uuid).readiness;
  readiness.needs = Digest(1);
  const Need& need = *devices.at("disk/vda").needs.begin();
  readiness.unready.insert_or_assign(cluster.node_id("n2"),
                                     NeedProblems{{key_of(need), CheckCause::unreachable}});
  const std::string digest = std::to_string(digest_of(std::string("token=1234")).value);
  ReserveWatch reserve;
  const RunningLoop running;
  StateCache cache(*running.loop,
                   [&] { return StateCache::Source{state, synced_view(), state.time}; });
  const GetStatus request{GENERATE(false, true)};
  REQUIRE_THAT(serve_query(request, state, synced_view(), state.time, reserve).payload,
               Catch::Contains(digest));
  const std::string payload = cache.query(request).payload;
  CHECK_THAT(payload, !Catch::Contains(digest) && Catch::Contains("https:a?**"));
  CHECK((request.binary ? from_bytes<StatusReport>(payload).has_value()
                        : nlohmann::json::accept(payload)));

  std::vector<Notice> notices{describe_need(need, CheckCause::unreachable, "", "a")};
  hide_query_digests(notices);
  CHECK_THAT(to_bytes(notices), !Catch::Contains(digest) && Catch::Contains("https:a?**"));
}

}  // namespace state_cache_test
