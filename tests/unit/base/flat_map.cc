#include "clusterd/base/flat_map.h"

#include <map>
#include <set>
#include <stdexcept>
#include <string>

#include "clusterd/base/prng.h"
#include "clusterd/base/serialize.h"
#include "tests/support/bytes_of.h"
#include "tests/support/catch.h"

namespace clusterd::flat_map_test {
namespace {

using test::bytes_of;
using Key = std::uint64_t;

// Requires that `flat` encodes like `model`, and that decoding into `before` gives `flat`.
template <class Flat, class Model>
void require_alike(const Flat& flat, const Model& model, Flat before) {
  const std::string bytes = bytes_of(model);
  REQUIRE(bytes_of(flat) == bytes);
  Reader reader(bytes);
  reader.read(before);
  REQUIRE((reader.complete() && before == flat));
}

TEST_CASE("flat map: it stores, finds and encodes like std::map") {
  const Key keys = GENERATE(Key{3}, Key{200});  // for the linear and the binary search
  FlatMap<Key, std::string> flat;
  std::map<Key, std::string> map;
  Prng prng(keys);
  for (int step = 0; step < 3000; ++step) {
    const auto before = flat;
    const Key key = prng.below(keys);
    const std::string text = std::to_string(step);
    const std::uint64_t what = prng.below(6);
    if (what == 0) REQUIRE((flat[key] += "x") == (map[key] += "x"));
    if (what == 1) REQUIRE(flat.try_emplace(key, text).second == map.try_emplace(key, text).second);
    if (what == 2)
      REQUIRE(flat.insert({key, text}).first->second == map.insert({key, text}).first->second);
    if (what == 3)
      REQUIRE(flat.insert_or_assign(key, text).second == map.insert_or_assign(key, text).second);
    if (what >= 4) REQUIRE(flat.erase(key) == map.erase(key));
    require_alike(flat, map, before);

    const Key asked = prng.below(keys + 1);
    REQUIRE(flat.count(asked) == map.count(asked));
    REQUIRE(flat.find(asked) - flat.begin() == std::distance(map.begin(), map.find(asked)));
    if (map.contains(asked)) {
      REQUIRE(flat.at(asked) == map.at(asked));
    } else {
      REQUIRE_THROWS_AS(flat.at(asked), std::out_of_range);
    }
  }
}

TEST_CASE("flat set: it stores and encodes like std::set") {
  FlatSet<Key> flat{7, 3, 7, 5};
  std::set<Key> set{7, 3, 7, 5};
  Prng prng(1);
  for (int step = 0; step < 3000; ++step) {
    const auto before = flat;
    const Key key = prng.below(50);
    const auto multiple = [key](Key one) { return one % (key + 1) == 0; };
    if (prng.chance(100)) {
      REQUIRE(erase_if(flat, multiple) == std::erase_if(set, multiple));
    } else {
      REQUIRE(flat.insert(key).second == set.insert(key).second);
    }
    require_alike(flat, set, before);
  }
}

TEST_CASE("flat map: keys that do not ascend do not decode") {
  using Pairs = std::vector<std::pair<Key, Key>>;
  const Pairs pairs = GENERATE(Pairs{{2, 0}, {1, 0}}, Pairs{{1, 0}, {1, 0}});
  const std::string bytes = bytes_of(pairs);
  FlatMap<Key, Key> flat;
  Reader reader(bytes);
  reader.read(flat);
  CHECK_FALSE(reader.ok());
}

}  // namespace
}  // namespace clusterd::flat_map_test
