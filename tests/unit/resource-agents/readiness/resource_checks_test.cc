// Checks real files, sockets and attributes of this host.
#include <fcntl.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "clusterd/os/descriptor.h"
#include "resource-agents/readiness/host_checks.h"
#include "resource-agents/readiness/libvirt_checks.h"
#include "resource-agents/readiness/path_checks.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace resource_checks_test {

using namespace clusterd;
using namespace clusterd::readiness;
namespace fs = std::filesystem;

namespace {

struct Storage {
  test::TemporaryFolder folder;
  const std::string shared = folder.path + "/shared";
  const std::string marker = shared + "/" + kStorageMarker;
  const QemuUser qemu{::geteuid(), ::getegid()};
  PathChecks node;

  Storage() {
    fs::create_directory(shared);
    std::ofstream(shared + "/disk") << "data";
  }
  ResourceResult check(const std::string& directory) {
    return node.check({directory + "/disk", true, false, qemu});
  }
  CheckCause compare_with(const std::string& directory) {
    const StorageIdentity other = check(directory).identity.value();
    return compare_storage(check(shared).identity.value(), other);
  }
};

// Writes the header of a version 3 image whose backing file is in the qcow2 format.
void write_overlay(const std::string& path, const std::string& backing) {
  std::string header(512, '\0');
  header.replace(0, 4, "QFI\xfb");
  header[7] = 3;
  header[15] = static_cast<char>(128);
  header[19] = static_cast<char>(backing.size());
  header[103] = 104;
  header.replace(104, 4, "\xe2\x79\x2a\xca");
  header[111] = 5;
  header.replace(112, 5, "qcow2");
  std::ofstream(path) << header.replace(128, backing.size(), backing);
}

}  // namespace

