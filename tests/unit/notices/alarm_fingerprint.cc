// Which changes of an acknowledged problem count as worse.
#include "clusterd/notices/alarm_fingerprint.h"

#include "clusterd/base/text.h"
#include "clusterd/model/acknowledgement.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/condition_alarms.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/mirror_status.h"
#include "clusterd/notices/protection.h"
#include "clusterd/notices/repositories.h"
#include "clusterd/notices/status.h"
#include "tests/support/catch.h"

namespace alarm_fingerprint_test {

using namespace clusterd;
using Alarms = std::vector<Notice>;
using Names = std::vector<std::string>;

AlarmGroup only_group(const Alarms& alarms) {
  const std::vector<AlarmGroup> groups = group_alarms(alarms);
  REQUIRE(groups.size() == 1);
  return groups.front();
}

bool stays_acknowledged(const Alarms& before, const Alarms& after) {
  const std::string fingerprint = fingerprint_of(only_group(before)).value();
  CHECK(fingerprint.size() <= Acknowledgement::kMaxFingerprint);
  CHECK(only_group(before).id == only_group(after).id);
  return is_covered_by(only_group(after), fingerprint);
}

Alarms shut_down(std::size_t first, std::size_t last) {
  Alarms alarms;
  for (std::size_t i = first; i <= last; ++i) {
    alarms.push_back(notice::alarm_vm_shut_down("vm" + std::to_string(i)));
  }
  return alarms;
}

TEST_CASE("fingerprints: another object is worse, and fewer objects are not") {
  CHECK(stays_acknowledged(shut_down(1, 2), shut_down(1, 2)));
  CHECK(stays_acknowledged(shut_down(1, 2), shut_down(2, 2)));
  CHECK_FALSE(stays_acknowledged(shut_down(1, 2), shut_down(1, 3)));
  CHECK_FALSE(stays_acknowledged(shut_down(1, 2), shut_down(3, 3)));
}

TEST_CASE("fingerprints: very many objects are counted") {
  CHECK(stays_acknowledged(shut_down(1, 5000), shut_down(1, 5000)));
  CHECK(stays_acknowledged(shut_down(1, 5000), shut_down(1, 3)));
  CHECK_FALSE(stays_acknowledged(shut_down(1, 5000), shut_down(1, 5001)));
}

TEST_CASE("fingerprints: the names and the counts within one alarm matter") {
  const auto without_backup = [](const Names& vms, std::optional<std::size_t> others) {
    return Alarms{notice::alarm_vm_without_backup(vms, others)};
  };
  CHECK(stays_acknowledged(without_backup({"a", "b"}, 3), without_backup({"b"}, std::nullopt)));
  CHECK_FALSE(stays_acknowledged(without_backup({"a"}, 3), without_backup({"a"}, 4)));
  CHECK(stays_acknowledged(without_backup({"a"}, 3), without_backup({"b"}, 2)));
  CHECK_FALSE(stays_acknowledged(without_backup({"a"}, {}), without_backup({"b"}, {})));
  CHECK_FALSE(stays_acknowledged(without_backup({"a"}, std::nullopt), without_backup({"a"}, 1)));
}

TEST_CASE("fingerprints: a changing measurement is not worse, but half of the free space is") {
  CHECK(stays_acknowledged({notice::alarm_disk_space_low("n1", "/srv", "91% used")},
                           {notice::alarm_disk_space_low("n1", "/srv", "92% used")}));
  const auto with_free = [](std::uint64_t bytes) {
    return Alarms{notice::alarm_repository_space_low("main", "n1", Bytes{bytes}, Bytes{100'000})};
  };
  CHECK(stays_acknowledged(with_free(4000), with_free(3900)));
  CHECK_FALSE(stays_acknowledged(with_free(4000), with_free(2000)));
}

TEST_CASE("fingerprints: a critical effect cannot be acknowledged, and raises its cause again") {
  const Notice cause = notice::alarm_node_unfenceable("n1");
  const Alarms critical{cause, notice::alarm_vms_unprotected(2, "no_fencing")};
  CHECK_FALSE(fingerprint_of(only_group(critical)));
  CHECK_FALSE(stays_acknowledged({cause}, critical));
  const Notice reserve = notice::alarm_reserve_insufficient("fencing", cause);
  CHECK_FALSE(stays_acknowledged({cause}, {cause, reserve}));
  CHECK(stays_acknowledged({cause, reserve}, {cause}));
}

TEST_CASE("fingerprints: a reserve that tolerates fewer failures is worse") {
  const auto fails_without = [](const Names& nodes) {
    return Alarms{
        notice::alarm_reserve_insufficient("capacity", notice::limit_no_placement(nodes))};
  };
  CHECK(stays_acknowledged(fails_without({"n1", "n2"}), fails_without({"n1", "n3"})));
  CHECK_FALSE(stays_acknowledged(fails_without({"n1", "n2"}), fails_without({"n1"})));
}

TEST_CASE("fingerprints: a warning that hides others, or that a command waits for, has none") {
  CHECK_FALSE(fingerprint_of(only_group({notice::cluster_disarmed("maintenance")})));
  CHECK_FALSE(fingerprint_of(only_group({notice::alarm_mirror_uncompared("m", "db")})));
}

TEST_CASE("fingerprints: a malformed text covers nothing") {
  const AlarmGroup group = only_group(shut_down(1, 1));
  const std::string valid = fingerprint_of(group).value();
  for (const std::string& text : Names{"", ".", "-.", valid + "x",
                                       valid.substr(0, valid.size() - 1), valid + "fffffffff-1."}) {
    CHECK_FALSE(is_covered_by(group, text));
  }
}

TEST_CASE("alarms: the id of a problem is a name, and differs with what is not its object") {
  CHECK(only_group(shut_down(1, 2)).id == "vm_shut_down");
  const auto groups = group_alarms(Alarms{notice::alarm_disk_space_low("n1", "/srv", ""),
                                          notice::alarm_disk_space_low("n1", "/var", "")});
  REQUIRE(groups.size() == 2);
  CHECK(groups[0].id != groups[1].id);
  CHECK(is_name(groups[0].id));
}

}  // namespace alarm_fingerprint_test
