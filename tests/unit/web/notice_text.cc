// Tests that the console and the API name no option that only clusterctl has.
#include "clusterd/web/notice_text.h"

#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/site_operations.h"
#include "tests/support/catch.h"

namespace notice_text_test {

using namespace clusterd;
using Catch::Contains;

TEST_CASE("web text: advice to add an option is removed, and the cause and other advice stay") {
  const Notice cause = notice::external_message("the-cause");
  CHECK_THAT(web::web_text(notice::confirm_dead_power_on("n7")), Contains("n7") && !Contains("--"));
  CHECK_THAT(web::web_text(notice::drain_would_lose_quorum("n7")),
             Contains("`clusterctl node undrain NODE`") && !Contains("--"));
  for (const Notice& one :
       {notice::plan_disks_unconfirmed(cause), notice::plan_replica_failing("db", cause),
        notice::command_vm_admission("db", notice::plan_disks_unconfirmed(cause))}) {
    CHECK_THAT(web::web_text(one), Contains("the-cause") && !Contains("--"));
  }
}

TEST_CASE("web text: a whole command and the message of another program are unchanged") {
  for (const Notice& one : {notice::plan_awaits_site("south", "shop"),
                            notice::external_message("It is locked. Use --force-share")}) {
    CHECK(web::web_text(one) == render(one));
  }
}

}  // namespace notice_text_test
