// BootTest boots isolated copies of VMs in their start order, and runs their health checks
// (docs/design/backups.md#isolated-tests). A restore test has one copy, and the test of a recovery
// plan has several.
#pragma once

#include <atomic>
#include <deque>
#include <future>

#include "clusterd/model/data/site_test.h"
#include "resource-agents/block/copy/test_copy.h"
#include "resource-agents/block/copy/test_network.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/job/job_context.h"
#include "resource-agents/libvirt/inventory/helper_domains.h"

namespace clusterd::block {

// The point from which a copy boots.
struct CopySource {
  std::string xml;
  FirmwareContents firmware;
  std::map<std::string, TestDisk> disks;  // by target
  std::string passphrase{};               // of their overlays, from temporary_passphrase()
};

struct CopyOutcome {
  SiteTestOutcome outcome = SiteTestOutcome::aborted;
  std::string detail;
  std::vector<TestedCheck> checks;
};

// A copy passes only if every check has run and passed.
[[nodiscard]] CopyOutcome outcome_of(const std::vector<TestedCheck>& checks);

// Fails if this host has less than `bytes` of available memory.
[[nodiscard]] Status check_memory_for_copies(std::uint64_t bytes);

// Connects to libvirt, and returns the user as which copies run. Fails without a connection.
[[nodiscard]] Result<uid_t> user_of_copies(JobContext& context);

// For the job's thread only, which also calls the hooks. Every call can block.
class BootTest {
 public:
  struct Hooks {
    // Provides the point of the copy with this index, just before it boots.
    std::function<Result<CopySource>(std::size_t)> source;
    std::function<Duration()> time_left;                // for the checks of a copy that starts now
    std::function<Status()> check_sources = ok_status;  // a failure interrupts the test
    std::function<void(std::uint32_t done)> progress = [](std::uint32_t) {};
  };

  struct Copy {
    ~Copy() { abandoned = true; }

    VmToTest vm;
    libvirt::HelperIdentity identity;
    TestCopy devices;
    libvirt::Domain domain;  // transient
    TestedVm result;         // without `started_after` if its domain could not be created
    std::vector<TestedCheck> checks;
    std::optional<Duration> done_after;  // from the start of the test
    std::atomic<bool> abandoned{false};  // ends the checks
    std::future<CopyOutcome> checking;   // has a thread, which uses the network
  };

  // libvirt keeps a log file for each name, so all copies of a VM for one `purpose` share a name.
  // `network` must outlive the test.
  BootTest(JobContext& context, const std::string& purpose, const std::vector<VmToTest>& vms,
           TestNetwork& network, Hooks hooks);

  // Returns when every copy has its result, or with the failure of supervise(). The network must
  // have been created. The copies continue to run.
  [[nodiscard]] Status run();
  // Fails if the test must end without a result. interruption() then returns the cause.
  [[nodiscard]] Status supervise();
  // Gives the copy its result. The failure counts against it only if the test is undisturbed.
  void fail(Copy& copy, const std::string& detail);
  // Destroys the copy's domain, if there is one. Waits for a libvirtd that is restarting, because
  // its domains outlive it.
  [[nodiscard]] Status remove(Copy& copy);

  [[nodiscard]] BackupError interruption() const { return interruption_; }
  [[nodiscard]] std::deque<Copy>& copies() { return copies_; }  // in the order of `vms`

 private:
  [[nodiscard]] Duration elapsed() const;
  void try_to_start(std::size_t index);
  [[nodiscard]] Status create(Copy& copy, const CopySource& source);
  [[nodiscard]] Status start(Copy& copy, const CopySource& source);
  void finish(Copy& copy, CopyOutcome checked);
  [[nodiscard]] Status try_to_remove(const libvirt::HelperIdentity& identity);

  JobContext& context_;
  TestNetwork& network_;
  const Hooks hooks_;
  const libvirt::Clock::time_point begun_ = libvirt::Clock::now();
  BackupError interruption_ = BackupError::other;
  std::uint32_t done_ = 0;
  std::deque<Copy> copies_;
};

}  // namespace clusterd::block
