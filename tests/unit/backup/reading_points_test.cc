#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <fstream>
#include <pugixml.hpp>
#include <sstream>

#include "clusterd/backup/instant_overlays.h"
#include "clusterd/backup/mover/segment_file.h"
#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/restore_destination.h"
#include "clusterd/backup/staged_disk.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/block/image/restored_devices.h"
#include "resource-agents/libvirt/operations/instant_disks.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::reading_points_test {
namespace {

using backup::InstantOverlays;
using block::PreparedDisk;

// A job with real files and QEMU's tools. File disks need no connection to libvirt.
struct Bench {
  Bench() { options.scratch_dir = options.state_dir = options.run_dir = folder.path; }

  [[nodiscard]] std::string disk_path() const { return folder.path + "/disk"; }
  [[nodiscard]] std::string domain(const std::string& format) const {
    return "<domain><devices><disk type='file' device='disk'><driver name='qemu' type='" + format +
           "' cache='none'/><source file='" + disk_path() +
           "'/><target dev='vda' bus='virtio'/></disk></devices></domain>";
  }
  [[nodiscard]] block::Destination destination(const std::string& format, bool overwrite) {
    const auto found = backup::find_destinations(session, domain(format),
                                                 {.disks = {{"vda", {disk_path(), overwrite}}}});
    REQUIRE(found);
    return found.value().front();
  }
  [[nodiscard]] std::optional<PreparedDisk> prepare(const std::string& format, bool overwrite,
                                                    std::uint64_t size) {
    const auto done = block::prepare_destination(context, destination(format, overwrite), size);
    return done ? std::optional(done.value()) : std::nullopt;
  }

