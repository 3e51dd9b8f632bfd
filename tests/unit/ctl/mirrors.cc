// Tests the output of `mirror accept` and `mirror list`.
#include "clusterd/ctl/mirror/mirror_output.h"
#include "clusterd/notices/ctl_mirror.h"
#include "tests/support/catch.h"

namespace ctl_mirrors_test {

using namespace clusterd;
using namespace clusterd::ctl;

TEST_CASE("ctl mirrors: the age of a copy is shown before it is accepted") {
  const ClusterTime since = ClusterTime{} + Duration(1000);
  const Duration age(90'000);
  CHECK(acceptance_warning("m", {.node = "n2", .stale_since = since}, since + age) ==
        notice::ctl_mirror_accept_stale("m", "n2", since, age));
  CHECK(acceptance_warning("m", {.node = "n2"}, since) == notice::ctl_mirror_accept_undated);
}

TEST_CASE("ctl mirrors: only a usable copy is listed as current") {
  MirrorReport mirror{.name = "m"};
  mirror.copies = {{.node = "n1", .state = CopyState::current, .usable = true},
                   {.node = "n2", .state = CopyState::current}};
  const std::string text = format_mirrors({mirror});
  CHECK(text.find("n1:current") != text.npos);
  CHECK(text.find("n2:current") == text.npos);
}

}  // namespace ctl_mirrors_test
