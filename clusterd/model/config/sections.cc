#include "clusterd/model/config/sections.h"

#include <algorithm>

#include "clusterd/base/assert.h"

namespace clusterd {
namespace {

constexpr auto kSectionTraits = [] {
  std::array<SectionTraits, kSectionCount> traits{};
  for_each_section(
      [&](const SectionTraits& row) { traits.at(static_cast<std::size_t>(row.id)) = row; });
  return traits;
}();

constexpr bool has_one_row_per_section() {
  std::array<int, kSectionCount> rows{};
  for_each_section([&](const SectionTraits& row) { ++rows.at(static_cast<std::size_t>(row.id)); });
  return std::ranges::all_of(rows, [](int count) { return count == 1; });
}
static_assert(has_one_row_per_section(), "each ConfigSection needs one row in for_each_section()");

// The other fields are `cluster`, `domain_xml` and, in a Configuration, `version`.
[[maybe_unused]] void assert_that_all_fields_have_rows(const Declarations& declarations,
                                                       const Configuration& config) {
  Declarations::fields(declarations, [](const auto&... members) {
    static_assert(sizeof...(members) == kSectionCount + 2, "a section lacks its key or its row");
  });
  Configuration::fields(config, [](const auto&... members) {
    static_assert(sizeof...(members) == kSectionCount + 3, "a section lacks its key or its row");
  });
}

}  // namespace

const std::array<SectionTraits, kSectionCount>& all_sections() {
  return kSectionTraits;
}

const SectionTraits& traits_of(ConfigSection section) {
  return kSectionTraits.at(static_cast<std::size_t>(section));
}

std::vector<std::string> object_kinds() {
  std::vector<std::string> kinds;
  for (const SectionTraits& section : kSectionTraits) kinds.emplace_back(section.kind);
  return kinds;
}

const SectionTraits& section_of_kind(std::string_view kind) {
  const auto found = std::ranges::find_if(
      kSectionTraits, [&](const SectionTraits& section) { return section.kind == kind; });
  CLUSTERD_ASSERT(found != kSectionTraits.end());
  return *found;
}

std::string object_path(const ObjectName& object) {
  return traits_of(object.section).key + ("." + object.name);
}

bool has_object(const Configuration& config, const ObjectName& object) {
  bool found = false;
  for_each_section([&](const auto& row) {
    if (row.id == object.section) found = (config.*row.stored).contains(object.name);
  });
  return found;
}

std::set<std::string> object_names(const Configuration& config, ConfigSection section) {
  std::set<std::string> names;
  for_each_section([&](const auto& row) {
    if (row.id != section) return;
    for (const auto& [name, object] : config.*row.stored) names.insert(name);
  });
  return names;
}

std::set<std::string> object_names(const Declarations& declarations, ConfigSection section) {
  std::set<std::string> names;
  for_each_section([&](const auto& row) {
    if (row.id != section) return;
    for (const auto& [name, object] : declarations.*row.declared) names.insert(name);
  });
  return names;
}

std::set<std::string> object_names(const std::set<ObjectName>& objects, ConfigSection section) {
  std::set<std::string> names;
  for (const ObjectName& object : objects) {
    if (object.section == section) names.insert(object.name);
  }
  return names;
}

}  // namespace clusterd
