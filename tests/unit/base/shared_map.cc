#include "clusterd/base/shared_map.h"

#include <map>
#include <string>
#include <tuple>
#include <vector>

#include "clusterd/base/compressed_text.h"
#include "clusterd/base/prng.h"
#include "clusterd/base/serialize.h"
#include "tests/support/catch.h"

namespace shared_map_test {

using namespace clusterd;
using Map = SharedMap<std::uint64_t, std::uint64_t>;
using Model = std::map<std::uint64_t, std::uint64_t>;

TEST_CASE("shared map: copies behave like independent instances of std::map") {
  Prng prng(1);
  std::vector<Map> maps(3);
  std::vector<Model> models(3);
  for (int step = 0; step < 1500; ++step) {
    const std::size_t i = prng.below(3);
    const std::size_t j = prng.below(3);
    const std::uint64_t key = prng.below(8);
    const std::uint64_t value = prng.below(3);
    const auto has_value = [&](const auto& element) { return element.second == value; };
    switch (prng.below(6)) {
      case 0:
        maps[i][key] = models[i][key] = value;
        break;
      case 1:
        maps[i].insert_or_assign(key, models[i][key] = value);
        break;
      case 2:
        REQUIRE(maps[i].erase(key) == models[i].erase(key));
        break;
      case 3:
        REQUIRE(erase_if(maps[i], has_value) == std::erase_if(models[i], has_value));
        break;
      case 4:
        maps[i].overlay(maps[j]);
        for (const auto& [k, v] : models[j]) models[i][k] = v;
        break;
      default:
        maps[i] = maps[j], models[i] = models[j];
    }
    for (std::size_t k = 0; k < 3; ++k) REQUIRE(to_bytes(maps[k]) == to_bytes(models[k]));
    REQUIRE((maps[i] == maps[j]) == (models[i] == models[j]));
    REQUIRE(from_bytes<Map>(to_bytes(models[i])) == maps[i]);
    Model patched = models[i];
    for_each_difference(maps[i], maps[j], [&](std::uint64_t k, auto* old, auto* now) {
      REQUIRE((old == nullptr || now == nullptr || *old != *now));
      patched.erase(k);
      if (now != nullptr) patched[k] = *now;
    });
    REQUIRE(patched == models[j]);
  }
}

TEST_CASE("shared map: a changed copy still shares the other elements") {
  const Map original{{1, 10}, {2, 20}};
  Map copy = original;
  copy.insert_or_assign(2, 21);
  CHECK(&copy.at(1) == &original.at(1));
  CHECK(original.at(2) == 20);
}

TEST_CASE("shared map: a mutable reference survives a copy and does not change it") {
  Map map;
  std::uint64_t& value = map[1];
  const Map copy = map;
  map[0] = 5;
  value = 7;
  CHECK(map.at(1) == 7);
  CHECK(copy.at(1) == 0);
}

TEST_CASE("shared map: an encoding with unordered keys is rejected") {
  const std::vector<std::pair<std::uint64_t, std::uint64_t>> pairs{{2, 0}, {1, 0}};
  CHECK_FALSE(from_bytes<Map>(to_bytes(pairs)));
}

TEST_CASE("compressed text: the text is returned intact or not at all") {
  std::string text;
  for (int i = 0; i < 200; ++i) text += "<disk index='" + std::to_string(i) + "'/>";
  const std::string bytes = to_bytes(CompressedText(text));
  CHECK(bytes.size() < text.size() / 4);
  CHECK(from_bytes<CompressedText>(bytes).value().text() == text);
  CHECK(CompressedText("<domain/>").text() == "<domain/>");
  for (std::size_t i = sizeof(std::uint32_t); i < bytes.size(); ++i) {
    std::string damaged = bytes;
    damaged[i] = static_cast<char>(damaged[i] ^ 0x10);
    const std::string read = from_bytes<CompressedText>(damaged).value_or("").text();
    REQUIRE((read.empty() || read == text));
  }
}

}  // namespace shared_map_test
