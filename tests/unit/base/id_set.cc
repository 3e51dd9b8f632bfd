#include "clusterd/base/id_set.h"

#include <map>
#include <set>

#include "clusterd/base/digest.h"
#include "clusterd/base/prng.h"
#include "clusterd/base/serialize.h"
#include "tests/support/catch.h"

namespace clusterd::id_set_test {
namespace {

using Id = StrongId<struct Tag, std::uint32_t>;
using Texts = GroupedMap<Id, DisplayText>;

constexpr std::uint32_t kHighest = UINT32_MAX;

template <class T>
std::string bytes_at(std::uint32_t level, const T& value) {
  StringSink bytes;
  LevelSink sink(bytes, level);
  write(sink, value);
  return std::move(bytes).take();
}

template <class T>
std::optional<T> read_at(std::uint32_t level, const std::string& bytes) {
  Reader reader(bytes, level);
  T value;
  reader.read(value);
  return reader.complete() ? std::optional(value) : std::nullopt;
}

// Requires that `value` has the elements of `model`, and its encoding at the earlier levels.
template <class T, class Model>
void require_like(const T& value, const Model& model) {
  REQUIRE(value.size() == model.size());
  REQUIRE(bytes_at(kPackedLevel - 1, value) == to_bytes(model));
  REQUIRE(bytes_at(kPackedLevel, value).size() <= to_bytes(model).size());
  for (const std::uint32_t level : {kPackedLevel - 1, kPackedLevel}) {
    REQUIRE(read_at<T>(level, bytes_at(level, value)) == value);
  }
  REQUIRE(from_bytes<T>(to_bytes(model), Layout::sized) == value);
}

struct Comparison : LevelSink<Hasher> {
  using LevelSink::LevelSink;
  static constexpr bool kCompares = true;
};

Digest compared(const Texts& texts) {
  Hasher hasher;
  Comparison sink(hasher, kPackedLevel);
  write(sink, texts);
  return hasher.digest();
}

// Gives the ids 1 to 256 the texts in turn.
Texts in_turn(const std::vector<std::string>& texts) {
  Texts map;
  for (std::uint32_t id = 1; id <= 256; ++id)
    map.insert_or_assign(Id(id), texts[id % texts.size()]);
  return map;
}

}  // namespace

TEST_CASE("id set: both containers behave like the standard ones") {
  const std::uint32_t spacing = GENERATE(1U, 7U, 1000U);
  Prng prng(spacing);
  IdSet<Id> set;
  std::set<Id> model_set;
  Texts map;
  std::map<Id, DisplayText> model_map;
  for (int step = 0; step < 600; ++step) {
    const auto offset = static_cast<std::uint32_t>(prng.below(100)) * spacing;
    const Id id(prng.chance(900) ? offset : kHighest - offset);
    if (prng.chance(step < 300 ? 800 : 100)) {
      set.insert(id);
      model_set.insert(id);
      map.insert_or_assign(id, model_map[id] = std::to_string(prng.below(4)));
    } else {
      set.erase(id);
      model_set.erase(id);
      map.erase(id);
      model_map.erase(id);
    }
    REQUIRE(set.contains(id) == model_set.contains(id));
    REQUIRE(map.get(id) == (model_map.contains(id) ? model_map.at(id) : DisplayText()));
    require_like(set, model_set);
    require_like(map, model_map);
  }
}

TEST_CASE("id set: a fact that 256 nodes share is stored once") {
  const std::string fact(100, 'x');
  CHECK(encoded_size(in_turn({fact})) < 2 * fact.size());
}

TEST_CASE("id set: a digest does not depend on how texts divide the groups") {
  CHECK(compared(in_turn({"a", "b", "c"})) == compared(in_turn({"a"})));
  CHECK(compared(in_turn({"a", ""})) != compared(in_turn({"", "a"})));
}

TEST_CASE("id set: groups whose texts were shortened to the same are still read") {
  Texts::Groups groups = in_turn({"a", "b"}).groups();
  groups[0].second = groups[1].second = "a";
  CHECK(from_bytes<Texts>(to_bytes(Texts::from_groups(groups).value())) == in_turn({"a"}));
}

TEST_CASE("id set: invalid packed encodings are rejected") {
  using Words = IdSet<Id>::Words;
  constexpr std::uint32_t kMark = serialize_detail::kPackedMark;
  constexpr std::uint64_t kFull = ~std::uint64_t{0};
  REQUIRE(from_bytes<IdSet<Id>>(to_bytes(kMark, Words{{0, kFull}})));
  CHECK_FALSE(read_at<IdSet<Id>>(kPackedLevel - 1, to_bytes(kMark, Words{{0, kFull}})));
  for (const Words& words :
       {Words{}, Words{{0, 1}}, Words{{0, kFull}, {1, 0}}, Words{{kHighest, kFull}}}) {
    CHECK_FALSE(from_bytes<IdSet<Id>>(to_bytes(kMark, words)));
  }

  Texts::Groups groups = in_turn({"a", "b"}).groups();
  REQUIRE(from_bytes<Texts>(to_bytes(kMark, groups)));
  SECTION("an id is in two groups") {
    groups[1].first.insert(Id(255));
  }
  SECTION("a group is empty") {
    groups.emplace_back();
  }
  SECTION("the groups are out of order") {
    std::swap(groups[0], groups[1]);
  }
  CHECK_FALSE(from_bytes<Texts>(to_bytes(kMark, groups)));
}

}  // namespace clusterd::id_set_test
