// Tests HistoryFile on a real disk.
#include "clusterd/adapters/history/history_file.h"
#include "tests/support/temporary_folder.h"

#include <stdlib.h>

#include <filesystem>
#include <fstream>

#include "tests/support/catch.h"

namespace history_file_test {

using namespace clusterd;
using namespace clusterd::history;

namespace {

constexpr std::uint64_t kAll = ~std::uint64_t{0};
constexpr std::uint64_t kBatch = 1000;

// There is one event per second. Every tenth concerns a VM, and the four nodes take turns.
HistoryLine line(std::uint64_t number, const std::string& text = "something happened") {
  const std::string vm = number % 10 == 0 ? "vm" + std::to_string(number / 10 % 500) : "";
  return {number, ClusterTime{static_cast<std::int64_t>(number) * 1000}, vm,
          "n" + std::to_string(number % 4 + 1),
          R"({"sequence":)" + std::to_string(number) + R"(,"text":")" + text + "\"}"};
}

std::vector<HistoryLine> lines(std::uint64_t first, std::uint64_t last,
                               const std::string& text = "something happened") {
  std::vector<HistoryLine> all;
  for (std::uint64_t number = first; number <= last; ++number) all.push_back(line(number, text));
  return all;
}

class Archived {
  test::TemporaryFolder folder_;  // first, so that it is removed after the file is closed

 public:
  void open() {
    file.reset();
    auto opened = HistoryFile::open(path());
    INFO((opened ? "" : opened.error().message));
    REQUIRE(opened.ok());
    file = std::move(opened).value();
  }
  [[nodiscard]] std::string path() const { return folder_.path + "/history.sqlite"; }
  [[nodiscard]] std::vector<std::uint64_t> found(const GetHistory& wanted,
                                                 std::uint64_t end = kAll) const {
    const auto lines = file->find(wanted, end);
    REQUIRE(lines.ok());
    std::vector<std::uint64_t> numbers;
    for (const HistoryLine& one : lines.value()) numbers.push_back(one.sequence);
    return numbers;
  }

  std::unique_ptr<HistoryFile> file;
};

using Numbers = std::vector<std::uint64_t>;

}  // namespace

TEST_CASE("history file: stored events are found by time, VM and node after reopening") {
  Archived archived;
  archived.open();
  CHECK(archived.file->last() == 0);
  REQUIRE(archived.file->store(lines(1, 40)).ok());
  archived.open();
  CHECK(archived.file->last() == 40);
  GetHistory wanted;
  CHECK(archived.found(wanted).size() == 40);
  CHECK(archived.found(wanted, 4) == Numbers{1, 2, 3});
  wanted.since = ClusterTime{10'000};
  wanted.until = ClusterTime{20'000};
  CHECK(archived.found(wanted).size() == 11);
  wanted.node = "n3";
  CHECK(archived.found(wanted) == Numbers{10, 14, 18});
  wanted.vm = "vm1";
  CHECK(archived.found(wanted) == Numbers{10});
  wanted.vm = "' OR 1 = 1 --";
  CHECK(archived.found(wanted).empty());
}

TEST_CASE("history file: one event beyond the limit shows that there are more") {
  Archived archived;
  archived.open();
  REQUIRE(archived.file->store(lines(1, 40)).ok());
  GetHistory wanted;
  wanted.newest = 2;
  CHECK(archived.found(wanted) == Numbers{38, 39, 40});
  CHECK(archived.found(wanted, 11) == Numbers{8, 9, 10});
  REQUIRE(archived.file->store(lines(41, GetHistory::kMaxEvents + 100)).ok());
  wanted.newest = 0;
  wanted.after_sequence = 5;
  const Numbers oldest = archived.found(wanted);
  CHECK(oldest.size() == GetHistory::kMaxEvents + 1);
  CHECK(oldest.front() == 6);
}

TEST_CASE("history file: events from another history replace the conflicting ones") {
  Archived archived;
  archived.open();
  REQUIRE(archived.file->store(lines(1, 40, "one side")).ok());
  REQUIRE(archived.file->store(lines(21, 30, "the other side")).ok());
  const auto found = archived.file->find(GetHistory{}, kAll);
  REQUIRE(found.ok());
  REQUIRE(found.value().size() == 30);
  CHECK(found.value()[19] == line(20, "one side"));
  CHECK(found.value()[20] == line(21, "the other side"));
}

TEST_CASE("history file: a damaged file is moved aside, and a missing directory is an error") {
  Archived archived;
  archived.open();
  REQUIRE(archived.file->store(lines(1, 40)).ok());
  archived.file.reset();
  std::ofstream(archived.path()) << "this is not a database, but it is long enough to be parsed";
  archived.open();
  CHECK(archived.file->last() == 0);
  CHECK(std::filesystem::exists(archived.path() + ".damaged"));
  REQUIRE(archived.file->store(lines(1, 3)).ok());
  CHECK(archived.found(GetHistory{}) == Numbers{1, 2, 3});
  CHECK_FALSE(HistoryFile::open("/nonexistent/history.sqlite").ok());
}

TEST_CASE("history file: its size is bounded, and a full file can be queried") {
  Archived archived;
  archived.open();
  const std::uint64_t last = HistoryFile::kMaxEvents + 5 * kBatch;
  for (std::uint64_t first = 1; first <= last; first += kBatch) {
    REQUIRE(archived.file->store(lines(first, first + kBatch - 1)).ok());
  }
  GetHistory everything;
  everything.newest = 0;
  CHECK(archived.found(everything).front() == last - HistoryFile::kMaxEvents + 1);

  const auto count = [&](const GetHistory& wanted) {
    const auto found = archived.file->find(wanted, kAll);
    REQUIRE(found.ok());
    return found.value().size();
  };
  const auto at = [](std::uint64_t number) {
    return ClusterTime{static_cast<std::int64_t>(number) * 1000};
  };
  GetHistory of_vm;
  of_vm.vm = "vm7";
  CHECK(count(of_vm) == 40);
  GetHistory of_node;
  of_node.node = "n2";
  of_node.newest = 40;
  CHECK(count(of_node) == 41);
  GetHistory of_a_night;
  of_a_night.since = at(last / 2);
  of_a_night.until = at(last / 2 + 999);
  CHECK(count(of_a_night) == 1000);
  of_a_night.vm = "unknown";
  CHECK(count(of_a_night) == 0);
  CHECK(count(everything) == GetHistory::kMaxEvents + 1);
}

TEST_CASE("history file: other users cannot open it, and therefore cannot lock it") {
  Archived archived;
  archived.open();
  REQUIRE(archived.file->store(lines(1, 3)).ok());
  namespace fs = std::filesystem;
  for (const auto& entry : fs::directory_iterator(fs::path(archived.path()).parent_path())) {
    INFO(entry.path());
    CHECK(entry.status().permissions() == (fs::perms::owner_read | fs::perms::owner_write));
  }
}

}  // namespace history_file_test
