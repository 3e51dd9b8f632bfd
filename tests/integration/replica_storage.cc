// Replicas that are seeded from a real restic repository, or are on a block device, and the
// identity of a loop device, and new images on a shared file system. Needs root.

#include <sys/mount.h>

#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/restore_destination.h"
#include "clusterd/base/text.h"
#include "fencing/storage/slot_device.h"
#include "resource-agents/block/image/disk_image.h"
#include "resource-agents/readiness/path_checks.h"
#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::site::replica_storage {
namespace {

using Bench = test::ReplicaBench;

void back_up(Bench& bench, block::JobContext& context, const std::string& data) {
  const std::string path = bench.folder.path + "/source";
  std::ofstream(path) << data;
  const block::DiskImage image{
      "vda", "raw", path, {{"driver", "raw"}, {"file", {{"driver", "file"}, {"filename", path}}}}};
  const auto server = block::DiskServer::start(context, image, {"--read-only"});
  REQUIRE(server);
  const auto socket = block::connect_socket(server.value().socket());
  mover::MoverOptions options = backup::mover_options(context);
  options.descriptors.push_back(socket.value().get());
  mover::Backup request{{"point", bench.vm.str(), "web", "", 1, mover::kCrashConsistent}};
  request.disks = {{"vda", "", {4}, {}}};
  request.point.disks = {{test::id_of_disk("vda"), "vda"}};
  request.files[mover::kDomainFile] = bench.kept().vm.xml;
  const auto done = mover::run_mover(mover::repository_of(*bench.plan.seed), request, options);
  if (const auto* failure = std::get_if<mover::Failure>(&done)) FAIL(failure->message);
}

// Mounts `exported` with FUSE, which counts as shared, until the result is destroyed.
std::shared_ptr<void> mount_shared(const std::string& exported, const std::string& mounted,
                                   const std::string& options = "") {
  Bench::run(
      {"sh", "-c", "setsid bindfs $2 \"$0\" \"$1\" >/dev/null 2>&1", exported, mounted, options});
  return {nullptr, [mounted](void*) { CHECK(::umount2(mounted.c_str(), MNT_DETACH) == 0); }};
}

TEST_CASE("Root does not follow a link from a shared file system to its own files") {
  namespace fs = std::filesystem;
  const test::TemporaryFolder host, exported, mounted;
  const auto mount = mount_shared(exported.path, mounted.path);
  const bool stays = GENERATE(false, true);
  const std::string target = (stays ? mounted : host).path;
  std::ofstream(target + "/disk") << std::string(storage::kSlotsSize, '\0');
  fs::create_symlink(target + "/disk", mounted.path + "/file");
  fs::create_symlink(target, mounted.path + "/directory");
  const std::string path = mounted.path + GENERATE("/file", "/directory/disk");

  CHECK(needs_qemu_user(path) == !stays);
  CHECK(block::provide_directory(mounted.path + "/directory/new").ok() == stays);
  CHECK(fs::exists(target + "/new") == stays);
  const readiness::QemuUser qemu{.uid = 4242, .gid = 4242};
  const auto checked = readiness::PathChecks().check({path, true, false, qemu});
  CHECK(checked.identity.has_value() == stays);
  CHECK(fs::exists(target + "/" + kStorageMarker) == stays);
  const auto polled = storage::SlotDevice(path).poll({{}, {NodeId(1), {}}, 1, 1}, 1);
  CHECK(std::holds_alternative<storage::PollError>(polled) == !stays);
}

TEST_CASE("Opening a shared directory to a squashed root does not make root use it") {
  namespace fs = std::filesystem;
  const test::TemporaryFolder exported, mounted;
  REQUIRE(::chown(exported.path.c_str(), 4242, 4242) == 0);
  fs::permissions(exported.path, fs::perms::all);
  const bool is_squashed = GENERATE(false, true);
  const auto mount =
      mount_shared(exported.path, mounted.path, is_squashed ? "--create-for-user=65534" : "");
  CHECK(needs_qemu_user(mounted.path + "/disk") == is_squashed);
  CHECK(fs::is_empty(exported.path));
}

TEST_CASE("A link of root on a shared file system may lead only to a file of that file system") {
  namespace fs = std::filesystem;
  const test::TemporaryFolder job, host, exported, mounted;
  const auto mount = mount_shared(exported.path, mounted.path);
  const bool stays = GENERATE(false, true);
  const std::string other = (stays ? mounted : host).path + "/disk";
  std::ofstream(other) << "data";
  std::string path = mounted.path + "/link";
  SECTION("the file is a link") {
    fs::create_symlink(other, path);
  }
  SECTION("its directory is a link") {
    fs::create_symlink(fs::path(other).parent_path(), path);
    path += "/disk";
  }
  SECTION("a local link leads to the link") {
    fs::create_symlink(other, path);
    fs::create_symlink(path, host.path + "/link");
    path = host.path + "/link";
  }
  const block::JobOptions options;
  libvirt::CallCounter calls;
  libvirt::Session session("test:///default", calls);
  const block::JobContext context{
      .options = options, .session = session, .directory = job.path, .cancelled = [] {
        return false;
      }};
  const block::DiskImage image{
      "vda", "raw", path, {{"driver", "raw"}, {"file", {{"driver", "file"}, {"filename", path}}}}};
  CHECK(block::create_image(context, {.image = image, .overwrite = true}, kDeltaBlock).ok() ==
        stays);
  CHECK((Bench::read(other) == (stays ? std::string(kDeltaBlock, '\0') : "data")));
}

TEST_CASE("A seeded replica receives only the differences, and is no point before them") {
  Bench bench("qcow2");
  const std::string password = bench.folder.path + "/key";
  bench.seed = backup::seed_disks;
  bench.plan.seed = {"vault", {.location = bench.folder.path + "/vault"}};
  bench.plan.seed->declaration.secrets["password"] = password;
  CHECK(bench.ask(QueryReplica{}).code == DataCode::failed);  // the repository is missing
  bench.stop();

  std::string disk = bench.noise(20 * kDeltaBlock);
  Bench::run({"restic", "--no-cache", "-r", bench.folder.path + "/vault", "-p", password, "init"});
  libvirt::CallCounter calls;
  libvirt::Session session(bench.options.uri, calls);
  const Descriptor lock(::dup(STDERR_FILENO));
  block::JobContext context{bench.options,        session,
                            bench.folder.path,    lock.get(),
                            [] { return false; }, [](std::uint64_t, std::uint64_t) {}};
  back_up(bench, context, disk);

  REQUIRE(bench.ask(QueryReplica{}).code == DataCode::ok);
  CHECK(bench.activate().error);
  disk.replace(3 * kDeltaBlock, 7, "changed");
  bench.replicate({{"vda", disk}});
  CHECK(bench.blocks_sent == 1);
  REQUIRE_FALSE(bench.activate().error);
  CHECK((bench.read_disk("vda") == disk));
}

struct LoopDevice {
  explicit LoopDevice(const std::string& file, std::vector<std::string> command = {}) {
    command.insert(command.begin(), {"losetup", "--find", "--show", file});
    const auto ran = run_tool(command, Bench::kTimeout, ToolStderr::captured);
    REQUIRE((ran && ran.value().succeeded));
    path = trimmed(ran.value().output);
  }
  ~LoopDevice() {
    CHECK(run_tool({"losetup", "--detach", path}, Bench::kTimeout, ToolStderr::captured));
  }

