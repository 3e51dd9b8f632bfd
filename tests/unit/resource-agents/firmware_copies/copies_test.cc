// The copies of firmware files that leave a node without its daemon, on real files.
#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/base/uuid.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/os/file.h"
#include "fencing/storage/slots.h"
#include "resource-agents/firmware_copies/copy_device.h"
#include "resource-agents/firmware_copies/copy_index.h"
#include "resource-agents/firmware_copies/copy_queue.h"
#include "resource-agents/firmware_copies/stored_copies.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"
#include "resource-agents/libvirt/stores/firmware_store.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::test::firmware_copies_test {
namespace {

namespace fs = std::filesystem;
namespace copies = firmware_copies;
namespace firmware = libvirt::firmware;
using copies::Copy;
using copies::CopyDevice;

constexpr std::size_t kMiB = 1024UL * 1024;
constexpr const char* kXml = "<domain><os firmware='efi'/></domain>";

Uuid uuid(char last) {
  return Uuid::parse(std::string("00000000-0000-4000-8000-00000000000") + last).value_or(Uuid{});
}
void put(const fs::path& path, const std::string& content) {
  fs::create_directories(path.parent_path());
  std::ofstream(path) << content;
}
std::string get(const std::string& path) {
  return read_file(path).value().value_or("");
}
Copy copy_of(std::uint64_t location, std::size_t size, char byte = '\0') {
  return {{uuid('1')}, FirmwareLocation(location), 7, {}, Ciphertext(std::string(size, byte))};
}

// One node with a UEFI guest. A start there finds the copies in `offered`.
class Host : public TemporaryFolder {
 public:
  Host() {
    put(path + "/authkey", std::string(256, 'k'));
    fs::create_directory(path + "/nvram");
  }
  [[nodiscard]] std::string variables() const { return path + "/nvram/web_VARS.fd"; }
  void write(const std::string& content) {
    put(variables(), content);
    time_ += std::chrono::seconds(1);
    fs::last_write_time(variables(), time_);
  }
  FirmwareFiles capture() {
    return store_.capture({vm_, 1, true, store_.paths(vm_, "web", kXml)}).files;
  }
  // Does what clusterd-heartbeat does after a change.
  std::optional<Copy> copy() {
    const auto followed =
        from_bytes<firmware::FollowedVm>(get(firmware::followed_directory(path) + "/" + vm_.str()))
            .value_or(firmware::FollowedVm{});
    if (followed.files.empty()) return std::nullopt;
    return firmware::make_copy(store_.keys().value(), vm_, followed.files.front()).value();
  }
  Copy write_and_copy(const std::string& content) {
    write(content);
    return copy().value_or(Copy{});
  }
  std::string start(const FirmwareFiles& logged, std::vector<Copy> offered) {
    offered_ = std::move(offered);
    REQUIRE(store_.restore(vm_, "web", kXml, logged));
    return get(variables());
  }
  libvirt::FirmwareStore& store() { return store_; }

