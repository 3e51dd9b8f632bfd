#include "clusterd/model/config/merge.h"

#include "clusterd/notices/config.h"
#include "tests/support/catch.h"

namespace merge_test {

using namespace clusterd;

TEST_CASE("merge: the summary of a change names at most eight objects") {
  Configuration before;
  before.profiles["small"].priority = 5;
  before.vms["web"].domain.uuid.uuid.bytes[0] = 1;
  Configuration after = before;
  CHECK(summarize_changes(before, after) == notice::config_unchanged);
  after.profiles["small"].priority = 6;
  after.vms.erase("web");
  after.nodes["n7"];
  after.cluster.min_healthy_percent = 60;
  std::vector<Notice> changes{notice::config_settings_changed(),
                              notice::config_object_added("nodes", "n7"),
                              notice::config_object_changed("profiles", "small"),
                              notice::config_object_removed("vms", "web")};
  CHECK(summarize_changes(before, after) == notice::config_list(changes, std::nullopt));
  changes.pop_back();
  for (char name = 'a'; name <= 'h'; ++name) {
    after.vms[{name}];
    if (name <= 'e') changes.push_back(notice::config_object_added("vms", std::string{name}));
  }
  CHECK(summarize_changes(before, after) == notice::config_list(changes, 4));
}

}  // namespace merge_test
