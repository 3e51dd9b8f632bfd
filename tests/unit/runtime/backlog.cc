#include "clusterd/runtime/backlog.h"

#include "tests/support/catch.h"

namespace backlog_test {

using namespace clusterd;

namespace {

Position position_at(std::uint64_t index, std::uint64_t history = 0) {
  Position position;
  position.index = LogIndex(index);
  position.chain = Digest(1000 * index + history);
  return position;
}

// Appends the records after `first`, up to and including `last`. Each begins with its index.
void fill(Backlog& backlog, std::uint64_t first, std::uint64_t last, std::size_t padding = 0) {
  for (std::uint64_t index = first + 1; index <= last; ++index) {
    const std::string record = std::to_string(index) + std::string(padding, ' ');
    backlog.append(position_at(index - 1), position_at(index),
                   std::make_shared<const std::string>(record));
  }
}

}  // namespace

TEST_CASE("backlog: a satellite receives exactly the records after its position") {
  Backlog backlog;
  fill(backlog, 10, 13);
  const auto records = backlog.after(position_at(11));
  REQUIRE(records);
  REQUIRE(records->size() == 2);
  CHECK(*records->at(0) == "12");
  CHECK(*records->at(1) == "13");
  CHECK(backlog.after(position_at(13)) == std::vector<LinkFrame>{});
}

TEST_CASE("backlog: a position that is too old, too new or of another history is not found") {
  Backlog backlog;
  fill(backlog, 10, 13);
  CHECK(backlog.contains(position_at(10)));
  CHECK_FALSE(backlog.contains(position_at(9)));
  CHECK_FALSE(backlog.contains(position_at(14)));
  CHECK_FALSE(backlog.contains(position_at(11, 1)));
  CHECK_FALSE(backlog.contains(position_at(13, 1)));
}

TEST_CASE("backlog: a snapshot of the relay discards the records") {
  Backlog backlog;
  fill(backlog, 10, 13);
  backlog.end_at(position_at(13));
  CHECK(backlog.contains(position_at(12)));
  backlog.end_at(position_at(13, 1));
  CHECK_FALSE(backlog.contains(position_at(12)));
  CHECK(backlog.contains(position_at(13, 1)));
}

TEST_CASE("backlog: the oldest records are discarded beyond either limit") {
  Backlog many;
  fill(many, 0, Backlog::kMaxRecords + 1);
  many.trim();
  CHECK_FALSE(many.contains(position_at(0)));
  CHECK(many.contains(position_at(1)));

  Backlog large;
  fill(large, 0, 4, Backlog::kMaxBytes / 4);
  large.trim();
  CHECK_FALSE(large.contains(position_at(0)));
  CHECK(large.contains(position_at(1)));
}

}  // namespace backlog_test
