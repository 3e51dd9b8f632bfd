// The udev rules for the devices of guests, and a host's use of them, in a model of sysfs (V18).
#include "resource-agents/volumes/guest_rules.h"

#include <filesystem>
#include <fstream>
#include <string>

#include "clusterd/os/block_devices.h"
#include "resource-agents/volumes/host_use.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace guest_rules_test {
namespace {

using clusterd::BlockDevice;
using clusterd::volumes::early_rules;
using clusterd::volumes::find_host_use;
using clusterd::volumes::guest_rules;

bool has(const std::string& rules, const std::string& text) {
  return rules.find(text) != std::string::npos;
}

// An iSCSI LUN with two paths and a partition, and a local disk with two partitions.
struct Sysfs : clusterd::test::TemporaryFolder {
  Sysfs() {
    for (const std::string disk : {"session1/sda", "session2/sdb"}) {
      set(disk + "/device/wwid", "naa.6001");
      stack("dm-0", "mpath-36001", "db", disk);
    }
    stack("dm-1", "part1-mpath-36001", "db-part1", "dm-0");
    set("nvme0n1/wwid", "nvme.1b36-\"a*|b\"");
    set("nvme0n1/queue/logical_block_size", "4096");
    set("nvme0n1/nvme0n1p1/partition", "1");
    set("nvme0n1/nvme0n1p2/partition", "2");
    stack("dm-2", "LVM-abc", "host-root", "nvme0n1/nvme0n1p1");
    set("dm-2/dev", "253:2");
  }
  void set(const std::string& file, const std::string& value) const {
    const std::filesystem::path whole = path + "/" + file;
    std::filesystem::create_directories(whole.parent_path());
    std::ofstream(whole) << value << '\n';
  }
  void link(const std::string& from, const std::string& folder, const std::string& to) const {
    const std::filesystem::path directory = path + "/" + from + "/" + folder;
    const std::filesystem::path target = path + "/" + to;
    std::filesystem::create_directories(directory);
    std::filesystem::create_directory_symlink(target, directory / target.filename());
  }
  void stack(const std::string& upper, const std::string& uuid, const std::string& name,
             const std::string& lower) const {
    set(upper + "/dm/uuid", uuid);
    set(upper + "/dm/name", name);
    link(upper, "slaves", lower);
    link(lower, "holders", upper);
  }
  [[nodiscard]] BlockDevice device(const std::string& name) const {
    return BlockDevice(path + "/" + name);
  }
  [[nodiscard]] std::string rules_for(const std::string& name) const {
    return guest_rules({{"/dev/mapper/db", {"/dev/mapper/db", device(name)}}}, "");
  }
};

}  // namespace

TEST_CASE_METHOD(Sysfs, "guest rules: a multipath device keeps those of its paths while missing") {
  const std::string rules = rules_for("dm-0");
  CHECK(has(rules, "\nENV{DM_UUID}==\"mpath-36001|part*-mpath-36001\", GOTO"));
  CHECK(has(rules, "\nATTRS{wwid}==\"naa.6001\", GOTO"));
  CHECK(early_rules(rules).empty());
  CHECK(guest_rules({{"/dev/mapper/db", {"/dev/mapper/db"}}}, rules) == rules);
  CHECK(guest_rules({}, rules).empty());
}

TEST_CASE("guest rules: a LUN that the host has never seen is matched by its name") {
  const std::string path = "/dev/disk/by-id/dm-uuid-mpath-36001";
  const std::string rules = guest_rules({{path, {path}}}, "");
  CHECK(has(rules, "ENV{DM_UUID}==\"mpath-36001|part*-mpath-36001\""));
  CHECK(has(rules, "ENV{ID_SERIAL}==\"36001\""));
  CHECK(guest_rules({{"/dev/sdb", {"/dev/sdb"}}}, "").empty());
}

TEST_CASE_METHOD(Sysfs, "guest rules: the other parts of a disk remain the host's") {
  CHECK(has(rules_for("dm-1"), "ATTRS{wwid}==\"naa.6001\", ATTR{partition}==\"1\", GOTO"));
  CHECK(has(early_rules(rules_for("nvme0n1/nvme0n1p2")),
            "ATTRS{wwid}==\"nvme.1b36-?a??b?\", ATTR{partition}==\"2\", GOTO"));
  stack("dm-3", "LVM-def", "host-guest", "nvme0n1");
  CHECK(has(rules_for("dm-3"), "LVM-def"));
  CHECK_FALSE(has(rules_for("dm-3"), "wwid"));
}

TEST_CASE_METHOD(Sysfs, "host use: only multipath devices and partition maps are none") {
  CHECK(find_host_use(device("session1/sda"), {}).description.empty());
  stack("dm-3", "LVM-def", "guest-pool_tmeta", "dm-1");
  CHECK(find_host_use(device("dm-0"), {}).description == "guest-pool_tmeta");
  CHECK_FALSE(find_host_use(device("dm-0"), {{"253:2", "/"}}).is_essential);
  const auto root = find_host_use(device("nvme0n1"), {{"253:2", "/"}});
  CHECK(root.description == "/, host-root");
  CHECK(root.is_essential);
  CHECK(find_host_use(device("nvme0n1/nvme0n1p2"), {{"253:2", "/"}}).description.empty());
}

TEST_CASE_METHOD(Sysfs, "block devices: a partition has the sector size of its disk") {
  CHECK(device("nvme0n1/nvme0n1p2").sector_size() == 4096);
  CHECK(device("dm-0").sector_size() == 0);
}

}  // namespace guest_rules_test