  test::TemporaryFolder folder;
  block::JobOptions options;
  libvirt::CallCounter calls;
  libvirt::Session session{"test:///default", calls};
  block::JobContext context{
      .options = options, .session = session, .directory = folder.path, .cancelled = [] {
        return false;
      }};
  VmId vm{*Uuid::parse("11111111-2222-4333-8444-555555555555")};
};

constexpr std::uint64_t kSize = 1U << 20;

TEST_CASE("A missing, short or empty segment file is an error") {
  const test::TemporaryFolder folder;
  const std::string path = folder.path + "/segment";
  std::string buffer = "??";
  CHECK(mover::read_segment(path, 4, 0, buffer) == ENOENT);
  std::ofstream(path) << "abc";
  CHECK(mover::read_segment(path, 4, 0, buffer) == EIO);
  std::ofstream(path) << "abcd";
  CHECK(mover::read_segment(path, 4, 1, buffer) == 0);
  CHECK(buffer == "bc");
  std::ofstream(path) << "";
  CHECK(mover::read_segment(path, 4, 1, buffer) == EIO);
}

TEST_CASE_METHOD(Bench, "A restore refuses a disk that the operator has not seen") {
  CHECK(!backup::find_destinations(session, domain("raw"), {.disks = {{"vda", {"/other", true}}}}));
  CHECK(!backup::find_destinations(session, domain("raw"), {.disks = {{"vdb", {"/other", true}}}}));
}

TEST_CASE_METHOD(Bench, "A new disk is private, and is never created over an existing file") {
  CHECK(prepare("raw", false, kSize) == PreparedDisk::created);
  using std::filesystem::perms;
  CHECK(std::filesystem::status(disk_path()).permissions() ==
        (perms::owner_read | perms::owner_write));
  CHECK(!prepare("raw", false, 2 * kSize));
  CHECK(std::filesystem::file_size(disk_path()) == kSize);
}

TEST_CASE_METHOD(Bench, "An image that may be overwritten is kept, resized or replaced") {
  std::ofstream(disk_path()) << "not a qcow2 image";
  CHECK(prepare("qcow2", true, 2 * kSize) == PreparedDisk::created);
  CHECK(prepare("qcow2", true, 2 * kSize) == PreparedDisk::kept);
  const block::DiskImage image = destination("qcow2", true).image;
  REQUIRE(block::run_qemu_img(context, image, "bitmap",
                              {"--add", image.name(), std::string(kBackupBitmapPrefix) + "old"}));
  CHECK(prepare("qcow2", true, kSize) == PreparedDisk::resized);
  CHECK(block::inspect_image(context, image).value().bitmaps.empty());
}

TEST_CASE_METHOD(Bench, "A new or grown image shows nothing of a chain that is declared later") {
  const std::string base = folder.path + "/template";
  std::ofstream(base) << std::string(3 * kSize, 'x');
  REQUIRE(prepare("qcow2", false, kSize + 512));
  REQUIRE(prepare("qcow2", true, 2 * kSize) == PreparedDisk::resized);
  block::DiskImage image = destination("qcow2", true).image;
  image.options["backing"] = {{"driver", "raw"},
                              {"file", {{"driver", "file"}, {"filename", base}}}};
  CHECK(block::run_qemu_img(context, image, "compare",
                            {image.name(), R"(json:{"driver":"null-co","read-zeroes":true})"}));
}

TEST_CASE_METHOD(Bench, "A raw file does not begin with a hole after it was written") {
  std::ofstream(disk_path()).close();
  std::filesystem::resize_file(disk_path(), kSize + 512);
  auto started = block::DiskServer::start(context, destination("raw", true).image, {});
  REQUIRE(started);
  block::DiskServer writer = std::move(started).value();
  REQUIRE(writer.stop());
  const Descriptor file(::open(disk_path().c_str(), O_RDONLY | O_CLOEXEC));
  CHECK(::lseek(file.get(), 0, SEEK_DATA) == 0);
  CHECK(std::filesystem::file_size(disk_path()) == kSize + 512);
}

TEST_CASE_METHOD(Bench, "The server of a written disk maps no new pages for each request") {
  REQUIRE(prepare("raw", true, kSize));
  auto started = block::DiskServer::start(context, destination("raw", true).image, {});
  REQUIRE(started);
  block::DiskServer writer = std::move(started).value();
  const block::DiskImage served = writer.as_image();
  REQUIRE(block::run_qemu_img(context, served, "bench",
                              {"-w", "-c", "256", "-d", "4", "-s", "1M", served.name()}));
  // The page faults of a child are counted when it is reaped.
  rusage before{};
  rusage after{};
  REQUIRE(::getrusage(RUSAGE_CHILDREN, &before) == 0);
  REQUIRE(writer.stop());
  REQUIRE(::getrusage(RUSAGE_CHILDREN, &after) == 0);
  constexpr long kWrittenPages = 65'536;
  CHECK(after.ru_minflt - before.ru_minflt < kWrittenPages / 2);
}

TEST_CASE_METHOD(Bench, "An image that another program has locked is not replaced") {
  REQUIRE(prepare("qcow2", true, kSize));
  const block::DiskImage image = destination("qcow2", true).image;
  const auto user = block::DiskServer::start(context, image, {});
  REQUIRE(user);
  CHECK(!prepare("qcow2", true, 2 * kSize));
  CHECK(block::inspect_image(context, image).value().size == kSize);
}

TEST_CASE_METHOD(Bench, "A file is staged only if another file can take its place") {
  CHECK(!backup::can_stage(destination("raw", true), kSize));
  REQUIRE(prepare("raw", true, kSize));
  const block::Destination disk = destination("raw", true);
  CHECK(backup::can_stage(disk, kSize));
  CHECK(!backup::can_stage(disk, std::uint64_t{1} << 62));
  std::filesystem::create_hard_link(disk_path(), disk_path() + ".link");
  CHECK(!backup::can_stage(disk, kSize));
}

TEST_CASE_METHOD(Bench, "A staged file replaces the disk only when it is installed") {
  REQUIRE(prepare("raw", true, kSize));
  const block::Destination disk = destination("raw", true);
  const bool installs = GENERATE(false, true);
  std::string path;
  {
    const backup::StagedDisk staged(disk, backup::StagedDisk::Kind::replacement);
    path = staged.staged().image.path;
    REQUIRE(staged.create(context, 2 * kSize));
    if (installs) REQUIRE(staged.install(context));
  }
  CHECK(std::filesystem::file_size(disk_path()) == (installs ? 2 * kSize : kSize));
  CHECK(!std::filesystem::exists(path));
}

TEST_CASE_METHOD(Bench, "The lock of another program is found without opening the image") {
  REQUIRE(prepare("qcow2", true, kSize));
  const block::Destination disk = destination("qcow2", true);
  CHECK(block::check_unlocked(disk));
  const auto user = block::DiskServer::start(context, disk.image, {});
  REQUIRE(user);
  CHECK(!block::check_unlocked(disk));
}

TEST_CASE_METHOD(Bench, "An existing image is not emptied for data that does not fit") {
  const std::vector<block::Destination> disks(1, destination("qcow2", true));
  mover::Verified data;
  data.allocated["vda"] = std::uint64_t{1} << 60;
  CHECK(backup::check_room_in_place(disks, data));
  std::ofstream(disk_path()) << "a small overlay";
  CHECK(!backup::check_room_in_place(disks, data));
  data.allocated["vda"] = kSize;
  CHECK(backup::check_room_in_place(disks, data));
}

TEST_CASE_METHOD(Bench, "UEFI variables are restored although their directory was lost") {
  mover::Manifest point;
  point.files[mover::kNvramFile] = "variables";
  FirmwarePaths paths;
  paths[FirmwareKind::uefi] = folder.path + "/lost/nvram/web.fd";
  REQUIRE(block::install_firmware(backup::firmware_of(point), paths));
  CHECK(std::filesystem::file_size(paths.at(FirmwareKind::uefi)) == 9U);
}

TEST_CASE_METHOD(Bench, "A drive is emptied if its medium on the network is lost") {
  const auto ejects = [&](const std::string& socket) {
    const std::string xml =
        "<domain><devices><disk type='network' device='cdrom'><source protocol='nbd'>"
        "<host transport='unix' socket='" +
        socket + "'/></source><target dev='sda'/></disk></devices></domain>";
    return block::eject_missing_media(context, xml).contains("disk/sda");
  };
  REQUIRE(prepare("raw", true, kSize));
  const auto server = block::DiskServer::start(context, destination("raw", true).image, {});
  REQUIRE(server);
  CHECK(!ejects(server.value().socket()));
  CHECK(ejects(folder.path + "/lost"));
}

TEST_CASE_METHOD(Bench, "An overlay counts as merged only for its own restore and node") {
  REQUIRE(prepare("raw", true, kSize));
  const block::Destination disk = destination("raw", true);
  const InstantOverlays overlays(context, vm, ClusterTime{1});
  const InstantOverlays later(context, vm, ClusterTime{2});
  CHECK(overlays.state(disk).value() == InstantOverlays::State::missing);
  REQUIRE(block::create_overlay(overlays.path(disk), kSize));
  CHECK(overlays.state(disk).value() == InstantOverlays::State::pending);
  CHECK(later.state(disk).value() == InstantOverlays::State::missing);

  REQUIRE(overlays.merge({disk}));
  CHECK(overlays.state(disk).value() == InstantOverlays::State::merged);
  CHECK(later.state(disk).value() == InstantOverlays::State::missing);
  options.state_dir += "/other-node";
  CHECK(InstantOverlays(context, vm, ClusterTime{1}).state(disk).value() ==
        InstantOverlays::State::missing);
}

TEST_CASE_METHOD(Bench, "A restore never flattens an encrypted backing file into a plain disk") {
  const auto is_accepted = [&](const std::string& encryption) {
    std::string xml = domain("qcow2");
    xml.insert(xml.find("<target"), "<backingStore type='file'><source file='/base'>" + encryption +
                                        "</source></backingStore>");
    return backup::find_destinations(session, xml, {.disks = {{"vda", {disk_path(), true}}}}).ok();
  };
  CHECK(is_accepted(""));
  CHECK(!is_accepted("<encryption format='luks'/>"));
}

TEST_CASE_METHOD(Bench, "A raw LUKS disk needs its passphrase, and room for its header") {
  block::Destination disk = destination("raw", true);
  disk.image.options.update({{"driver", "luks"}, {"key-secret", "key"}});
  disk.image.secrets["key"] = "b25l";
  const auto create = [&](const std::string& cipher) {
    REQUIRE(block::run_qemu_img(
        context, disk.image, "create",
        {"-f", "luks", "-o", "key-secret=key,hash-alg=sha512,iter-time=1" + cipher, disk_path(),
         std::to_string(kSize)}));
  };
  block::Destination device = disk;
  device.image.options["file"]["driver"] = "host_device";
  SECTION("a header that is kept") {
    create(",cipher-alg=aes-128");  // this header is smaller than the default one
    CHECK(block::reuse_image(context, disk.image, kSize));
    disk.image.secrets["key"] = "dHdv";
    CHECK(!block::reuse_image(context, disk.image, kSize));
  }
  SECTION("a header that is created again") {
    create("");
    std::fstream(disk_path()) << "damage";
  }
  CHECK(block::check_destination(device, kSize));
  CHECK(!block::check_destination(device, kSize + 1));
}

TEST_CASE_METHOD(Bench, "The confined tools of a new file receive its passphrase") {
  block::Destination disk = destination("raw", false);
  disk.image.options.update({{"driver", "luks"}, {"key-secret", "key"}});
  disk.image.secrets["key"] = "b25l";
  REQUIRE(block::run_qemu_img(context, disk.image, "create",
                              {"-f", "luks", "-o", "key-secret=key,hash-alg=sha512,iter-time=1",
                               disk_path(), std::to_string(kSize)}));
  CHECK(block::check_readable(context, disk.as_new_file(disk_path()).image));
}

TEST_CASE_METHOD(Bench, "A new restore discards the overlays of its own disks only") {
  const block::Destination disk = destination("raw", true);
  const std::string own = InstantOverlays(context, vm, ClusterTime{1}).path(disk);
  const std::string other = disk_path() + ".2.1" + std::string(kOverlaySuffix);
  for (const std::string& path : {own, other}) std::ofstream(path) << "writes";
  REQUIRE(InstantOverlays(context, vm, ClusterTime{2}).discard({disk}));
  CHECK(!std::filesystem::exists(own));
  CHECK(std::filesystem::exists(other));
}

TEST_CASE_METHOD(Bench, "An instant start uses the recorded overlays, and fails without them") {
  CHECK(!libvirt::with_instant_disks(folder.path, vm, domain("raw")));
  pugi::xml_document document;
  document.load_string(destination("raw", true).xml.c_str());
  block::attach_overlay(document.first_child(), "/overlay", "/socket");
  std::ostringstream element;
  document.print(element);
  REQUIRE(libvirt::record_instant_disks(folder.path, vm, element.str()));

  const auto xml = libvirt::with_instant_disks(folder.path, vm, domain("raw"));
  REQUIRE(xml);
  document.load_string(xml.value().c_str());
  CHECK(
      document.select_node("//disk[driver[@type='qcow2' and @cache='none']]"
                           "[source/@file='/overlay']/backingStore//host[@socket='/socket']"));
}

}  // namespace
}  // namespace clusterd::reading_points_test
