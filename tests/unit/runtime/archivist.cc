// What leaves the replicated history is in the archive by then, and one question sees both.
#include "clusterd/runtime/archivist.h"

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include "clusterd/runtime/answers.h"
#include "tests/support/cluster_builder.h"

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// Holds what it was given, and matches everything.
class Shelf final : public Archive {
 public:
  Status keep(const std::vector<HistoryLine>& lines) override {
    for (const HistoryLine& line : lines) kept.push_back(line);
    return ok_status();
  }
  Result<std::vector<HistoryLine>> find(const GetHistory& wanted, std::uint64_t end) override {
    if (broken) return Error{"the disk is gone"};
    std::vector<HistoryLine> found;
    for (const HistoryLine& line : kept) {
      const bool right = line.sequence > wanted.after_sequence && line.sequence < end;
      if (right) found.push_back(line);
    }
    const std::size_t most = wanted.most() + 1;
    if (found.size() > most && wanted.newest != 0) found.erase(found.begin(), found.end() - most);
    if (found.size() > most) found.resize(most);
    return found;
  }
  std::vector<HistoryLine> kept;
  bool broken = false;
};

struct Cluster {
  ClusterState state = ClusterBuilder().node("n1").vm("web", {.on = "n1"}).build();

  void happen(std::uint64_t count) {
    for (; count > 0; --count) {
      HistoryEvent event;
      event.sequence = state.next_event++;
      event.node = NodeId(1);
      event.vm = state.vms.begin()->first;
      event.text = "event " + std::to_string(event.sequence);
      state.history[event.sequence] = event;
      state.history.keep_newest(kHistoryLimit);
    }
  }
};

// The numbers of the first and of the last event, and how many there are.
std::vector<std::uint64_t> told(const ControlReply& reply) {
  const auto events = nlohmann::json::parse(reply.json).at("events");
  if (events.empty()) return {};
  return {events.front().at("sequence"), events.back().at("sequence"), events.size()};
}

}  // namespace

TEST_CASE("archivist: nothing is lost between the state and the archive") {
  Cluster cluster;
  Shelf shelf;
  Archivist archivist(0);
  const std::uint64_t all = 3 * kHistoryLimit;
  for (std::uint64_t i = 0; i < all; i += 50) {
    cluster.happen(50);
    const auto lines = archivist.look(cluster.state);
    CHECK((lines.empty() || lines.size() == Archivist::kBatch));
    REQUIRE(shelf.keep(lines).ok());
  }
  CHECK(shelf.kept.front().json.find("\"vm\":\"web\",\"text\":\"event 1\"") != std::string::npos);
  std::uint64_t next = cluster.state.next_event - all;
  GetHistory wanted;
  wanted.newest = 0;
  for (int part = 0; part < 3; ++part) {
    const auto reply = whole_history(recent_history(wanted, cluster.state), &shelf);
    const std::uint64_t last = next + GetHistory::kMostEvents - 1;
    CHECK(told(reply) == std::vector<std::uint64_t>{next, last, GetHistory::kMostEvents});
    CHECK(nlohmann::json::parse(reply.json).at("more") == (part < 2));
    wanted.after_sequence = last;
    next = last + 1;
  }
}

TEST_CASE("archivist: after a restart it goes on, and another history is written down anew") {
  Cluster cluster;
  cluster.happen(8000);
  Archivist first(0);
  const auto lines = first.look(cluster.state);
  REQUIRE(lines.size() == Archivist::kBatch);
  Archivist second(lines.back().sequence);
  CHECK(second.look(cluster.state).front().sequence == lines.back().sequence + 1);
  Archivist stranger(1'000'000);
  CHECK(stranger.look(cluster.state) == lines);
}

TEST_CASE("history: the newest come out of the state alone if it has enough of them") {
  Cluster cluster;
  cluster.happen(kHistoryLimit + 500);
  Shelf shelf;
  shelf.broken = true;
  GetHistory wanted;
  wanted.newest = 40;
  const std::uint64_t last = cluster.state.next_event - 1;
  CHECK(told(whole_history(recent_history(wanted, cluster.state), &shelf)) ==
        std::vector<std::uint64_t>{last - 39, last, 40});
  wanted.vm = "nobody";
  const ControlReply refused = whole_history(recent_history(wanted, cluster.state), &shelf);
  CHECK(refused.code == ReplyCode::refused);
  CHECK(refused.message == "the disk is gone");
  CHECK(told(whole_history(recent_history(wanted, cluster.state), nullptr)).empty());
}
