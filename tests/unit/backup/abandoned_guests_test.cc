// The locks that keep `clusterd --release-guests` and a daemon apart. The lab test
// abandoned_backup.py releases a real guest.
#include "clusterd/backup/abandoned_guests.h"

#include <filesystem>

#include "clusterd/backup/freeze.h"
#include "clusterd/os/try_lock.h"
#include "resource-agents/block/capture/capture_record.h"
#include "resource-agents/block/job/job_directory.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::backup::abandoned_guests_test {
namespace {

struct Bench {
  test::TemporaryFolder folder;
  libvirt::CallCounter calls;
  libvirt::Session session{"test:///default", calls};
  // Every step that calls libvirt fails with this one.
  libvirt::Session unreachable{"qemu:///system?socket=" + folder.path + "/none", calls};
};

TEST_CASE("abandoned guests: a capture is released only while no daemon has its job") {
  Bench bench;
  block::JobDirectory job = block::create_job_directory(bench.folder.path, {}).value();
  REQUIRE(block::write_capture_record(job.path, {VmId{}, "prefix", "point", {"vda"}}));
  CHECK(block::release_abandoned_capture(bench.unreachable, job.path));
  job.lock.reset();
  CHECK_FALSE(block::remove_abandoned_job(bench.session, job.path));
  job.claim.reset();
  CHECK_FALSE(block::release_abandoned_capture(bench.unreachable, job.path));
  CHECK(block::release_abandoned_capture(bench.session, job.path));
  CHECK(block::release_abandoned_capture(bench.unreachable, job.path));
  CHECK(block::read_capture_record(job.path).value());
  CHECK(block::remove_abandoned_job(bench.session, job.path));
  CHECK_FALSE(std::filesystem::exists(job.path));
}

TEST_CASE("abandoned guests: a mark stays while a daemon has it or the guest may be frozen") {
  Bench bench;
  const std::string& run_dir = bench.folder.path;
  const VmId vm{*Uuid::parse("0b1e7c52-6f0a-4c1d-9a55-2d8f3e4a7b01")};
  const auto release = [&] {
    return release_abandoned_guests(run_dir, [](const std::string& line) { FAIL(line); });
  };
  CHECK(release());
  block::JobOptions options;
  options.uri = "test:///default";
  options.run_dir = options.scratch_dir = run_dir;
  REQUIRE(record_job_places(options));
  std::filesystem::create_directory(run_dir + "/frozen");
  Descriptor mark = try_lock(run_dir + "/frozen/" + vm.str(), O_CREAT).value();
  CHECK(release());
  mark.reset();
  CHECK_FALSE(thaw_abandoned_guest(bench.unreachable, run_dir, vm));
  CHECK(marked_guests(run_dir).value() == std::set{vm});
  CHECK(release());  // the domain is gone
  CHECK(marked_guests(run_dir).value().empty());
}

}  // namespace
}  // namespace clusterd::backup::abandoned_guests_test