  std::string path;
};

TEST_CASE("Loop devices are the same storage only if they show the same bytes without a cache") {
  const test::TemporaryFolder folder;
  const std::string file = folder.path + "/one";
  for (const char* name : {"/one", "/two"}) {
    std::ofstream(folder.path + name) << std::string(1U << 20, '\0');
  }
  readiness::PathChecks checks;
  const auto identity = [&](const LoopDevice& loop) {
    return checks.check({loop.path, true}).identity;
  };
  const std::string direct = "--direct-io=on";
  const LoopDevice first(file, {direct});
  const auto compare = [&](const LoopDevice& other) {
    return compare_storage(identity(first).value(), identity(other).value());
  };
  CHECK(compare(LoopDevice(file, {direct})) == CheckCause::none);
  CHECK(compare(LoopDevice(file, {direct, "--offset=4096"})) == CheckCause::different_storage);
  CHECK(compare(LoopDevice(folder.path + "/two", {direct})) == CheckCause::different_storage);
  CHECK(checks.check({first.path, true}).cause == CheckCause::none);
  CHECK(checks.check({LoopDevice(file).path, true}).cause == CheckCause::storage_unproven);
  std::filesystem::resize_file(file, 2U << 20);
  CHECK(checks.check({first.path, true}).cause == CheckCause::storage_unproven);
  // The kernel now reports the name "one (deleted)", which must not identify the device.
  std::filesystem::remove(file);
  std::filesystem::rename(folder.path + "/two", file + " (deleted)");
  CHECK_FALSE(identity(first));
}

TEST_CASE("A block device becomes a replica only if it begins with zeros and is large enough") {
  Bench bench;
  const std::string file = bench.folder.path + "/device";
  const bool is_blank = GENERATE(true, false);
  const std::string before = std::string(1U << 20, is_blank ? '\0' : 'x') + bench.noise(1U << 20);
  std::ofstream(file) << before;
  const LoopDevice device(file);
  std::filesystem::create_symlink(device.path, bench.path("vda"));
  CHECK(bench.send({{"vda", "data"}}).code == DataCode::failed);  // it is declared as a file
  bench.stop();
  bench.plan.site.allow_paths = {device.path};
  bench.kept().vm.xml = "<domain type='qemu'><devices><disk type='block'><source dev='" +
                        device.path + "'/><target dev='vda'/></disk></devices></domain>";
  std::string disk = bench.noise(kDeltaBlock) + std::string(20 * kDeltaBlock, '\0');
  if (!is_blank) {
    CHECK(bench.send({{"vda", disk}}).code == DataCode::failed);
    CHECK((Bench::read(file) == before));
    return;
  }
  bench.replicate({{"vda", disk}});
  disk.resize(before.size());  // the old content of the device must not show
  bench.replicate({{"vda", disk}});
  CHECK(bench.send({{"vda", disk + disk}}).code == DataCode::failed);
  REQUIRE_FALSE(bench.activate().error);
  CHECK((Bench::read(file) == disk));
}

TEST_CASE("A block device passes to another disk, unless the minimum age keeps its points") {
  Bench bench;
  const std::string file = bench.folder.path + "/device";
  std::ofstream(file) << std::string(1U << 20, '\0');
  const LoopDevice device(file);
  bench.plan.site.allow_paths = {device.path};
  bench.plan.site.min_point_age = std::chrono::hours(1);
  bench.kept().vm.xml = "<domain type='qemu'><devices><disk type='block'><source dev='" +
                        device.path + "'/><target dev='vda'/></disk></devices></domain>";
  bench.replicate({{"vda", bench.noise(1U << 20)}});
  bench.targets["other"] = "vda";
  const std::string disk = bench.noise(1U << 20);
  CHECK(bench.send({{"other", disk}}).code == DataCode::failed);
  CHECK(bench.content().newest().disks.contains(test::key_of_disk("vda")));
  bench.plan.site.allow_point_loss = {"shop"};
  bench.configure();
  Bench::await([&] { return bench.send({{"other", disk}}).code == DataCode::ok; });
  REQUIRE_FALSE(bench.activate().error);
  CHECK((Bench::read(file) == disk));
}

TEST_CASE("A block device returns to a point from before it was shrunk and overwritten") {
  Bench bench;
  const std::string file = bench.folder.path + "/device";
  std::ofstream(file) << std::string(2U << 20, '\0');
  const LoopDevice device(file);
  bench.plan.site.allow_paths = {device.path};
  bench.kept().vm.xml = "<domain type='qemu'><devices><disk type='block'><source dev='" +
                        device.path + "'/><target dev='vda'/></disk></devices></domain>";
  const std::string disk = bench.noise(2U << 20);
  const ClusterTime first = bench.replicate({{"vda", disk}});
  bench.replicate({{"vda", bench.noise(kDeltaBlock)}});
  bench.time = Bench::now();
  bench.replicate({{"vda", bench.noise(kDeltaBlock) + std::string(kDeltaBlock, '\0')}});
  Bench::await([&] { return bench.content().record.applied == 3; });
  REQUIRE(bench.activate(first).point == first);
  CHECK((Bench::read(file) == disk));
}

struct SmallFileSystem {
  explicit SmallFileSystem(std::string directory) : path(std::move(directory)) {
    std::filesystem::create_directory(path);
    Bench::run({"mount", "-t", "tmpfs", "-o", "size=5m,mode=700", "none", path});
  }
  ~SmallFileSystem() {
    CHECK(run_tool({"umount", "--lazy", path}, Bench::kTimeout, ToolStderr::captured));
  }

