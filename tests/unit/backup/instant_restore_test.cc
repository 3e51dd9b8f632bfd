#include "clusterd/backup/instant_restore.h"

#include <string>

#include "clusterd/model/data/restore.h"
#include "resource-agents/block/image/destination.h"
#include "tests/support/catch.h"

namespace instant_restore_test {

TEST_CASE("instant restore: an overlay on one node is rejected with an exclusive resource") {
  const std::string driver = GENERATE(as<std::string>(), "file", "host_device", "rbd");
  clusterd::RestoreTask task;
  task.has_exclusive_resource = GENERATE(false, true);
  clusterd::block::Destination disk;
  disk.image.options["file"]["driver"] = driver;
  disk.takes_overlay = true;
  CHECK(clusterd::backup::check_take_overlays({disk}, task).has_value() ==
        (task.has_exclusive_resource && driver != "file"));
}

}  // namespace instant_restore_test