 private:
  VmId vm_{uuid('1')};
  fs::file_time_type time_ = fs::file_time_type::clock::now();
  std::vector<Copy> offered_;
  libvirt::FirmwareStore store_{
      {path + "/authkey", path + "/nvram", path + "/swtpm",
       [this](VmId, FirmwareLocation) { return firmware::FoundCopies{offered_, ""}; }},
      path,
      [](const std::string&) {}};
};

std::string declared_file(const TemporaryFolder& folder, const ClusterId& cluster) {
  std::string bytes = storage::encode_slot({cluster, {}, 0, 0});
  bytes.resize(kMiB);
  put(folder.path + "/heartbeat", bytes);
  return folder.path + "/heartbeat";
}

TEST_CASE("firmware copies: a start takes only a later version of the logged file") {
  Host first;
  Host second;
  first.write("template");
  REQUIRE_FALSE(first.capture().empty());
  Copy earlier = first.write_and_copy("earlier");
  first.write("logged");
  const FirmwareFiles logged = first.capture();
  const Copy later = first.write_and_copy("later");
  const Copy latest = first.write_and_copy("latest");

  SECTION("the newest one") {
    CHECK(second.start(logged, {later, latest, earlier}) == "latest");
  }
  SECTION("none that the log has overtaken") {
    CHECK(second.start(logged, {earlier}) == "logged");
  }
  SECTION("none whose time a storage has changed") {
    earlier.modified = latest.modified + 1;
    CHECK(second.start(logged, {earlier, later}) == "later");
  }
  SECTION("none of the file that a restore on another node has replaced") {
    second.write("restored");
    CHECK(Host().start(second.capture(), {latest}) == "restored");
  }
  SECTION("none for a revert to a snapshot") {
    REQUIRE(first.start(logged, {latest}) == "latest");
    const auto saved = first.store().open_exactly({uuid('1')}, "web", kXml, logged);
    CHECK(saved.value().at(FirmwareKind::uefi) == "logged");
  }
}

TEST_CASE("firmware copies: the file of another VM, or of a deleted one, is not copied") {
  Host host;
  host.write("first");
  const FirmwareFiles logged = host.capture();
  REQUIRE(host.copy());
  SECTION("another VM has taken the name") {
    REQUIRE(host.store().evict_foreign({uuid('2')}, host.variables()));
    host.write("second");
  }
  SECTION("the VM is deleted") {
    REQUIRE(host.store().forget({uuid('1')}, logged));
  }
  CHECK_FALSE(host.copy());
}

TEST_CASE("firmware copies: a storage returns the last copy, and keeps its heartbeats") {
  const TemporaryFolder folder;
  const ClusterId cluster{uuid('c')};
  const std::string automatic = folder.path + "/.clusterd-heartbeat-c";
  put(folder.path + "/" + kStorageMarker, "marker");
  const std::string path = GENERATE(false, true) ? automatic : declared_file(folder, cluster);
  const std::string heartbeats = get(path);
  const auto load = [&](std::uint64_t location) {
    CopyDevice reader(path, "", cluster, CopyDevice::Access::read);
    return copies::load_copies(reader, FirmwareLocation(location)).value();
  };
  CHECK(load(1).empty());
  CHECK_FALSE(fs::exists(automatic + ".firmware"));

  CopyDevice writer(path, "", cluster, CopyDevice::Access::write);
  const std::vector<Copy> last{copy_of(1, kFirmwareFileLimit, '\1'), copy_of(2, 5000)};
  REQUIRE(copies::store_copy(writer, NodeId(3), copy_of(1, 100, 'a')));
  REQUIRE(copies::store_copy(writer, NodeId(1), last[1]));
  REQUIRE(copies::store_copy(writer, NodeId(3), last[0]));
  CHECK(load(1) == std::vector{last[0]});
  CHECK(load(2) == std::vector{last[1]});
  CHECK(get(path).substr(0, kMiB) == heartbeats);
}

TEST_CASE("firmware copies: a device with other data is not modified") {
  const TemporaryFolder folder;
  const ClusterId cluster{uuid('c')};
  const bool is_foreign = GENERATE(false, true);
  const std::string path = declared_file(folder, is_foreign ? ClusterId{uuid('d')} : cluster);
  if (!is_foreign) put(path, get(path) + std::string(2 * kMiB, '\0') + "data");
  const std::string before = get(path);
  CopyDevice writer(path, "", cluster, CopyDevice::Access::write);
  CHECK_FALSE(copies::store_copy(writer, NodeId(1), copy_of(1, 100)));
  const bool is_unchanged = get(path) == before;
  CHECK(is_unchanged);
}

TEST_CASE("firmware copies: a busy guest overwrites neither its last copy nor that of another") {
  copies::CopyIndex index;
  const copies::Extent quiet = index.place(FirmwareLocation(1), 2);
  const auto overlap = [](const copies::Extent& a, const copies::Extent& b) {
    return a.first < b.first + b.count && b.first < a.first + a.count;
  };
  copies::Extent previous;
  for (std::uint16_t i = 0; i < 1000; ++i) {
    const auto next = index.place(FirmwareLocation(2), static_cast<std::uint16_t>(1 + (i % 33)));
    REQUIRE_FALSE((overlap(next, previous) || overlap(next, quiet)));
    previous = next;
    index = copies::CopyIndex::decode(index.encode()).value_or(copies::CopyIndex{});
  }
  CHECK(index.find(FirmwareLocation(1)) == quiet);
}

TEST_CASE("firmware copies: a full area drops the oldest copies") {
  const auto blocks = static_cast<std::uint16_t>(GENERATE(1, 32));
  const std::uint64_t kept = std::min<std::uint64_t>(255, copies::kAreaBlocks / blocks);
  copies::CopyIndex index;
  std::set<std::uint16_t> places;
  for (std::uint64_t i = 1; i <= 600; ++i)
    places.insert(index.place(FirmwareLocation(i), blocks).first);
  CHECK(places.size() == kept);
  for (std::uint64_t i = 1; i <= 600; ++i) {
    REQUIRE(index.find(FirmwareLocation(i)).has_value() == (i > 600 - kept));
  }
}

TEST_CASE("firmware copies: a change during a delivery is delivered too, after the other files") {
  copies::CopyQueue queue;
  queue.push(copy_of(1, 1));
  queue.push(copy_of(2, 1));
  REQUIRE(queue.front() == copy_of(1, 1));
  queue.push(copy_of(1, 2));
  queue.finish(copy_of(1, 1), true);
  REQUIRE(queue.front() == copy_of(2, 1));
  queue.finish(copy_of(2, 1), false);
  CHECK_FALSE(queue.is_draining());
  REQUIRE(queue.front() == copy_of(1, 2));
  queue.finish(copy_of(1, 2), true);
  CHECK(queue.is_draining());
  REQUIRE(queue.front() == copy_of(2, 1));
  queue.finish(copy_of(2, 1), true);
  CHECK_FALSE(queue.front());
}

}  // namespace
}  // namespace clusterd::test::firmware_copies_test
