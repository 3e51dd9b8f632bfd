#include "clusterd/base/journal.h"

#include <map>

#include "clusterd/base/prng.h"
#include "clusterd/base/serialize.h"
#include "tests/support/bytes_of.h"
#include "tests/support/catch.h"

namespace clusterd::journal_test {
namespace {

using test::bytes_of;

TEST_CASE("journal: it stores, finds and encodes like std::map") {
  Journal<std::string> journal;
  std::map<std::uint64_t, std::string> map;
  Prng prng(1);
  for (std::uint64_t step = 0; step < 2000; ++step) {
    const std::uint64_t number = step + prng.below(4);
    journal[number] += "x";
    map[number] += "x";
    const std::size_t limit = prng.chance(5) ? prng.below(3) : 40;
    journal.keep_newest(limit);
    while (map.size() > limit) map.erase(map.begin());

    const std::string bytes = bytes_of(map);
    REQUIRE(bytes_of(journal) == bytes);
    REQUIRE(journal.empty() == map.empty());
    REQUIRE(journal.rend() - journal.rbegin() == std::ssize(map));
    const std::uint64_t at = step - std::min(step, prng.below(80));
    REQUIRE(journal.end() - journal.lower_bound(at) ==
            std::distance(map.lower_bound(at), map.end()));
    REQUIRE(journal.end() - journal.upper_bound(at) ==
            std::distance(map.upper_bound(at), map.end()));
    Journal<std::string> read = journal;
    Reader reader(bytes);
    reader.read(read);
    REQUIRE((reader.complete() && read == journal));
  }
}

TEST_CASE("journal: numbers that do not ascend are not read") {
  const std::uint64_t second = GENERATE(4U, 5U, 6U);
  const std::string bytes =
      bytes_of(std::vector<std::pair<std::uint64_t, std::string>>{{5, "a"}, {second, "b"}});
  Journal<std::string> journal;
  Reader reader(bytes);
  reader.read(journal);
  CHECK(reader.complete() == (second == 6));
}

}  // namespace
}  // namespace clusterd::journal_test
