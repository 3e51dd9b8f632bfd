// The parts of a capture that need no running guest. tests/lab/scenarios/backup_capture.py tests
// the rest.
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <future>
#include <thread>

#include "clusterd/backup/backup_job.h"
#include "clusterd/os/tool.h"
#include "resource-agents/block/capture/bitmap_anchor.h"
#include "resource-agents/block/capture/bitmap_image.h"
#include "resource-agents/block/capture/capture_group.h"
#include "resource-agents/block/capture/capture_record.h"
#include "resource-agents/block/capture/captured_disk.h"
#include "resource-agents/block/capture/scratch_file.h"
#include "resource-agents/block/capture/stopped_changes.h"
#include "resource-agents/block/guest/qmp.h"
#include "resource-agents/block/handover/bitmap_carrier.h"
#include "resource-agents/block/image/disk_image.h"
#include "resource-agents/block/job/job_directory.h"
#include "resource-agents/libvirt/connection/event_connection.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::block::capture_files_test {
namespace {

constexpr std::uint64_t kMebibyte = 1U << 20;

std::uint64_t allocated(const std::string& path) {
  struct stat status{};
  REQUIRE(::stat(path.c_str(), &status) == 0);
  return static_cast<std::uint64_t>(status.st_blocks) * 512;
}

bool succeeds(std::vector<std::string> command) {
  const auto result = run_tool(std::move(command), Duration(60'000), ToolStderr::captured);
  return result && result.value().succeeded;
}

struct Bench {
  test::TemporaryFolder folder;
  libvirt::CallCounter calls;
  libvirt::Session session{"test:///default", calls};
  JobOptions options;
  JobContext context{options, session, folder.path, -1, [] { return false; }};
};

TEST_CASE("block nodes: a capture reads the top layer of an image, and no unknown layer") {
  BlockNodes nodes{{"libvirt-10-format", {}}};
  CHECK(node_of_source(nodes, "1") == nullptr);
  for (const char* name : {"libvirt-1-storage", "libvirt-1-slice-sto", "libvirt-1-format"}) {
    const BlockNode* added = &nodes[name];
    CHECK(node_of_source(nodes, "1") == added);
  }
  nodes["libvirt-1-crypt"] = {};
  CHECK(node_of_source(nodes, "1") == nullptr);
}

TEST_CASE("readers send nothing during a pause, which begins only when QEMU has their requests") {
  int ends[2];
  REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
  const Descriptor reader(ends[0]);
  const Descriptor qemu(ends[1]);
  const auto may_send = [&] {
    struct flock whole = {F_WRLCK, SEEK_SET, 0, 0, 0};
    if (::fcntl(reader.get(), F_SETLK, &whole) != 0) return false;
    whole.l_type = F_UNLCK;
    return ::fcntl(reader.get(), F_SETLK, &whole) == 0;
  };
  CaptureGroup group;
  REQUIRE(CaptureGroup::Turn(group).add_reader("job", reader.get()));
  CHECK(may_send());
  {
    const CaptureGroup::Pause outer(group);
    CHECK(CaptureGroup::Turn(group).status());
    CHECK_FALSE(may_send());
  }
  CHECK(may_send());
  REQUIRE(::write(reader.get(), "x", 1) == 1);
  CHECK_FALSE(CaptureGroup::Pause(group).status());
  group.remove_readers("job");
  CHECK(CaptureGroup::Pause(group).status());
}

TEST_CASE("a scratch file keeps its reserve allocated ahead of QEMU's writes") {
  const test::TemporaryFolder folder;
  const std::string path = folder.path + "/vda.qcow2";
  auto created = ScratchFile::create(path, 1024 * kMebibyte, 4 * kMebibyte);
  REQUIRE(created);
  ScratchFile scratch = std::move(created).value();
  CHECK(allocated(path) >= 4 * kMebibyte);
  std::ofstream(path, std::ios::app) << std::string(3 * kMebibyte, 'x');
  REQUIRE(scratch.renew());
  CHECK(allocated(path) >= 7 * kMebibyte);
  CHECK(scratch.check_writeback());
}

TEST_CASE("a scratch file reserves no more than its disk can need") {
  const test::TemporaryFolder folder;
  REQUIRE(ScratchFile::create(folder.path + "/vda.qcow2", kMebibyte, 1ULL << 50));
  CHECK(allocated(folder.path + "/vda.qcow2") < 3 * kMebibyte);
}

TEST_CASE("a reserve that exceeds the free space is refused") {
  const test::TemporaryFolder folder;
  CHECK_FALSE(ScratchFile::create(folder.path + "/vda.qcow2", 1ULL << 48, 1ULL << 48));
}

TEST_CASE("a job's directory stays while a child process has its lock") {
  Bench bench;
  const std::string scratch = bench.folder.path + "/scratch";
  auto created = create_job_directory(scratch, "vault");
  REQUIRE(created);
  JobDirectory directory = std::move(created).value();
  auto child =
      ChildProcess::spawn({.command = {"/bin/sleep", "600"}, .pass_fds = {directory.lock.get()}});
  directory.lock.reset();
  std::filesystem::create_directory(scratch + "/instant");

  CHECK(list_job_directories(scratch).value() == std::vector{directory.path});
  CHECK(note_of_job(directory.path) == "vault");
  CHECK_FALSE(remove_job_directory(bench.session, directory.path));
  std::get<ChildProcess>(child).end(Duration(60'000));
  CHECK(remove_job_directory(bench.session, directory.path));
  CHECK(list_job_directories(scratch).value().empty());
}

TEST_CASE("the record of a capture stays until libvirt can be asked about its domain") {
  Bench bench;
  const std::string path = create_job_directory(bench.folder.path, {}).value().path;
  REQUIRE(write_capture_record(path, {VmId{}, kBackupBitmapPrefix, "point", {"vda"}}));
  libvirt::Session unreachable("qemu:///system?socket=" + bench.folder.path + "/none", bench.calls);
  CHECK_FALSE(remove_job_directory(unreachable, path));
  CHECK(remove_job_directory(bench.session, path));
}

TEST_CASE("no job runs in a scratch directory that other users can write to") {
  const test::TemporaryFolder folder;
  std::filesystem::create_directory(folder.path + "/job-foreign");
  REQUIRE(::chmod(folder.path.c_str(), 0777) == 0);
  CHECK_FALSE(create_job_directory(folder.path, {}));
  CHECK(list_job_directories(folder.path).value().empty());
}

TEST_CASE("only writable disks are captured") {
  const auto disks = writable_disks(R"(<domain><devices>
      <disk><target dev='vda'/></disk>
      <disk><target dev='vdb'/><readonly/></disk>
      <disk device='cdrom'><target dev='hda'/></disk>
      <disk device='lun'><target dev='sda'/><shareable/></disk></devices></domain>)");
  REQUIRE(disks.size() == 2);
  CHECK((disks[0].target == "vda" && !disks[0].shared && !disks[0].passthrough));
  CHECK((disks[1].target == "sda" && disks[1].shared && disks[1].passthrough));
}

TEST_CASE("a backup requests no capture while the guest has an unrecorded disk (V10)") {
  const auto xml_with = [](const std::map<std::string, std::string>& sources) {
    std::string xml =
        "<domain type='test'><name>unrecorded</name><memory>8192</memory>"
        "<uuid>c1057e00-0000-4000-8000-0000000000d1</uuid><os><type>hvm</type></os><devices>";
    for (const auto& [target, source] : sources) {
      xml += "<disk type='file' device='disk'><source file='" + source + "'/><target dev='" +
             target + "'/></disk>";
    }
    return xml + "</devices></domain>";
  };
  // The new disk has replaced the declared one, or was attached beside it.
  const std::string target = GENERATE("vda", "vdb");
  const bool is_recorded = GENERATE(false, true);
  CAPTURE(target, is_recorded);
  std::map<std::string, std::string> sources{{"vda", "/san/old"}};
  RunBackupJob job;
  job.vm.xml = xml_with(sources);
  job.vm.disks.disks = {{DiskId(1), "/san/old", "vda", !is_recorded || target != "vda"}};
  if (is_recorded) job.vm.disks.disks.push_back({DiskId(2), "/san/new", target, true});
  job.point = "0123456789abcdef";
  job.active = true;
  job.quiesce = Quiesce::attempt;

  Bench bench;
  REQUIRE(bench.session.ensure(libvirt::Clock::now() + std::chrono::seconds(30)));
  sources[target] = "/san/new";
  const libvirt::Domain guest(
      virDomainCreateXML(bench.session.connection(), xml_with(sources).c_str(), 0));
  REQUIRE(guest != nullptr);
  REQUIRE(virDomainGetUUID(guest.get(), job.vm.id.uuid.bytes.data()) == 0);
  bool has_requested_capture = false;
  bench.context.await_capture = [&](VmId, const std::string&, std::optional<Duration>) -> Status {
    has_requested_capture = true;
    return Error{"libvirt's test driver has no QEMU"};
  };
  bool has_closed_intent = false;
  const auto post = [&](const BackupEvent& event) {
    if (std::holds_alternative<GuestThawed>(event)) has_closed_intent = true;
  };
  const BackupResult result = backup::run_backup(bench.context, job, {post, [] { return true; }});
  CHECK(virDomainDestroy(guest.get()) == 0);

  CAPTURE(result.detail);
  CHECK(result.error == (is_recorded ? BackupError::capture_failed : BackupError::disk_unrecorded));
  CHECK(result.point.empty());
  CHECK(has_requested_capture == is_recorded);
  CHECK(has_closed_intent == is_recorded);  // the repetition needs the freeze intent (D3)
}

TEST_CASE("an exclusion covers a passthrough disk that was attached after it") {
  const std::string head =
      "<domain type='test'><name>passthrough</name><memory>8192</memory>"
      "<uuid>c1057e00-0000-4000-8000-0000000000d2</uuid><os><type>hvm</type></os><devices>"
      "<disk type='file'><source file='/san/system'/><target dev='vda'/></disk>";
  const std::string lun =
      "<disk type='block' device='lun'><source dev='/dev/tape'/><target dev='sdb'/></disk>";
  RunBackupJob job;
  job.vm.xml = head + lun + "</devices></domain>";
  job.vm.disks.disks = {{DiskId(1), "/san/system", "vda", true},
                        {DiskId(2), "/dev/tape", "sdb", true}};
  job.active = true;
  job.quiesce = Quiesce::never;
  if (GENERATE(false, true)) job.exclude_disks = {"sdb"};

  Bench bench;
  REQUIRE(bench.session.ensure(libvirt::Clock::now() + std::chrono::seconds(30)));
  const libvirt::Domain guest(
      virDomainCreateXML(bench.session.connection(), job.vm.xml.c_str(), 0));
  REQUIRE(guest != nullptr);
  REQUIRE(virDomainGetUUID(guest.get(), job.vm.id.uuid.bytes.data()) == 0);
  bool has_requested_capture = false;
  bench.context.await_capture = [&](VmId, const std::string&, std::optional<Duration>) -> Status {
    has_requested_capture = true;
    return Error{"libvirt's test driver has no QEMU"};
  };
  const BackupResult result =
      backup::run_backup(bench.context, job, {[](const BackupEvent&) {}, [] { return true; }});
  CHECK(virDomainDestroy(guest.get()) == 0);
  CAPTURE(result.detail);
  CHECK(has_requested_capture == job.exclude_disks.contains("sdb"));
}

TEST_CASE("a stopped disk is served with its bitmaps, and does not lock out a writer") {
  Bench bench;
  const std::string path = bench.folder.path + "/a,b.qcow2";
  REQUIRE(create_qcow2(path, kMebibyte));
  REQUIRE(succeeds({"qemu-img", "bitmap", "--add", path, "on"}));
  REQUIRE(succeeds({"qemu-img", "bitmap", "--add", "--disable", path, "off"}));
  auto found = find_disk_image(bench.session,
                               "<domain><devices><disk><driver type='qcow2'/><source file='" +
                                   path + "'/><target dev='vda'/></disk></devices></domain>",
                               "vda");
  REQUIRE(found);
  DiskImage image = std::move(found).value();
  image.options["force-share"] = true;
  image.secrets["unused"] = "c2VjcmV0";

  const auto node = inspect_image(bench.context, image);
  REQUIRE(node);
  CHECK(node.value().size == kMebibyte);
  REQUIRE(node.value().bitmaps.size() == 2);
  for (const DirtyBitmap& bitmap : node.value().bitmaps) {
    CHECK(bitmap.usable == (bitmap.name == "on"));
  }
  const auto server = DiskServer::start(bench.context, image, {"--read-only", "--bitmap=on"});
  REQUIRE(server);
  CHECK(succeeds({"qemu-img", "info", "nbd+unix:///?socket=" + server.value().socket()}));
  CHECK(succeeds({"qemu-io", "-c", "write 0 512", path}));
}

TEST_CASE("a bitmap is unusable after a change of the disk that it cannot record (D5)") {
  Bench bench;
  const std::string base = bench.folder.path + "/base";
  const std::string path = bench.folder.path + "/top";
  std::ofstream(base) << std::string(kMebibyte, 'a');
  std::filesystem::last_write_time(base,
                                   std::filesystem::last_write_time(base) - std::chrono::hours(1));
  BlockNode anchored;
  anchored.backing_digest = digest_backing_files({base});
  const std::string anchor = anchor_name(anchored, "point");
  REQUIRE(succeeds({"qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", base, path}));
  REQUIRE(succeeds({"qemu-img", "bitmap", "--add", path, anchor}));
  REQUIRE(succeeds({"qemu-io", "-c", "write 1023k 1k", path}));
  REQUIRE(succeeds({"qemu-img", "bitmap", "--disable", path, anchor}));
  REQUIRE(succeeds({"qemu-img", "bitmap", "--add", path, "point"}));
  const std::string xml = "<domain><devices><disk><driver type='qcow2'/><source file='" + path +
                          "'/><target dev='vda'/></disk></devices></domain>";
  const auto is_usable = [&] {
    const DiskImage image = find_disk_image(bench.session, xml, "vda").value();
    const BlockNode node = inspect_tracked_image(bench.context, image, "point").value();
    return std::ranges::any_of(node.bitmaps, &DirtyBitmap::usable);
  };
  REQUIRE(is_usable());

  SECTION("the disk shrinks and regrows") {
    REQUIRE(succeeds({"qemu-io", "-c", "truncate 512k", "-c", "truncate 1M", path}));
  }
  SECTION("the backing file is written") {
    std::fstream(base) << 'b';
  }
  CHECK_FALSE(is_usable());
}

TEST_CASE("QEMU continues the bitmaps of a change record, which count only after a clean close") {
  const test::TemporaryFolder folder;
  const std::string path = folder.path + "/bitmaps";
  const std::uint64_t size = GENERATE(64 * kMebibyte + 512, kMebibyte << 20);
  const std::uint64_t block = change_block_size(size);
  const auto last = static_cast<std::uint32_t>((size - 1) / block);
  const Descriptor file(::open(path.c_str(), O_RDWR | O_CREAT, 0600));
  const DiskChanges changes{size, {{"empty", {}}, {"older", {{7, 17}, {last, UINT32_MAX}}}}};
  REQUIRE(write_bitmap_image(file.get(), changes, ImageData::internal));
  REQUIRE(succeeds({"qemu-img", "check", path}));
  const std::string write = "write " + std::to_string(3 * block) + " 512";
  REQUIRE(succeeds({"qemu-io", "-c", write, path}));
  const ChangedBlocks expected{{"empty", {{3, 4}}}, {"older", {{3, 4}, {7, 17}, {last, last + 1}}}};
  CHECK(read_bitmap_image(file.get(), size).value() == expected);
  CHECK_FALSE(read_bitmap_image(file.get(), size + 512));
  CHECK_FALSE(succeeds({"qemu-io", "-c", write, "-c", "sigraise 9", path}));
  CHECK_FALSE(read_bitmap_image(file.get(), size));
}

TEST_CASE("QEMU can use a block map up to the last cluster of a large disk") {
  const test::TemporaryFolder folder;
  const std::string path = folder.path + "/map";
  const std::uint64_t size = GENERATE(kMebibyte + 512, 9ULL << 40);
  const Descriptor file(::open(path.c_str(), O_RDWR | O_CREAT, 0600));
  REQUIRE(write_block_map(file.get(), size));
  const std::string image = "driver=qcow2,file.filename=" + path +
                            ",data-file.driver=null-co,data-file.size=" + std::to_string(2 * size);
  const std::string write = "write " + std::to_string(size - 512) + " 512";
  REQUIRE(succeeds({"qemu-io", "--image-opts", "-c", write, image}));
  CHECK(succeeds({"qemu-img", "check", "--image-opts", image}));
  CHECK(allocated(path) < kMebibyte);
}

TEST_CASE("the change record of a stopped VM counts only while its file is unchanged (V6)") {
  Bench bench;
  const std::string path = bench.folder.path + "/disk";
  std::ofstream(path) << std::string(kMebibyte, 'a');
  const std::string xml = "<domain><devices><disk><source file='" + path +
                          "'/><target dev='vda'/></disk></devices></domain>";
  const DiskImage image = find_disk_image(bench.session, xml, "vda").value();
  ChangeRecord record{{"vda", {kMebibyte, {{"point", {{1, 2}}}}, file_version(image)}}};
  const auto is_usable = [&] {
    const BlockNode node = inspect_tracked_image(bench.context, image, "point", record).value();
    const bool served = ServedImages().add(bench.context, image, {{"", "point"}}, record).ok();
    CHECK(std::ranges::any_of(node.bitmaps, &DirtyBitmap::usable) == served);
    return served;
  };
  REQUIRE(is_usable());

  SECTION("a program writes and restores the time of modification") {
    const auto modified = std::filesystem::last_write_time(path);
    std::fstream(path) << 'b';
    std::filesystem::last_write_time(path, modified);
  }
  SECTION("the record is that of a migration") {
    record.at("vda").file.reset();
  }
  CHECK_FALSE(is_usable());
}

TEST_CASE("a change record that is too large loses its shortest gaps, and no changed block") {
  ChangeRecord record{{"vda", {kMebibyte, {{"a", {{0, 1}, {3, 4}, {6, 7}, {20, 21}}}}}},
                      {"vdb", {kMebibyte, {{"a", {{0, 1}, {2, 3}, {5, 6}}}, {"b", {}}}}}};
  coarsen(record, 5);
  CHECK(record["vda"].bitmaps == ChangedBlocks{{"a", {{0, 4}, {6, 7}, {20, 21}}}});
  CHECK(record["vdb"].bitmaps == ChangedBlocks{{"a", {{0, 3}, {5, 6}}}, {"b", {}}});
  coarsen(record, 1);
  CHECK(record["vda"].bitmaps == ChangedBlocks{{"a", {{0, 21}}}});
}

TEST_CASE("A failed write discards the change record, also if it has paused the guest") {
  const int action = GENERATE(VIR_DOMAIN_EVENT_IO_ERROR_REPORT, VIR_DOMAIN_EVENT_IO_ERROR_PAUSE);
  BitmapCarrier carrier;
  carrier.on_event_connection(true);
  std::optional<std::string> disk;
  libvirt::EventHandlers handlers;
  handlers.io_error = [&](VmId vm, const std::string& alias) {
    disk = alias;
    carrier.on_io_error(vm);
  };
  DispatchMigration request;
  request.records_changes = true;
  const auto migrate = [&](bool write_fails) {
    return carrier.around(request, [&] {
      if (write_fails) libvirt::report_io_error(handlers, request.vm, "virtio-disk0", action);
      carrier.on_domain_stopped(request.vm, StopCause::migrated);
      VmOperationEnded ended;
      ended.changed_blocks["vda"].size = kMebibyte;
      return ended;
    });
  };
  CHECK(migrate(false).changed_blocks.contains("vda"));
  CHECK(migrate(true).changed_blocks.empty());
  CHECK(disk == (action == VIR_DOMAIN_EVENT_IO_ERROR_PAUSE ? "" : "virtio-disk0"));
  CHECK(migrate(false).changed_blocks.empty());  // QEMU may not have reported a further error yet
}

TEST_CASE("A change record waits for the events that libvirt sends after its operation") {
  BitmapCarrier carrier;
  carrier.on_event_connection(true);
  DispatchMigration request;
  request.records_changes = true;
  const auto keeps_record = [&](const std::function<void()>& late_events) {
    std::future<void> events;
    const auto perform = [&] {
      events = std::async(std::launch::async, [&] {
        std::this_thread::sleep_for(Duration(50));
        late_events();
      });
      VmOperationEnded ended;
      ended.changed_blocks["vda"].size = kMebibyte;
      return ended;
    };
    return !carrier.around(request, perform).changed_blocks.empty();
  };
  CHECK(keeps_record([&] { carrier.on_domain_stopped(request.vm, StopCause::migrated); }));
  CHECK_FALSE(keeps_record([&] { carrier.on_domain_stopped(request.vm, StopCause::destroyed); }));
  CHECK_FALSE(keeps_record([] {}));
  CHECK_FALSE(keeps_record([&] {
    carrier.on_io_error(request.vm);
    carrier.on_domain_stopped(request.vm, StopCause::migrated);
  }));
}

}  // namespace
}  // namespace clusterd::block::capture_files_test
