// Surveys a directory with images that the real qemu-img has made (V15).
#include <filesystem>
#include <fstream>

#include "resource-agents/volumes/survey.h"
#include "resource-agents/volumes/volume_job.h"
#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::volumes::volume_survey_test {
namespace {

namespace fs = std::filesystem;
using Tools = test::ReplicaBench;

// The VM's disk `top` is outside the storage.
struct Storage {
  Storage() {
    Tools::run({"qemu-img", "create", "-qfqcow2", base, "1M"});
    Tools::run({"qemu-img", "create", "-qfqcow2", storage.path + "/spare.qcow2", "2M"});
    request.pools["nfs"].directory = storage.path;
    request.volumes = {volume, {"nfs", "spare.qcow2"}};
    request.disks[top] = {.has_header = true, .required = true};
  }

  static void overlay(const std::string& path, const std::string& backing) {
    Tools::run({"qemu-img", "create", "-qfqcow2", "-u", "-Fqcow2", "-b", backing, path, "1M"});
  }
  VolumeSurvey survey() { return survey_volumes(session, request).survey; }

  test::TemporaryFolder storage;
  test::TemporaryFolder local;
  const VolumeName volume{"nfs", "base.qcow2"};
  const std::string base = storage.path + "/base.qcow2";
  const std::string top = local.path + "/top";
  SurveyVolumes request;
  libvirt::CallCounter calls;
  libvirt::Session session{"test:///default", calls};
};

using Dependents = std::map<VolumeName, std::string>;

}  // namespace

TEST_CASE_METHOD(Storage, "survey: a disk keeps a volume by any path, and at any depth") {
  SECTION("a backing file") {
    overlay(top, base);
  }
  SECTION("a relative name below two other images") {
    overlay(top, "second");
    overlay(local.path + "/second", "third");
    overlay(local.path + "/third", fs::relative(base, local.path));
  }
  SECTION("a backing file behind a symbolic link") {
    fs::create_symlink(base, local.path + "/golden");
    overlay(top, "golden");
  }
  SECTION("a data file") {
    Tools::run({"qemu-img", "create", "-qfqcow2", "-odata_file=" + base, top, "1M"});
  }
  SECTION("the data file of a backing file") {
    Tools::run({"qemu-img", "create", "-qfqcow2", "-odata_file=" + base, top + "2", "1M"});
    overlay(top, "top2");
  }
  SECTION("a name in JSON") {
    overlay(top + "2", base);
    overlay(top, R"(json:{"file":{"driver":"file","filename":")" + top + R"(2"}})");
  }
  SECTION("a network protocol") {
    overlay(top, "nfs://filer/vms/base.qcow2");
  }
  SECTION("a mount that this node lacks") {
    overlay(top, local.path + "/unmounted/base.qcow2");
  }
  SECTION("the disk is a symbolic link to it") {
    fs::create_symlink(base, top);
  }
  SECTION("another mount shows it with another inode") {
    fs::copy_file(base, local.path + "/base.qcow2");
    fs::last_write_time(local.path + "/base.qcow2", fs::last_write_time(base));
    overlay(top, "base.qcow2");
  }
  CHECK(survey().dependents == Dependents{{volume, top}});
}

TEST_CASE_METHOD(Storage, "survey: a volume is not kept by itself, a namesake or a raw disk") {
  SECTION("the VM has it under its own path") {
    request.disks[base] = {.has_header = true};
    overlay(top, "top");
  }
  SECTION("its own backing file is a missing namesake") {
    overlay(top, "top");
    overlay(base, local.path + "/gone/base.qcow2");
  }
  SECTION("another file has its name") {
    Tools::run({"qemu-img", "create", "-qfqcow2", local.path + "/base.qcow2", "5G"});
    overlay(top, "base.qcow2");
  }
  SECTION("a guest has written a header to its raw disk") {
    overlay(top, base);
    request.disks[top].has_header = false;
  }
  const VolumeSurvey found = survey();
  CHECK(found.dependents.empty());
  CHECK(found.unread.empty());
}

TEST_CASE_METHOD(Storage, "survey: it reports what it could not read") {
  CHECK(survey().unread.at(top).empty());
  SECTION("a backing file is missing") {
    overlay(top, "gone");
  }
  SECTION("another format") {
    Tools::run({"qemu-img", "create", "-qfqed", "-Fqcow2", "-b", base, top});
  }
  CHECK_FALSE(survey().unread.at(top).empty());
  request.volumes = {volume};
  CHECK_FALSE(check_unneeded(session, request));
  request.pools["nfs"].directory += "/unmounted";
  CHECK(survey().unreached.contains("nfs"));
}

TEST_CASE_METHOD(Storage, "survey: it finds stale files, and measures volumes") {
  std::ofstream(storage.path + "/.new.qcow2.partial") << "abc";
  std::ofstream(storage.path + "/notes.partial") << "abc";
  request.unmeasured = {{"nfs", "spare.qcow2"}, {"nfs", "notes.partial"}, {"nfs", "missing"}};
  using Sizes = std::map<VolumeName, std::uint64_t>;
  const VolumesSurveyed found = survey_volumes(session, request);
  CHECK(found.survey.stale_files == Sizes{{{"nfs", ".new.qcow2.partial"}, 3}});
  CHECK(found.sizes == Sizes{{{"nfs", "notes.partial"}, 3}, {{"nfs", "spare.qcow2"}, 2U << 20}});
}

TEST_CASE_METHOD(Storage, "survey: a deletion spares the base of any file in the storage") {
  const std::string foreign = storage.path + "/foreign";
  overlay(foreign, "base.qcow2");
  request.volumes = {volume};
  const block::JobOptions options;
  const block::JobContext context{.options = options, .session = session, .directory = local.path};
  const RunVolumeJob job{
      .order = {VolumeAction::remove, volume}, .pool = request.pools.at("nfs"), .survey = request};
  CHECK(run_volume_job(context, job).outcome == VolumeOutcome::failed);
  CHECK(fs::exists(base));
  fs::remove(foreign);
  CHECK(run_volume_job(context, job).outcome == VolumeOutcome::deleted);
  CHECK_FALSE(fs::exists(base));
}

}  // namespace clusterd::volumes::volume_survey_test