  std::string path;
};

TEST_CASE("A sender learns that the journal's file system is full, and continues when it is not") {
  Bench bench;
  const SmallFileSystem journal(bench.plan.site.journal_dir);
  bench.plan.site.journal_size = 1;
  bench.plan.declaration.rpo = std::chrono::hours(1);
  const ClusterTime first = bench.replicate({{"vda", bench.noise(6U << 20)}}, 4);
  const std::string disk = bench.noise(6U << 20);
  CHECK(bench.send({{"vda", disk}}, 4).code == DataCode::journal_full);
  const DataReply refusal = bench.ask(QueryReplica{});
  CHECK(refusal.code == DataCode::journal_full);
  CHECK(refusal.status.next_part > 4);
  CHECK(bench.observed()->newest == first);
  CHECK_FALSE(bench.observed()->error.empty());
  Bench::run({"mount", "-o", "remount,size=20m", journal.path});
  CHECK(bench.ask(QueryReplica{}).status.next_part == refusal.status.next_part);
  bench.replicate({{"vda", disk}}, 4);
  REQUIRE_FALSE(bench.activate().error);
  CHECK((bench.read_disk("vda") == disk));
}

TEST_CASE("A delta that has filled the journal's file system gives way to a smaller one") {
  Bench bench;
  const SmallFileSystem journal(bench.plan.site.journal_dir);
  bench.plan.site.journal_size = 1;
  bench.plan.declaration.rpo = Duration(1000);
  std::string disk = bench.noise(6U << 20);
  const ClusterTime first = bench.replicate({{"vda", disk}}, 4);
  REQUIRE(bench.send({{"vda", bench.noise(6U << 20)}}, 4).code == DataCode::journal_full);
  Bench::await([&] { return bench.ask(QueryReplica{}).code == DataCode::ok; });
  CHECK(bench.ask(QueryReplica{}).status.upload.empty());
  CHECK(bench.observed()->newest == first);
  disk.replace(0, 1U << 20, bench.noise(1U << 20));
  bench.replicate({{"vda", disk}}, 4);
  REQUIRE_FALSE(bench.activate().error);
  CHECK((bench.read_disk("vda") == disk));
}

}  // namespace
}  // namespace clusterd::site::replica_storage
