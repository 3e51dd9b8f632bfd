// Events are archived before the replicated history drops them, and a query covers both.
#include "clusterd/runtime/history_archiver.h"

#include <nlohmann/json.hpp>

#include "clusterd/notices/core.h"
#include "clusterd/notices/runtime.h"
#include "clusterd/runtime/read_requests.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace history_archiver_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;

namespace {

// An archive in memory that filters only by sequence number.
class FakeArchive final : public Archive {
 public:
  Status store(const std::vector<HistoryLine>& lines) override {
    for (const HistoryLine& line : lines) kept.push_back(line);
    return ok_status();
  }
  Result<std::vector<HistoryLine>> find(const GetHistory& wanted, std::uint64_t end) override {
    if (broken) return Error{"the disk is gone"};
    std::vector<HistoryLine> found;
    for (const HistoryLine& line : kept) {
      if (line.sequence > wanted.after_sequence && line.sequence < end) found.push_back(line);
    }
    const std::size_t max = wanted.limit() + 1;
    if (found.size() > max && wanted.newest != 0) found.erase(found.begin(), found.end() - max);
    if (found.size() > max) found.resize(max);
    return found;
  }
  std::vector<HistoryLine> kept;
  bool broken = false;
};

struct Cluster {
  ClusterState state = ClusterBuilder().node("n1").vm("web", {.on = "n1"}).build();

  [[nodiscard]] ControlReply query(const GetHistory& wanted, Archive* archive) const {
    ReserveWatch reserve;
    return serve_query(wanted, state, LocalView{}, state.time, reserve, archive);
  }

  void add_events(std::uint64_t count) {
    for (; count > 0; --count) {
      HistoryEvent event;
      event.sequence = state.next_event++;
      event.node = NodeId(1);
      event.vm = state.vms.begin()->first;
      event.notice = notice::external_message("event " + std::to_string(event.sequence));
      state.history[event.sequence] = event;
      state.history.keep_newest(kHistoryLimit);
    }
  }
};

// Returns the sequence numbers of the first and the last event, and the number of events.
std::vector<std::uint64_t> range_of(const ControlReply& reply) {
  const auto events = nlohmann::json::parse(reply.payload).at("events");
  if (events.empty()) return {};
  return {events.front().at("sequence"), events.back().at("sequence"), events.size()};
}

}  // namespace

TEST_CASE("history archiver: no event is lost between the state and the archive") {
  Cluster cluster;
  FakeArchive archive;
  HistoryArchiver archiver(0);
  const std::uint64_t all = 3 * kHistoryLimit;
  for (std::uint64_t i = 0; i < all; i += 50) {
    cluster.add_events(50);
    const auto lines = archiver.next_batch(cluster.state);
    CHECK((lines.empty() || lines.size() == HistoryArchiver::kBatch));
    REQUIRE(archive.store(lines).ok());
  }
  const auto oldest = nlohmann::json::parse(archive.kept.front().json);
  CHECK(oldest.at("vm") == "web");
  CHECK(oldest.at("args").at("text") == "event 1");
  std::uint64_t next = cluster.state.next_event - all;
  GetHistory wanted;
  wanted.newest = 0;
  for (int part = 0; part < 3; ++part) {
    const auto reply = cluster.query(wanted, &archive);
    const std::uint64_t last = next + GetHistory::kMaxEvents - 1;
    CHECK(range_of(reply) == std::vector<std::uint64_t>{next, last, GetHistory::kMaxEvents});
    CHECK(nlohmann::json::parse(reply.payload).at("more") == (part < 2));
    wanted.after_sequence = last;
    next = last + 1;
  }
}

TEST_CASE("history archiver: it resumes after a restart and starts over for a replaced history") {
  Cluster cluster;
  cluster.add_events(8000);
  HistoryArchiver first(0);
  const auto lines = first.next_batch(cluster.state);
  REQUIRE(lines.size() == HistoryArchiver::kBatch);
  HistoryArchiver second(lines.back().sequence);
  CHECK(second.next_batch(cluster.state).front().sequence == lines.back().sequence + 1);
  HistoryArchiver replaced(1'000'000);
  CHECK(replaced.next_batch(cluster.state) == lines);
}

TEST_CASE("history query: the archive is read only if the state has too few matching events") {
  Cluster cluster;
  cluster.add_events(kHistoryLimit + 500);
  FakeArchive archive;
  archive.broken = true;
  GetHistory wanted;
  wanted.newest = 40;
  const std::uint64_t last = cluster.state.next_event - 1;
  CHECK(range_of(cluster.query(wanted, &archive)) ==
        std::vector<std::uint64_t>{last - 39, last, 40});
  wanted.vm = "other";
  const ControlReply rejected = cluster.query(wanted, &archive);
  CHECK(rejected.code == ReplyCode::rejected);
  CHECK(rejected.notices.at(0) == notice::history_archive_unreadable("the disk is gone"));
  CHECK(range_of(cluster.query(wanted, nullptr)).empty());
}

}  // namespace history_archiver_test
