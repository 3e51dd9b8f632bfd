// Tests access to a directory of QEMU's user by a root that has no special rights to files, as with
// root_squash. Only root can change its user, so for others these tests do nothing.
#include "clusterd/os/storage_user.h"

#include <linux/capability.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <fstream>
#include <future>

#include "clusterd/model/vm/readiness.h"
#include "clusterd/os/safe_file.h"
#include "fencing/storage/slot_device.h"
#include "resource-agents/block/capture/bitmap_anchor.h"
#include "resource-agents/block/image/destination.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::storage_user_test {
namespace {

constexpr uid_t kQemu = 4242;

// Returns the result of `call`, which runs in a thread that cannot override permissions.
template <class Call>
auto squashed(Call call) {
  const auto run = [&] {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, 2> sets{};
    sets[0].effective = sets[0].permitted = 1U << CAP_SETUID | 1U << CAP_SETGID;
    if (::syscall(SYS_capset, &header, sets.data()) != 0) std::abort();
    return call();
  };
  return std::async(std::launch::async, run).get();
}

uid_t owner_of(const std::string& path) {
  struct stat status{};
  REQUIRE(::lstat(path.c_str(), &status) == 0);
  return status.st_uid;
}

void set_access(const std::string& path, uid_t user, gid_t group, mode_t mode) {
  REQUIRE(::chown(path.c_str(), user, group) == 0);
  REQUIRE(::chmod(path.c_str(), mode) == 0);
}

// A directory of QEMU's user with a marker. /tmp may not support direct I/O.
struct Export {
  explicit Export(mode_t mode = 0755) {
    set_access(folder.path, kQemu, kQemu, mode);
    add_file(kStorageMarker, "marker");
  }

  std::string add_file(const std::string& name, const std::string& content) const {
    const std::string path = folder.path + "/" + name;
    std::ofstream(path) << content;
    set_access(path, kQemu, kQemu, 0600);
    return path;
  }

  test::TemporaryFolder folder{"/var/tmp"};
  std::string heartbeats = folder.path + "/" + std::string(kAutomaticHeartbeat) + "test";
};

// Returns the problem of one heartbeat, or an empty string.
std::string beat(const std::string& path) {
  const storage::Slot slot{ClusterId{test::numbered_uuid(1, 1)},
                           {NodeId(1), BootId{test::numbered_uuid(4, 1)}},
                           1,
                           1767225600000};
  const auto polled = storage::SlotDevice(path).poll(slot, 2);
  const auto* const error = std::get_if<storage::PollError>(&polled);
  return error != nullptr ? error->problem : "";
}

TEST_CASE("a squashed root creates and uses the automatic heartbeat") {
  if (::geteuid() != 0) return;
  const Export shared(GENERATE(0755U, 0700U));
  SECTION("QEMU's user owns the directory") {}
  SECTION("its group may write to root's directory") {
    // The thread is still the user 0, which a file server would not let it be.
    set_access(shared.folder.path, 0, kQemu, 0575);
  }
  for (int round = 0; round < 2; ++round) {
    CHECK(squashed([&] { return beat(shared.heartbeats); }).empty());
    CHECK(owner_of(shared.heartbeats) == kQemu);
  }
}

TEST_CASE("a heartbeat file of an unsquashed root becomes usable for a squashed one") {
  if (::geteuid() != 0) return;
  const Export shared;
  std::ofstream(shared.heartbeats).flush();
  set_access(shared.heartbeats, 0, 0, 0600);
  CHECK(beat(shared.heartbeats).empty());
  CHECK(owner_of(shared.heartbeats) == kQemu);
}

TEST_CASE("root keeps its own directory and files where it is not squashed") {
  if (::geteuid() != 0) return;
  const Export shared;
  set_access(shared.folder.path, 0, 0, 0755);
  CHECK(beat(shared.heartbeats).empty());
  CHECK(owner_of(shared.heartbeats) == 0);
  CHECK_FALSE(needs_qemu_user(shared.heartbeats));
}

TEST_CASE("a squashed root uses a declared heartbeat file") {
  if (::geteuid() != 0) return;
  const Export shared;
  const std::string path = shared.add_file("declared", std::string(storage::kSlotsSize, '\0'));
  CHECK(squashed([&] { return beat(path); }).empty());
}

TEST_CASE("a squashed root saves, restores and removes a firmware file") {
  if (::geteuid() != 0) return;
  const Export shared(GENERATE(0755U, 0700U));
  const std::string directory = shared.folder.path + "/firmware/web";
  const std::string path = directory + "/VARS.fd";
  CHECK(squashed([&] { return block::check_writable(path); }).ok());
  REQUIRE(squashed([&] { return make_directories(directory, 0700); }).ok());
  REQUIRE(squashed([&] { return replace_file(path, "variables"); }).ok());
  CHECK(owner_of(path) == kQemu);
  const auto content = squashed([&] { return read_stable(path); });
  REQUIRE((content && content.value()));
  CHECK(content.value().value_or(FileContent{}).bytes == "variables");
  CHECK(squashed([&] { return remove_file(path); }).ok());
  CHECK_FALSE(std::filesystem::exists(path));
}

TEST_CASE("a squashed root creates the directory of a restored disk for QEMU's user") {
  if (::geteuid() != 0) return;
  const Export shared(GENERATE(0755U, 0700U));
  const std::string directory = shared.folder.path + "/restored/web";
  CHECK(squashed([&] { return needs_qemu_user(directory + "/vda"); }));
  REQUIRE(squashed([&] { return block::provide_directory(directory); }).ok());
  CHECK(owner_of(directory) == kQemu);
}

TEST_CASE("a squashed root notices a changed backing file in a directory that it cannot enter") {
  if (::geteuid() != 0) return;
  const Export shared(0700);
  const std::string path = shared.add_file("base", "old");
  const auto digest = [&] { return block::digest_backing_files({path}); };
  const std::string before = squashed(digest);
  shared.add_file("base", "changed");
  CHECK(squashed(digest) != before);
}

TEST_CASE("a thread that acts as a user does not get the rights of a file's owner") {
  if (::geteuid() != 0) return;
  const Export shared;
  const ActingAs acting(helper::Account{kQemu + 1, kQemu + 1});
  CHECK_FALSE(block::check_writable(shared.folder.path).ok());
}

}  // namespace
}  // namespace clusterd::storage_user_test
