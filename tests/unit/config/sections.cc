// Each test visits every row of the table, so it also covers a section that is added later.
#include "clusterd/model/config/sections.h"

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/config.h"
#include "tests/support/catch.h"

namespace sections_test {

using namespace clusterd;

namespace {

using Names = std::set<std::string>;

// Returns declarations with an object "x" in one section.
Declarations one_object_in(ConfigSection section) {
  Declarations declared;
  for_each_section([&](const auto& row) {
    if (row.id == section) (declared.*row.declared)["x"];
  });
  return declared;
}

// Returns the YAML key of `member`, or an empty string if it has none.
template <class Struct>
std::string yaml_key_of(const Struct& whole, const void* member) {
  std::string found;
  schema::for_each_key(whole, [&](const auto& key) {
    if (&key.value == member) found = key.name;
  });
  return found;
}

}  // namespace

TEST_CASE("sections: each row has the members of its key, and a kind of its own") {
  const Declarations declared;
  const Configuration stored;
  for_each_section([&](const auto& row) {
    CHECK(yaml_key_of(declared, &(declared.*row.declared)) == row.key);
    CHECK(yaml_key_of(stored, &(stored.*row.stored)) == row.key);
    CHECK(section_of_kind(row.kind).id == row.id);
  });
}

TEST_CASE("sections: an object of each section is merged, summarized and deleted alone") {
  Configuration full;
  for (const SectionTraits& section : all_sections()) full = merge(full, one_object_in(section.id));
  const auto summary = [](const Notice& change) {
    return notice::config_list(std::vector<Notice>{change}, std::nullopt);
  };
  for (const SectionTraits& section : all_sections()) {
    INFO(section.key);
    const ObjectName object{section.id, "x"};
    const Configuration without = with_deletions(full, {object});
    CHECK(object_names(full, section.id) == Names{"x"});
    CHECK(has_object(full, object));
    CHECK_FALSE(has_object(without, object));
    CHECK(merge(without, one_object_in(section.id)) == full);
    CHECK(summarize_changes(full, without) ==
          summary(notice::config_object_removed(section.key, "x")));
    CHECK(summarize_changes(without, full) ==
          summary(notice::config_object_added(section.key, "x")));
  }
}

// The objects lack their required keys, which the loader reports without dropping them.
TEST_CASE("sections: an object of each section is exported and loaded") {
  for (const SectionTraits& section : all_sections()) {
    INFO(section.key);
    const auto files = config::write_declarations(merge({}, one_object_in(section.id)));
    const auto loaded = config::parse_declarations("cluster.yaml", files.at("cluster.yaml"));
    for (const SectionTraits& other : all_sections()) {
      CHECK(object_names(loaded.declarations, other.id) ==
            (other.id == section.id ? Names{"x"} : Names{}));
    }
  }
}

}  // namespace sections_test
