// Tests the handover of bitmaps (D5) with a real QEMU. libvirt's QEMU driver runs inside
// this process, so no daemon is needed. The guest has only its firmware, and writes nothing.
#include <filesystem>
#include <fstream>
#include <future>

#include "resource-agents/block/handover/bitmap_carrier.h"
#include "resource-agents/block/handover/handover.h"
#include "resource-agents/libvirt/hypervisor/libvirt_hypervisor.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::block::bitmap_handover_test {
namespace {

constexpr std::uint64_t kDiskSize = 16U << 20;
constexpr Duration kTimeout{60'000};

// A process can have only one embedded driver.
std::string embedded_driver_uri() {
  static const test::TemporaryFolder root;
  std::filesystem::create_directory(root.path + "/etc");
  std::ofstream(root.path + "/etc/qemu.conf")
      << "user = \"+0\"\ngroup = \"+0\"\nsecurity_driver = \"none\"\nstdio_handler = \"file\"\n"
         "cgroup_controllers = []\nnamespaces = []\nremember_owner = 0\n";
  return "qemu:///embed?root=" + root.path;
}

class IgnoredEvents final : public Sink<HypervisorEvent> {
  void on_posted(HypervisorEvent) override {}
};

// A paused guest with a raw disk, as on the target of a migration.
struct Guest {
  Guest() {
    const std::string disk = folder.path + "/vda";
    std::ofstream(disk) << std::string(kDiskSize, '\0');
    const std::string xml =
        "<domain type='qemu'><name>web</name><memory unit='MiB'>16</memory><os>"
        "<type arch='x86_64'>hvm</type></os><devices><disk type='file'><driver type='raw'/>"
        "<source file='" +
        disk + "'/><target dev='vda'/></disk></devices></domain>";
    REQUIRE(session.ensure(libvirt::Clock::now() + kTimeout));
    domain.reset(virDomainCreateXML(session.connection(), xml.c_str(), VIR_DOMAIN_START_PAUSED));
    INFO(libvirt::last_error("cannot create the domain").message);
    REQUIRE(domain);
    vm = libvirt::id_of(domain.get());
  }
  ~Guest() {
    runner->close();
    virDomainDestroy(domain.get());
  }

  libvirt::LibvirtOptions hypervisor_options() const {
    return {.uri = "test:///default", .run_dir = folder.path, .state_dir = folder.path};
  }
  JobOptions job_options() {
    return {.uri = embedded_driver_uri(),
            .scratch_dir = folder.path + "/scratch",
            .run_dir = folder.path,
            .log = [this](const std::string&) {
              std::call_once(first_line, [this] { logged.set_value(); });
            }};
  }

  void resume() const { REQUIRE(virDomainResume(domain.get()) == 0); }
  // Gives QEMU the record of a migration, and returns whether its bitmap is usable then.
  bool receive_record() {
    const std::string name = disk_bitmap_name(kBackupBitmapPrefix, "1", "vda");
    IncomingChanges changes(session, vm, {{"vda", {kDiskSize, {{name, {{1, 2}}}}}}});
    REQUIRE(changes.track());
    const bool completed = changes.complete().ok();
    const BlockNode node = inspect_disks(session, domain.get()).value().nodes.at("vda");
    CHECK(usable_bitmaps(node.bitmaps, kBackupBitmapPrefix, "vda").contains("1") == completed);
    return completed;
  }
  Monitor monitor() { return {session, domain.get()}; }
  std::size_t count_jobs() { return monitor().run("query-jobs", {}).value().size(); }
  std::size_t count_nodes() { return monitor().block_nodes().value().size(); }

  test::TemporaryFolder folder;
  IgnoredEvents events;
  // Runs the event loop that the embedded driver needs.
  libvirt::LibvirtHypervisor hypervisor{hypervisor_options(), events};
  libvirt::CallCounter calls;
  libvirt::Session session{embedded_driver_uri(), calls};
  std::once_flag first_line;
  std::promise<void> logged;
  std::shared_ptr<JobRunner> runner = std::make_shared<JobRunner>(job_options(), hypervisor);
  libvirt::Domain domain;
  VmId vm;
};

// The statistics of virtio-blk are the same whether or not the guest has discarded blocks.
TEST_CASE_METHOD(Guest, "handover: a migration's record counts only before the guest is resumed") {
  const bool resumed = GENERATE(false, true);
  if (resumed) resume();
  CHECK(receive_record() == !resumed);
}

TEST_CASE_METHOD(Guest, "handover: no mirror starts after the end of its operation") {
  REQUIRE(receive_record());
  resume();
  runner->set_cleaned_up();
  const std::size_t nodes = count_nodes();
  JobRunner::Cancelled has_ended = [] { return false; };
  std::size_t mirrors = 0;
  SECTION("the operation is in progress") {
    mirrors = 1;
  }
  SECTION("it ends before the first command") {
    has_ended = [] { return true; };
  }
  SECTION("it ends while the mirror's target is created") {
    has_ended = [&] { return count_nodes() > nodes; };
  }
  OutgoingChanges changes(session, vm);
  REQUIRE(changes.inspect().value());
  REQUIRE(runner->run_job(session, has_ended, [&](JobContext& job) {
    CHECK(changes.begin(job).ok() == (mirrors > 0));
    CHECK(count_jobs() == mirrors);
  }));
  CHECK(count_jobs() == 0);
  CHECK(count_nodes() == nodes);
}

TEST_CASE_METHOD(Guest, "handover: the end of an operation cancels the steps that still wait") {
  REQUIRE(receive_record());
  resume();
  BitmapCarrier carrier;
  carrier.use(runner);  // which delays every job, because it has not cleaned up yet
  const auto ended = carrier.around(DispatchMigration{.vm = vm, .records_changes = true},
                                    [] { return VmOperationEnded{}; });
  CHECK(ended.changed_blocks.empty());
  CHECK(logged.get_future().wait_for(kTimeout) == std::future_status::ready);
}

}  // namespace
}  // namespace clusterd::block::bitmap_handover_test