TEST_CASE("readiness checks: the identity of a file names its real directory and its mount") {
  Storage storage;
  fs::create_symlink(storage.shared, storage.folder.path + "/link");
  const StorageIdentity identity = storage.check(storage.folder.path + "/link").identity.value();
  CHECK(identity.directory == fs::canonical(storage.shared).native());
  struct statx status {};
  REQUIRE(::statx(AT_FDCWD, std::string(identity.mount_point()).c_str(), 0, 0, &status) == 0);
  CHECK((status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0);
}

TEST_CASE("use records: the stored form never changes") {
  const std::string text =
      "clusterd-use-1\t00000000000000005000\t00000000-0000-4000-8000-00000000beef\tpartial\tshop\t"
      "/srv/new disk\tend";
  const UseRecord record = parse_use_record(text);
  CHECK(record == UseRecord{record.cluster, ClusterTime{5000}, true, "shop", "/srv/new disk"});
  CHECK(to_text(record) == text);
  CHECK(parse_use_record(text + "\tlater") == record);
  CHECK(parse_use_record(text.substr(0, 80)).damaged);
  UseRecord longest = record;
  longest.plan = longest.successor = "a\tb\n" + std::string(1000, 'x');
  CHECK(to_text(longest).size() < kUseRecordSize);
  CHECK_FALSE(parse_use_record(to_text(longest)).damaged);
}

TEST_CASE_METHOD(Storage, "use records: a file gets only a later record, at its own place") {
  const auto write = [&](std::int64_t time, Digest place) {
    PathRequest request{shared + "/disk", true, false, qemu};
    request.record = {{.written = ClusterTime{time}}, place};
    return node.check(request).use.value().written.ms;
  };
  CHECK(check(shared).use == UseRecord{});
  const Digest place = check(shared).identity.value().place;
  CHECK(write(20, place) == 20);
  CHECK(write(10, place) == 20);
  CHECK(write(30, Digest(1)) == 20);
  fs::remove(shared + "/disk");
  CHECK(write(40, {}) == 40);
}

TEST_CASE_METHOD(Storage, "use records: a link in their place is not followed") {
  const std::string other = folder.path + "/other";
  fs::create_directory(other);
  if (GENERATE(false, true)) {
    fs::create_symlink(other, shared + "/" + kUseRecordDirectory);
  } else {
    fs::create_directory(shared + "/" + kUseRecordDirectory);
    fs::create_symlink(other + "/disk", use_record_path(shared + "/disk"));
  }
  PathRequest request{shared + "/disk", true, false, qemu};
  request.record = {{.written = ClusterTime{20}}};
  CHECK_FALSE(node.check(request).use);
  CHECK(fs::is_empty(other));
}

TEST_CASE_METHOD(Storage, "use records: only a newer, undeclared overlay is a successor") {
  const std::string disk = fs::canonical(shared + "/disk");
  PathRequest request{disk, true, false, qemu};
  request.record = {{.written = ClusterTime{20}}};
  REQUIRE(node.check(request).use);
  request.record.reset();
  request.is_declared = [&](const std::string& file) { return file == disk + ".clone"; };
  const auto now = fs::last_write_time(use_record_path(disk));
  const auto add = [&](const std::string& suffix, const std::string& backing, int seconds) {
    write_overlay(disk + suffix, backing);
    fs::last_write_time(disk + suffix, now + std::chrono::seconds(seconds));
  };
  fs::last_write_time(disk, now + std::chrono::seconds(10));
  add(".committed", "disk", 5);
  add(".clone", "disk", 20);
  add(".clusterd-overlay", "disk", 20);
  add(".unrelated", "other", 20);
  CHECK(node.check(request).use.value().successor.empty());
  add(".snapshot", "disk", 20);
  CHECK(node.check(request).use.value().successor == disk + ".snapshot");
  CHECK(check(shared).use.value().successor == disk + ".snapshot");
}

TEST_CASE_METHOD(Storage, "path checks: two mounts of a directory show one file, and a copy not") {
  fs::create_symlink(shared, folder.path + "/mount");
  fs::copy(shared, folder.path + "/copy");
  DirectoryAliases aliases;
  const auto identify = [&](const std::string& path, std::uint64_t own) {
    return aliases.identify(folder.path + path, Digest(9), Digest(own), shows_new_file).value;
  };
  CHECK(identify("/shared/disk", 1) == 1);
  CHECK(identify("/mount/disk", 2) == 1);
  CHECK(identify("/mount/other", 3) == 3);
  CHECK(identify("/copy/disk", 4) == 4);
  CHECK(std::distance(fs::directory_iterator(shared), {}) == 1);
  fs::remove(folder.path + "/mount");
  fs::rename(folder.path + "/copy", folder.path + "/mount");
  CHECK(identify("/mount/disk", 5) == 5);
}

TEST_CASE_METHOD(Storage, "path checks: a copy is different storage, with or without the marker") {
  if (GENERATE(false, true)) REQUIRE(check(shared).identity);
  fs::copy(shared, folder.path + "/copy");
  CHECK(compare_with(folder.path + "/copy") == CheckCause::different_storage);
}

TEST_CASE_METHOD(Storage, "path checks: a journal_dir is usable if it has the known journals") {
  const auto cause = [](const std::string& path, const std::string& journals) {
    return check_journal_dir({NeedKind::directory, path, {{need_detail::kJournals, journals}}})
        .cause;
  };
  const std::string journal = shared + "/journal";
  fs::permissions(shared, fs::perms::owner_all);
  CHECK(cause(journal + "/", "") == CheckCause::none);  // the receiving node creates it
  CHECK(cause(journal + "/below", "") == CheckCause::missing);
  CHECK(cause(shared + "/disk", "") == CheckCause::missing);
  CHECK(cause(journal, "a b") == CheckCause::missing);
  fs::create_directories(journal + "/b");
  fs::permissions(journal, fs::perms::owner_all);
  CHECK(cause(journal, "a") == CheckCause::missing);
  CHECK(cause(journal, "a b") == CheckCause::none);
  fs::permissions(journal, fs::perms::all);
  CHECK(cause(journal, "a b") == CheckCause::no_access);
}

TEST_CASE_METHOD(Storage, "path checks: a link counts as the storage that it leads to") {
  const auto written = fs::last_write_time(shared + "/disk");
  fs::create_symlink(shared + "/disk", folder.path + "/disk");
  CHECK(compare_with(folder.path) == CheckCause::none);
  CHECK(fs::last_write_time(shared + "/disk") == written);
}

TEST_CASE_METHOD(Storage, "path checks: all names of a file are one disk, but a copy is another") {
  const Digest disk = check(shared).writes.value();
  const std::string other = folder.path + "/disk";
  fs::create_symlink(shared + "/disk", other);
  CHECK(check(folder.path).writes == disk);
  CHECK(node.check({other, false, false, qemu}).reads == std::set{disk});
  CHECK_FALSE(node.check({other, false, false, qemu}).writes);
  fs::remove(other);
  fs::create_hard_link(shared + "/disk", other);
  CHECK(check(folder.path).writes == disk);
  fs::remove(other);
  write_overlay(other, "shared/disk");
  const ResourceResult overlay = node.check({other, true, true, qemu});
  CHECK(overlay.reads == std::set{disk});
  CHECK(overlay.writes.value() != disk);
  fs::copy(shared + "/disk", shared + "/copy");
  CHECK(node.check({shared + "/copy", true, false, qemu}).writes.value() != disk);
}

TEST_CASE_METHOD(Storage, "path checks: a renamed file is recognized, but a new one is not") {
  const Digest file = check(shared).file.value();
  fs::rename(shared + "/disk", folder.path + "/disk");
  CHECK(check(folder.path).file == file);
  fs::remove(folder.path + "/disk");
  std::ofstream(shared + "/disk") << "data";
  CHECK(check(shared).file.value() != file);
}

TEST_CASE_METHOD(Storage, "path checks: a marker that is a link or a pipe proves nothing") {
  if (GENERATE(false, true)) {
    fs::create_symlink(folder.path + "/victim", marker);
  } else {
    REQUIRE(::mkfifo(marker.c_str(), 0644) == 0);
  }
  CHECK_FALSE(check(shared).identity);
  CHECK_FALSE(fs::exists(folder.path + "/victim"));
}

TEST_CASE_METHOD(Storage, "path checks: a marker that another node is writing is awaited") {
  const StorageIdentity first = check(shared).identity.value();
  std::string content;
  std::getline(std::ifstream(marker), content);
  fs::resize_file(marker, 0);
  int pauses = 0;
  int written_at = 0;
  PathChecks second([&] {
    if (++pauses == written_at) std::ofstream(marker, std::ios::app) << content << '\n';
  });
  const auto identity = [&] {
    return second.check({shared + "/disk", true, false, qemu}).identity;
  };
  SECTION("until it has its content") {
    written_at = 3;
    CHECK(identity().value().name == first.name);
    CHECK(pauses == 3);
  }
  SECTION("but not forever") {
    CHECK_FALSE(identity());
    CHECK(pauses > 0);
  }
  SECTION("and not if it has been empty for long") {
    fs::last_write_time(marker, fs::last_write_time(marker) - std::chrono::hours(1));
    CHECK_FALSE(identity());
    CHECK(pauses == 0);
  }
}

TEST_CASE_METHOD(Storage, "path checks: only the header of a qcow2 image is followed") {
  write_overlay(shared + "/disk", "middle");
  write_overlay(shared + "/middle", "base");
  CHECK(node.check({shared + "/disk", true, true, qemu}).cause == CheckCause::missing);
  CHECK(node.check({shared + "/disk", true, false, qemu}).cause == CheckCause::none);
  write_overlay(shared + "/base", "disk");  // a loop
  CHECK(node.check({shared + "/disk", true, true, qemu}).cause == CheckCause::none);
}

TEST_CASE_METHOD(Storage, "path checks: a mirror below an overlay must be in the domain XML") {
  write_overlay(shared + "/disk", "/dev/drbd7");
  CHECK(node.check({shared + "/disk", true, true, qemu}).cause == CheckCause::no_access);
  CHECK(node.check({shared + "/disk", true, false, qemu}).cause == CheckCause::none);
}

TEST_CASE_METHOD(Storage, "path checks: QEMU's user must be able to enter the directory") {
  const PathRequest request{shared + "/disk", false, false, QemuUser{65534, 65534}};
  fs::permissions(folder.path, fs::perms::owner_all | fs::perms::others_exec);
  CHECK(node.check(request).cause == CheckCause::none);
  fs::permissions(shared, fs::perms::none);
  CHECK(node.check(request).cause == CheckCause::no_access);
  fs::permissions(shared, fs::perms::owner_all);
}

TEST_CASE_METHOD(Storage, "path checks: a file is unknown while QEMU's user is unknown") {
  const ResourceResult result = node.check({shared + "/disk", true});
  CHECK(result.cause == CheckCause::undetermined);
  CHECK(result.identity);
  CHECK(node.check({shared + "/absent", true}).cause == CheckCause::missing);
}

TEST_CASE("host checks: a listener occupies a port and makes a network disk reachable") {
  Descriptor server(::socket(AF_INET, SOCK_STREAM, 0));
  sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  socklen_t size = sizeof address;
  REQUIRE(::bind(server.get(), reinterpret_cast<sockaddr*>(&address), size) == 0);
  REQUIRE(::getsockname(server.get(), reinterpret_cast<sockaddr*>(&address), &size) == 0);
  const std::string port = std::to_string(ntohs(address.sin_port));
  const Need disk{NeedKind::network_disk, "", {{need_detail::kHosts, "127.0.0.1:" + port}}};
  CHECK(check_network_disk(disk).cause == CheckCause::unreachable);
  REQUIRE(::listen(server.get(), 1) == 0);
  CHECK(check_network_disk(disk).cause == CheckCause::none);
  CHECK(check_port({NeedKind::tcp_port, port}).cause == CheckCause::in_use);
}

TEST_CASE("host checks: pinned CPUs must be online") {
  const test::TemporaryFolder folder;
  std::ofstream(folder.path + "/online") << "0-1,3\n";
  const auto pinned = [&](const char* set) {
    return check_online({NeedKind::host_cpus, set}, folder.path + "/online").cause;
  };
  CHECK(pinned("0-3,^2") == CheckCause::none);
  CHECK(pinned("1-2") == CheckCause::missing);
  CHECK(pinned("0-99999999") == CheckCause::undetermined);
}

TEST_CASE("resource checks: a bridge fails only if all of its uplinks are down or gone") {
  const test::TemporaryFolder devices;
  // The bridge must also exist in the kernel, so it borrows the name of the loopback interface.
  const auto cause = [&](NeedKind kind = NeedKind::bridge) {
    return check_interface({kind, "lo"}, devices.path, devices.path + "/records").cause;
  };
  const auto set = [&](const std::string& name, const char* file, const char* value) {
    fs::create_directories(devices.path + "/" + name);
    if (name != "lo") fs::create_directories(devices.path + "/lo/brif/" + name);
    std::ofstream(devices.path + "/" + name + "/" + file) << value << "\n";
  };
  set("lo", "operstate", "down");
  CHECK(cause() == CheckCause::none);
  CHECK(cause(NeedKind::host_interface) == CheckCause::no_uplink);
  set("vnet0", "tun_flags", "0x5002");
  set("vnet0", "operstate", "unknown");
  CHECK(cause() == CheckCause::none);

  set("veth0", "operstate", "up");
  CHECK(cause() == CheckCause::no_uplink);  // the bridge itself is down
  set("lo", "operstate", "up");
  CHECK(cause() == CheckCause::none);

  // Neither the guest nor the container hides the failed network card.
  set("eth0", "device", "");
  set("eth0", "operstate", "down");
  CHECK(cause() == CheckCause::no_uplink);
  set("bond0", "uevent", "DEVTYPE=bond");
  set("bond0", "operstate", "up");
  CHECK(cause() == CheckCause::none);
  set("bond0", "operstate", "lowerlayerdown");
  CHECK(cause() == CheckCause::no_uplink);

  fs::remove(devices.path + "/lo/brif/eth0");
  fs::remove(devices.path + "/lo/brif/bond0");
  CHECK(cause() == CheckCause::no_uplink);
  fs::remove(devices.path + "/records/lo");  // the operator accepts the change
  CHECK(cause() == CheckCause::none);
  fs::remove(devices.path + "/lo/brif/veth0");  // the container stops
  CHECK(cause() == CheckCause::none);
}

TEST_CASE("resource checks: neither a guest nor a container is the uplink of a bridge") {
  const test::TemporaryFolder devices;
  const auto uplink = [&] {
    return check_interface({NeedKind::bridge, "lo"}, devices.path, devices.path + "/records")
        .uplink;
  };
  const auto add_port = [&](const std::string& name, const char* file) {
    fs::create_directories(devices.path + "/" + name);
    fs::create_directories(devices.path + "/lo/brif/" + name);
    std::ofstream(devices.path + "/" + name + "/" + file) << "\n";
  };
  add_port("vnet0", "tun_flags");
  add_port("veth0", "operstate");
  CHECK(uplink() == false);
  add_port("eth0", "device");
  CHECK(uplink() == true);
}

TEST_CASE("resource checks: the uplink is followed through VLANs, bonds and other bridges") {
  const test::TemporaryFolder devices;
  const auto set = [&](const std::string& file, const char* value = "") {
    fs::create_directories(fs::path(devices.path + "/" + file).parent_path());
    std::ofstream(devices.path + "/" + file) << value << "\n";
  };
  const auto cause = [&] {
    return check_interface({NeedKind::bridge, "lo"}, devices.path, devices.path + "/records").cause;
  };
  const auto join_with_veth = [&] {
    for (const char* port : {"lo/brif/near", "br1/brif/far", "far/brport/state"}) set(port);
    for (const char* file : {"near/ifindex", "far/iflink"}) set(file, "7");
    for (const char* file : {"near/iflink", "far/ifindex"}) set(file, "8");
    set("near/brport/state");
    fs::create_directory_symlink("../../lo", devices.path + "/near/brport/bridge");
    fs::create_directory_symlink("../../br1", devices.path + "/far/brport/bridge");
  };
  // Only the network cards ever report that they are down.
  set("eth0/device");
  set("eth1/device");
  set("bond0/uevent", "DEVTYPE=bond");
  set("bond0/lower_eth0");
  set("bond0/lower_eth1");
  set("vlan5/uevent", "DEVTYPE=vlan");
  set("tap0/tun_flags");
  set("br1/brif/tap0");

  SECTION("a VLAN on a bond") {
    set("lo/brif/vlan5");
    set("vlan5/lower_bond0");
  }
  SECTION("a VLAN on a bridge") {
    set("lo/brif/vlan5");
    set("vlan5/lower_br1");
    set("vlan5/operstate", "lowerlayerdown");
    CHECK(cause() == CheckCause::none);  // br1 is a private network
    set("vlan5/operstate", "up");
    set("br1/brif/bond0");
  }
  SECTION("a veth pair to a bridge") {
    join_with_veth();
    CHECK(cause() == CheckCause::none);  // both are one private network
    set("br1/brif/bond0");
  }
  set("eth0/operstate", "down");
  CHECK(cause() == CheckCause::none);
  set("eth1/operstate", "down");
  CHECK(cause() == CheckCause::no_uplink);
  set("eth0/operstate", "up");
  CHECK(cause() == CheckCause::none);
  set("bond0/operstate", "down");
  CHECK(cause() == CheckCause::no_uplink);
}

TEST_CASE("resource checks: a network that forwards to interfaces needs one that works") {
  const test::TemporaryFolder devices;
  const std::vector<std::string> names{"absent0", "lo", "absent1"};
  CHECK(check_any_interface({}, devices.path).cause == CheckCause::none);
  CHECK(check_any_interface({names.front()}, devices.path).cause == CheckCause::missing);
  CHECK(check_any_interface(names, devices.path).cause == CheckCause::none);
  fs::create_directory(devices.path + "/lo");
  std::ofstream(devices.path + "/lo/operstate") << "down\n";
  CHECK(check_any_interface(names, devices.path).cause == CheckCause::no_uplink);
}

TEST_CASE("resource checks: a VLAN on a Linux bridge needs filtering and a libvirt that sets it") {
  const test::TemporaryFolder devices;
  fs::create_directories(devices.path + "/br0/bridge");
  Need bridge{NeedKind::bridge, "br0"};
  const auto cause_with = [&](char filtering) {
    std::ofstream(devices.path + "/br0/bridge/vlan_filtering") << filtering << '\n';
    const auto problem = check_vlan_support(bridge, devices.path);
    return problem ? problem->cause : CheckCause::none;
  };
  CHECK(cause_with('0') == CheckCause::none);
  bridge.details[need_detail::kVlan] = "yes";
  unsigned long version = 0;
  REQUIRE(virGetVersion(&version, nullptr, nullptr) == 0);
  const bool is_old = version < 11'000'000;
  CHECK(cause_with('0') == CheckCause::insufficient);
  CHECK(cause_with('1') == (is_old ? CheckCause::insufficient : CheckCause::none));
}

}  // namespace resource_checks_test
