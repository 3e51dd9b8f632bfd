// The replica, read from another thread while the loop runs, and while it does not.
#include "clusterd/runtime/mirror.h"

#include <catch2/catch.hpp>
#include <future>
#include <thread>

#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/runtime/answers.h"
#include "clusterd/runtime/query_worker.h"
#include "tests/support/cluster_builder.h"

using namespace clusterd;
using namespace clusterd::test;

namespace {

// A loop on a thread of its own, as the daemon's is for whoever reads.
class Running {
 public:
  Running() : loop(std::move(MainLoop::create()).value()), thread_([this] { loop->run(); }) {}
  ~Running() {
    loop->post([this] { loop->stop(); });
    thread_.join();
  }
  // Returns when it is done.
  void on_loop(const std::function<void()>& work) const {
    std::atomic<bool> done = false;
    loop->post([&] {
      work();
      done = true;
      done.notify_all();
    });
    done.wait(false);
  }
  const std::unique_ptr<MainLoop> loop;

 private:
  std::thread thread_;
};

LocalView present() {
  LocalView local;
  local.in_view = local.quorate = local.active = true;
  return local;
}

}  // namespace

TEST_CASE("mirror: it says what the loop would say, as soon as that has changed") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").vm("a", {.on = "n1"});
  ReserveWatch reserve;
  const Running running;
  Mirror mirror(*running.loop, [&] {
    return Mirror::Source{cluster.state(), present(), cluster.state().time};
  });
  const auto told = [&] { return mirror.look()(GetHistory{}).json; };
  const auto right = [&] {
    return answer(GetHistory{}, cluster.state(), present(), cluster.state().time, reserve).json;
  };
  CHECK(told() == right());
  for (int i = 0; i < 50; ++i) {
    running.on_loop([&] {
      ClusterState& state = cluster.state();
      state.position.index = state.position.index.next();
      state.history[state.next_event].sequence = state.next_event;
      ++state.next_event;
    });
    REQUIRE(told() == right());
  }
}

TEST_CASE("mirror: when the loop hangs the last that is known is told, as such") {
  ClusterBuilder cluster;
  cluster.node("n1");
  const Running running;
  Mirror mirror(
      *running.loop,
      [&] {
        return Mirror::Source{cluster.state(), present(), cluster.state().time};
      },
      Duration(50));
  CHECK(mirror.look()(GetStatus{}).json.find("\"active\":true") != std::string::npos);
  std::atomic<bool> hang = true;
  running.loop->post([&] { hang.wait(true); });
  const std::string old = mirror.look()(GetStatus{}).json;
  CHECK(old.find("\"active\":false") != std::string::npos);
  CHECK(old.find("the daemon has not answered for") != std::string::npos);
  CHECK(mirror.query(GetStatus{}).code == ReplyCode::unavailable);
  hang = false;
  hang.notify_all();
  running.on_loop([] {});
  CHECK(mirror.look()(GetStatus{}).json.find("\"active\":true") != std::string::npos);
}

TEST_CASE("mirror: before the first word, and after the end, nobody waits for long") {
  const auto loop = std::move(MainLoop::create()).value();  // never runs
  const ClusterState state;
  Mirror mirror(
      *loop,
      [&] {
        return Mirror::Source{state, present(), state.time};
      },
      Duration(3'600'000));
  std::thread closer([&] { mirror.close(); });
  CHECK(mirror.look()(GetStatus{}).code == ReplyCode::unavailable);
  closer.join();
}

TEST_CASE("mirror: an invalid query is rejected before the engine sees it") {
  ClusterBuilder cluster;
  cluster.node("n1");
  const Running running;
  Mirror mirror(*running.loop, [&] {
    return Mirror::Source{cluster.state(), present(), cluster.state().time};
  });
  GetHistory too_late;
  too_late.since = ClusterTime{std::numeric_limits<std::int64_t>::max()};
  for (const ControlRequest& request :
       std::vector<ControlRequest>{ExplainVm{"\x1b[2J"}, WhatIf{{"\xff"}}, too_late}) {
    CHECK(mirror.query(request).code == ReplyCode::usage);
    CHECK(mirror.look()(request).code == ReplyCode::usage);
  }
  ApplyConfiguration dry_run;
  dry_run.dry_run = true;
  dry_run.upsert.profiles["p"].vcpus = ~0U;
  const ControlReply reply = mirror.query(dry_run);
  CHECK(reply.code == ReplyCode::refused);
  CHECK(reply.json.empty());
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
  const Running running;
  const auto make_mirror = [&] {
    return std::make_unique<Mirror>(*running.loop, [&] {
      return Mirror::Source{cluster.state(), present(), cluster.state().time};
    });
  };
  std::promise<void> submitted;
  QueryWorker worker(replies, make_mirror,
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
