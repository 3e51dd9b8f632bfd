#include "clusterd/ctl/core/reached.h"

#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/watchdog.h"
#include "tests/support/catch.h"

namespace reached_test {

using namespace clusterd;

TEST_CASE("reached: a warning does not change whether a disarm has reached its goal") {
  const auto reached = [](const Notice& cause) {
    const Notice warning = notice::watchdog_cannot_be_disarmed(std::vector<std::string>{"n1"});
    return ctl::is_already_reached({}, ClusterCommand{ClusterCommandKind::disarm},
                                   {ReplyCode::rejected, {cause, warning}});
  };
  CHECK(reached(notice::cluster_disarmed("repair")));
  CHECK_FALSE(reached(notice::command_sender_not_synced()));
}

}  // namespace reached_test
