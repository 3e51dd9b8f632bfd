// Runs volume jobs with QEMU's real tools, for images that are broken or change. Needs root.
#include "resource-agents/volumes/image_check.h"

#include "clusterd/os/image_file.h"
#include "resource-agents/volumes/volume_job.h"
#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::volumes::image_check_test {
namespace {

namespace fs = std::filesystem;
using Tools = test::ReplicaBench;
using enum VolumeOutcome;

struct Bench {
  Bench() {
    options.min_free_space = 0;
    std::ofstream(raw) << content;
    Tools::run({"qemu-img", "convert", "-fraw", "-Oqcow2", raw, qcow2});
  }

  [[nodiscard]] VolumeOutcome copy(const std::string& image) {
    job.order.content.image = image;
    const VolumeJobEnded ended = run_volume_job(context, job);
    UNSCOPED_INFO(ended.detail);
    if (ended.outcome != created) CHECK(fs::is_empty(storage.path));
    return ended.outcome;
  }
  [[nodiscard]] VolumeOutcome use(const std::string& file, const std::string& name) {
    fs::copy(file, storage.path + "/" + name, fs::copy_options::overwrite_existing);
    job.order.volume.name = name;
    job.may_create = false;
    job.may_exist = true;
    return run_volume_job(context, job).outcome;
  }
  [[nodiscard]] std::string copied() const {
    Tools::run({"qemu-img", "convert", "-fqcow2", storage.path + "/new.qcow2", home.path + "/new"});
    return Tools::read(home.path + "/new");
  }
  static void overwrite(const std::string& path, std::streamoff at, const std::string& bytes) {
    std::fstream file(path, std::ios::in | std::ios::out);
    REQUIRE((file.seekp(at) << bytes));
  }

  test::TemporaryFolder scratch;
  test::TemporaryFolder storage;
  test::TemporaryFolder home;
  const std::string raw = home.path + "/disk.raw";
  const std::string qcow2 = home.path + "/disk.qcow2";
  const std::string content = std::string(1U << 20, 'c').replace(510, 2, "\x55\xaa");
  block::JobOptions options;
  libvirt::CallCounter calls;
  libvirt::Session session{"test:///default", calls};
  block::JobContext context{.options = options,
                            .session = session,
                            .directory = scratch.path,
                            .cancelled = [] { return false; },
                            .progress = [](std::uint64_t, std::uint64_t) {}};
  RunVolumeJob job{
      .op = {}, .order = {.volume = {"shared", "new.qcow2"}}, .pool = {.directory = storage.path}};
};

// The positions in a new image with clusters of 64 KiB.
constexpr std::streamoff kRefcounts = 2 * 65536;
constexpr std::streamoff kSecondLevel = 4 * 65536;

TEST_CASE_METHOD(Bench, "A sound image is copied, also with leaked clusters") {
  overwrite(qcow2, kSecondLevel + 15 * 8, std::string(8, '\0'));
  const bool is_raw = GENERATE(false, true);
  REQUIRE(copy(is_raw ? raw : qcow2) == created);
  CHECK(
      (copied() == (is_raw ? content : content.substr(0, 15 * 65536) + std::string(65536, '\0'))));
}

TEST_CASE_METHOD(Bench, "A broken qcow2 image leaves no volume") {
  SECTION("its last byte is missing") {
    fs::resize_file(qcow2, fs::file_size(qcow2) - 1);
  }
  SECTION("only qemu-img finds the damage") {
    overwrite(qcow2, kRefcounts + 10, std::string(8, '\0'));
  }
  SECTION("the download has reserved the whole file, and has written only its start") {
    const auto size = fs::file_size(qcow2);
    fs::resize_file(qcow2, kSecondLevel);
    fs::resize_file(qcow2, size);
  }
  SECTION("it has a backing file") {
    Tools::run({"qemu-img", "create", "-fqcow2", "-Fraw", "-b", raw, qcow2});
  }
  SECTION("it has a data file") {
    Tools::run({"qemu-img", "create", "-fqcow2", "-odata_file=" + raw, qcow2, "1M"});
  }
  CHECK(inspect_source_image(context, qcow2, {}).cause == CheckCause::rejected);
  CHECK(copy(qcow2) == failed);
}

TEST_CASE_METHOD(Bench, "A disk that is declared as raw keeps the qcow2 header of its guest") {
  job.order.format = ImageFormat::raw;
  REQUIRE(copy(qcow2) == created);
  CHECK((copied() == Tools::read(qcow2)));
}

TEST_CASE_METHOD(Bench, "A job copies only the planned file, or an exact copy") {
  job.order.fingerprint = fingerprint_local_image(raw, false).value();
  const std::string other = home.path + "/other.raw";
  fs::copy(raw, other);
  SECTION("it is the same file") {
    job.order.fingerprint.content = {};
    CHECK(copy(raw) == created);
  }
  SECTION("it is a copy") {
    CHECK(copy(other) == created);
  }
  SECTION("it may be a copy") {
    job.order.fingerprint.content = {};
    CHECK(copy(other) == unable);
  }
  SECTION("one byte has changed, but neither the size nor the date") {
    const auto date = fs::last_write_time(raw);
    overwrite(raw, 700000, "x");
    fs::last_write_time(raw, date);
    CHECK(copy(raw) == unable);
  }
}

TEST_CASE_METHOD(Bench, "An image that changes during the copy leaves no volume") {
  const std::string& image = GENERATE(false, true) ? raw : qcow2;
  context.progress = [&](std::uint64_t, std::uint64_t) { overwrite(image, 700000, "x"); };
  CHECK(copy(image) == failed);
}

TEST_CASE_METHOD(Bench, "A remembered result ends when the file changes") {
  Tools::await([&] { return ImageFile::open(qcow2).value().shows_changes(); });
  REQUIRE(inspect_source_image(context, qcow2, {}).size == content.size());
  CHECK(inspect_source_image(context, qcow2, ImageFormat::raw).size == fs::file_size(qcow2));
  overwrite(qcow2, kRefcounts + 10, std::string(8, '\0'));
  CHECK(copy(qcow2) == failed);
}

TEST_CASE_METHOD(Bench, "An existing volume is checked, unless a VM has used it") {
  const std::string vmdk = home.path + "/disk.vmdk";
  Tools::run({"qemu-img", "convert", "-fraw", "-Ovmdk", raw, vmdk});
  CHECK(use(qcow2, "sound.qcow2") == found);
  CHECK(use(raw, "sound.raw") == found);
  CHECK(use(qcow2, "misnamed.img") == failed);
  fs::resize_file(qcow2, fs::file_size(qcow2) - 1);
  CHECK(use(qcow2, "short.qcow2") == failed);
  CHECK(use(vmdk, "export.vmdk") == failed);
  SECTION("it is declared as raw") {
    job.order.format = ImageFormat::raw;
    CHECK(use(qcow2, "misnamed.img") == found);
  }
  SECTION("the cluster is rebuilt") {
    job.order.may_exist = true;
    CHECK(use(qcow2, "short.qcow2") == found);
    CHECK(use(qcow2, "misnamed.img") == failed);
  }
  SECTION("the cluster knows the disk") {
    job.has_existed = true;
  }
  CHECK(use(vmdk, "export.vmdk") == found);
}

}  // namespace
}  // namespace clusterd::volumes::image_check_test
