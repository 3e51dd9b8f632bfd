#include "resource-agents/colo/disk_copies.h"

#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "clusterd/os/file.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/temporary_folder.h"

namespace disk_copies_test {

using namespace clusterd;
namespace fs = std::filesystem;

namespace {

struct Storage {
  Storage() {
    std::ofstream(disk) << "primary";
    fs::permissions(disk, fs::perms(0640));
  }
  Result<domain::PairMetadata> create(std::uint64_t index, const std::string& declared) const {
    return colo::create_copy({.declared = declared, .format = "raw"}, vm, op(index), {},
                             folder.path + "/scratch");
  }
  static OpId op(std::uint64_t index) { return {Epoch(1), LogIndex(index)}; }

  test::TemporaryFolder folder;
  std::string disk = folder.path + "/disk";
  VmId vm{test::numbered_uuid(3, 1)};
};

}  // namespace

TEST_CASE_METHOD(Storage, "disk copies: a takeover replaces the target of the declared link") {
  const std::string link = folder.path + "/link";
  fs::create_symlink(disk, link);
  const domain::PairMetadata copy = create(5, link).value();
  CHECK(fs::file_size(copy.copy) == fs::file_size(disk));
  CHECK(fs::status(copy.copy).permissions() == fs::perms(0640));
  std::ofstream(copy.copy) << "second";
  REQUIRE(colo::install_copy(copy, {}));
  CHECK(fs::is_symlink(link));
  CHECK(read_file(disk).value() == "second");
  CHECK(colo::install_copy(copy, {}));  // a repetition succeeds
}

TEST_CASE_METHOD(Storage, "disk copies: a secondary cannot take over after a start") {
  const domain::PairMetadata copy = create(5, disk).value();
  REQUIRE(colo::remove_copies_beside(disk, vm, op(6), {}));
  CHECK_FALSE(colo::install_copy(copy, {}));
  CHECK(read_file(disk).value() == "primary");
}

TEST_CASE_METHOD(Storage, "disk copies: a secondary cannot take over from a renamed file") {
  const domain::PairMetadata copy = create(5, disk).value();
  fs::rename(disk, folder.path + "/renamed");
  CHECK_FALSE(colo::install_copy(copy, {}));
  CHECK_FALSE(fs::exists(disk));
  std::ofstream(disk) << "another";
  CHECK_FALSE(colo::install_copy(copy, {}));
  CHECK(read_file(disk).value() == "another");
}

TEST_CASE_METHOD(Storage, "disk copies: only a directory that may have one must be listed") {
  const block::StorageUser user =
      ::geteuid() == 0 ? block::StorageUser({.uid = 65534, .gid = 65534}) : std::nullopt;
  fs::permissions(folder.path, fs::perms(0111));
  CHECK(colo::remove_copies_beside(disk, vm, op(6), user));
  fs::permissions(folder.path, fs::perms(0333));
  CHECK_FALSE(colo::remove_copies_beside(disk, vm, op(6), user));
  fs::permissions(folder.path, fs::perms::owner_all);
}

TEST_CASE_METHOD(Storage, "disk copies: a removal spares later secondaries and other VMs") {
  const std::string earlier = create(9, disk).value().copy;
  const std::string later = create(10, disk).value().copy;
  REQUIRE(colo::remove_copies_beside(disk, VmId{test::numbered_uuid(3, 2)}, op(11), {}));
  CHECK(fs::exists(earlier));
  REQUIRE(colo::remove_copies_beside(disk, vm, op(10), {}));
  CHECK_FALSE(fs::exists(earlier));
  CHECK(fs::exists(later));
  CHECK(fs::exists(disk));
}

TEST_CASE_METHOD(Storage, "disk copies: a file with a second name gets no copy") {
  fs::create_hard_link(disk, folder.path + "/other");
  CHECK_FALSE(create(5, disk));
}

}  // namespace disk_copies_test
