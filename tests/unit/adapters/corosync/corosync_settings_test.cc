#include "clusterd/adapters/corosync/corosync_settings.h"

#include <algorithm>

#include "clusterd/notices/host.h"
#include "tests/support/catch.h"

namespace corosync_settings_test {

namespace {

using namespace clusterd;
using namespace clusterd::corosync;

CorosyncSettings valid_settings() {
  CorosyncSettings settings;
  settings.nodes = 3;
  settings.links = 2;
  settings.authenticated = true;
  settings.token = Duration(1650);
  settings.consensus = Duration(1980);
  return settings;
}

QdeviceSettings valid_qdevice(const char* algorithm, std::uint32_t votes) {
  QdeviceSettings qdevice;
  qdevice.algorithm = algorithm;
  qdevice.votes = votes;
  qdevice.timeout = Duration(3000);
  qdevice.runs = qdevice.alive = qdevice.votes_here = true;
  qdevice.connected = true;
  return qdevice;
}

using Notices = std::vector<Notice>;

Notices rated(const CorosyncSettings& settings, SettingRating rating) {
  Notices found;
  for (const SettingFinding& finding : evaluate_corosync(settings)) {
    if (finding.rating == rating) found.push_back(finding.notice);
  }
  return found;
}

bool is_only(const Notices& found, NoticeCode code) {
  return found.size() == 1 && found.front() == code;
}

TEST_CASE("corosync settings: a valid configuration has no weakness and reports its timeouts") {
  CHECK(rated(valid_settings(), SettingRating::weak).empty());
  CHECK(rated(valid_settings(), SettingRating::rejected).empty());
  const Notices good = rated(valid_settings(), SettingRating::good);
  CHECK(std::count(
            good.begin(), good.end(),
            notice::corosync_detection_time(Duration(3630), Duration(1650), Duration(1980))) == 1);
}

TEST_CASE("corosync settings: options that redefine the majority are rejected") {
  CorosyncSettings settings = valid_settings();
  const auto rejected = [&] { return rated(settings, SettingRating::rejected); };
  SECTION("last_man_standing") {
    settings.last_man_standing = true;
    CHECK(rejected() == Notices{notice::corosync_unsafe_option("last_man_standing")});
  }
  SECTION("auto_tie_breaker") {
    settings.auto_tie_breaker = true;
    CHECK(rejected() == Notices{notice::corosync_unsafe_option("auto_tie_breaker")});
  }
  SECTION("two_node with three nodes") {
    settings.two_node = true;
    settings.wait_for_all = true;
    CHECK(rejected() == Notices{notice::corosync_two_node_mismatch(3)});
  }
}

TEST_CASE("corosync settings: a quorum device that would not help is reported") {
  CorosyncSettings settings = valid_settings();
  settings.nodes = 4;
  settings.wait_for_all = true;
  settings.qdevice = valid_qdevice("lms", 3);
  QdeviceSettings& qdevice = *settings.qdevice;
  const auto weak = [&] { return rated(settings, SettingRating::weak); };
  CHECK(weak().empty());
  SECTION("corosync-qdevice is not running") {
    qdevice.runs = qdevice.alive = qdevice.votes_here = false;
    qdevice.connected.reset();
    CHECK(is_only(weak(), notice::qdevice_not_running));
  }
  SECTION("it is disconnected but still votes, as it does with lms and wait_for_all") {
    qdevice.connected = false;
    CHECK(is_only(weak(), notice::qdevice_not_responding));
  }
  SECTION("it does not report a vote") {
    qdevice.alive = qdevice.votes_here = false;
    qdevice.connected.reset();
    CHECK(is_only(weak(), notice::qdevice_not_responding));
  }
  SECTION("it votes for another partition") {
    qdevice.votes_here = false;
    CHECK(is_only(weak(), notice::qdevice_not_voting));
  }
  SECTION("lms with too few votes") {
    qdevice.votes = 1;
    CHECK(weak() == Notices{notice::qdevice_lms_votes(4, 1)});
  }
  SECTION("lms without wait_for_all") {
    settings.wait_for_all = false;
    CHECK(is_only(weak(), notice::qdevice_lms_without_wait_for_all));
  }
  SECTION("ffsplit with too many votes") {
    qdevice.algorithm = "ffsplit";
    CHECK(weak() == Notices{notice::qdevice_ffsplit_votes(3)});
  }
  SECTION("ffsplit with three nodes") {
    settings.nodes = 3;
    qdevice = valid_qdevice("ffsplit", 1);
    CHECK(weak() == Notices{notice::qdevice_ffsplit_odd_nodes(3)});
  }
  SECTION("Corosync's default timeout") {
    qdevice.timeout = Duration(10000);
    CHECK(weak() == Notices{notice::qdevice_timeout_too_long(Duration(12000), 3025)});
  }
}

TEST_CASE("corosync settings: weak quorum, link and timeout settings are reported") {
  CorosyncSettings settings = valid_settings();
  const auto weak = [&] { return rated(settings, SettingRating::weak); };
  SECTION("four nodes without and with a quorum device") {
    settings.nodes = 4;
    CHECK(weak() == Notices{notice::corosync_even_nodes(4)});
    settings.qdevice = valid_qdevice("ffsplit", 1);
    CHECK(weak().empty());
  }
  SECTION("two nodes") {
    settings.nodes = 2;
    CHECK(is_only(weak(), notice::corosync_two_node_missing));
    settings.two_node = true;
    CHECK(is_only(weak(), notice::corosync_two_node_without_wait_for_all));
    settings.wait_for_all = true;
    CHECK(weak().empty());
  }
  SECTION("one link") {
    settings.links = 1;
    CHECK(is_only(weak(), notice::corosync_single_link));
  }
  SECTION("another transport") {
    settings.transport = "udpu";
    CHECK(weak() == Notices{notice::corosync_not_knet("udpu")});
  }
  SECTION("no authentication") {
    settings.authenticated = false;
    CHECK(is_only(rated(settings, SettingRating::insecure), notice::corosync_not_authenticated));
  }
  SECTION("a token that is too short, and one that is too long") {
    settings.token = Duration(500);
    CHECK(is_only(weak(), notice::corosync_token_too_short));
    settings.token = Duration(5250);  // 32 nodes with the defaults of `cluster setup`
    settings.consensus = Duration(6300);
    CHECK(weak().empty());
    settings.token = Duration(12100);  // 16 nodes with Corosync's own defaults
    settings.consensus = Duration(14520);
    CHECK(is_only(weak(), notice::corosync_token_too_long));
  }
}

}  // namespace

}  // namespace corosync_settings_test
