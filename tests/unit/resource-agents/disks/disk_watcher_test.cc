#include <filesystem>

#include "resource-agents/disks/io_tracker.h"
#include "resource-agents/disks/live_disks.h"
#include "resource-agents/disks/nfs_locks.h"
#include "resource-agents/disks/rbd_tool.h"
#include "resource-agents/disks/xml_schedule.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace disk_watcher_test {

using namespace clusterd;
using namespace clusterd::disks;
using namespace std::chrono_literals;

TEST_CASE("disk watcher: a disk hangs only if a queue has requests and completes none") {
  IoTracker io;
  Instant now{};
  const auto sample = [&](std::uint64_t in_flight, std::uint64_t completed) {
    io.record_sample(now += 5s, 1, {{0, 0}, {in_flight, completed}});
    return io.status();
  };
  for (int i = 0; i < 5; ++i) CHECK(sample(0, 7) == DiskIo::ok);            // idle
  for (std::uint64_t i = 0; i < 5; ++i) CHECK(sample(3, i) == DiskIo::ok);  // reading
  CHECK(sample(3, 4) == DiskIo::ok);
  CHECK(sample(3, 4) == DiskIo::hung);
  CHECK(sample(3, 5) == DiskIo::ok);
}

TEST_CASE("disk watcher: a new daemon confirms a hung disk with its first sample") {
  IoTracker io(DiskIo::hung);
  REQUIRE(io.needs_queues(1));
  const std::uint64_t in_flight = GENERATE(0U, 1U);
  io.record_sample(Instant{1h}, 1, {{in_flight, 0}});
  CHECK(io.status() == (in_flight == 0 ? DiskIo::ok : DiskIo::hung));
}

TEST_CASE("disk watcher: a disk fails until a write succeeds without a further error") {
  IoTracker io;
  io.record_error();
  for (const std::uint64_t writes : {5U, 5U, 5U}) io.record_sample({}, writes, {});
  CHECK(io.status() == DiskIo::failing);
  io.record_error();
  io.record_sample({}, 6, {});
  CHECK(io.status() == DiskIo::failing);
  io.record_sample({}, 7, {});
  CHECK(io.status() == DiskIo::ok);
}

TEST_CASE("disk watcher: the XML is read after a change, and otherwise once a minute") {
  XmlSchedule schedule;
  CHECK(schedule.take_due(Instant{0s}));
  CHECK_FALSE(schedule.take_due(Instant{10s}));
  schedule.invalidate();
  CHECK(schedule.take_due(Instant{20s}));
  CHECK_FALSE(schedule.take_due(Instant{70s}));
  CHECK(schedule.take_due(Instant{80s}));
}

TEST_CASE("disk watcher: the innermost mount determines the lock of a file") {
  constexpr const char* kMounts =
      "device /dev/vda mounted on / with fstype ext4\n"
      "device s:/a mounted on /srv/v\\0404 with fstype nfs4 statvers=1.1\n"
      "\topts:\trw,vers=4.2,hard,local_lock=none\n"
      "\tnfsv4:\tbm0=0xfdffbfff,sessions,pnfs=not configured,lease_time=45,lease_expired=0\n"
      "\n"
      "device tmpfs mounted on /srv/v\\0404/local with fstype tmpfs\n"
      "device s:/b mounted on /srv/old with fstype nfs4 statvers=1.1\n"
      "device systemd-1 mounted on /srv/v3 with fstype autofs\n"
      "device s:/c mounted on /srv/v3 with fstype nfs statvers=1.1\n"
      "\topts:\trw,vers=3,hard,local_lock=none\n"
      "device s:/d mounted on /srv/free with fstype nfs statvers=1.1\n"
      "\topts:\trw,vers=3,hard,nolock,local_lock=all\n";
  CHECK(nfs_lock_of(kMounts, "/srv/v 4/a") == FileLock{DiskLock::leased, 45s});
  CHECK(nfs_lock_of(kMounts, "/srv/old/a") == FileLock{DiskLock::leased, 90s});
  CHECK(nfs_lock_of(kMounts, "/srv/v3/a") == FileLock{DiskLock::permanent});
  CHECK(nfs_lock_of(kMounts, "/srv/free/a") == FileLock{});
  for (const char* path : {"/srv/v 4/local/a", "/srv/v33/a", "/a"}) {
    CHECK(nfs_lock_of(kMounts, path) == FileLock{.local = true});
  }
}

TEST_CASE("disk watcher: links are followed only on file systems that cannot hang") {
  namespace fs = std::filesystem;
  const test::TemporaryFolder folder;
  const std::string base = fs::canonical(folder.path);
  fs::create_directories(base + "/remote/real");
  fs::create_symlink("real", base + "/remote/link");
  fs::create_symlink("remote/../remote/link", base + "/images");
  const std::string local = "device /dev/vda mounted on / with fstype ext4\n";
  const std::string remote = "device s:/a mounted on " + base + "/remote with fstype ceph\n";
  CHECK(resolve_local_links(local, base + "/images/a") == base + "/remote/real/a");
  CHECK(resolve_local_links(local + remote, base + "/images/a") == base + "/remote/link/a");
}

TEST_CASE("disk watcher: only a writable disk that is not shareable has a lock to remove") {
  const auto found = read_live_disks(R"(<domain><devices>
    <disk type='network'><source protocol='rbd' name='p/a' index='3'/>
      <target dev='sda' bus='scsi'/><alias name='scsi1-0-0-0'/><address controller='1'/></disk>
    <disk type='network'><source protocol='rbd' name='p/b'/>
      <target dev='vdb' bus='virtio'/><shareable/><alias name='virtio-disk1'/></disk>
    <disk type='network'><source protocol='rbd' name='p/c'/><target dev='vdc'/><readonly/></disk>
    <disk type='file'><source file='/overlay'/><target dev='sdd' bus='sata'/>
      <backingStore type='network'><source protocol='rbd' name='p/d'/></backingStore></disk>
    <controller type='scsi' index='1' model='virtio-scsi'><alias name='scsi1'/></controller>
    </devices></domain>)");
  REQUIRE(found.size() == 3);
  CHECK(found[0].rbd.value().detail(need_detail::kImage) == "p/a");
  CHECK(found[0].virtio == "scsi1");
  CHECK(found[1] == LiveDisk{"vdb", "virtio-disk1", "", "virtio-disk1"});
  CHECK(found[2] == LiveDisk{"sdd", "", "", "", "/overlay"});
}

TEST_CASE("disk watcher: a client is attributed to QEMU only if no other one is possible") {
  const Need disk;
  const DiskStatus alone = identify_client(disk, {true, true, {"a:0/1"}}, {});
  CHECK(alone == DiskStatus{DiskIo::ok, DiskLock::removable, 0s, RbdClient{disk, "a:0/1"}});
  const RbdInspection with_backup{true, true, {"a:0/0", "a:0/1"}};
  CHECK(identify_client(disk, with_backup, alone) == alone);
  const DiskStatus ambiguous = identify_client(disk, with_backup, {});
  CHECK_FALSE(ambiguous.client);
  CHECK(ambiguous.lease == kRbdLockTimeout);
  CHECK(identify_client(disk, {false, true, {"a:0/1"}}, {}).lock == DiskLock::denied);
  CHECK(identify_client(disk, {false, false}, {}) == DiskStatus{});
}

}  // namespace disk_watcher_test
