#include "resource-agents/backup/restore_test.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <limits>
#include <optional>
#include <thread>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "resource-agents/backup/mover_job.h"
#include "resource-agents/backup/overlay.h"
#include "resource-agents/backup/point_firmware.h"
#include "resource-agents/backup/protocol/from_model.h"
#include "resource-agents/backup/protocol/point_server.h"
#include "resource-agents/backup/test_checks.h"
#include "resource-agents/backup/test_copy.h"
#include "resource-agents/libvirt/domain_xml.h"
#include "resource-agents/libvirt/helper_domains.h"

namespace clusterd::backup {
namespace {

constexpr Duration kTestConnectTimeout{10000};
constexpr Duration kCopyPollInterval{1000};
constexpr int kCopyRemovalTries = 30;

// Returns the host's MemAvailable in bytes, or nullopt if it cannot be read.
std::optional<std::uint64_t> available_memory() {
  std::ifstream file("/proc/meminfo");
  std::string key;
  for (std::uint64_t kibibytes = 0; file >> key >> kibibytes;) {
    if (key == "MemAvailable:") return kibibytes * 1024;
    file.ignore(std::numeric_limits<std::streamsize>::max(), '\n');
  }
  return std::nullopt;
}

class RestoreTest {
 public:
  RestoreTest(JobContext& context, const RunBackupJob& request, mover::PointServer& server)
      : context_(context), request_(request), server_(server) {
    // libvirt keeps a log file for each name, so all tests of a VM use the same one.
    identity_.name = std::string(libvirt::kHelperNamePrefix) + "test-" + request.vm.name;
  }

  BackupResult run() {
    const auto copy = prepare();
    if (!copy) return failed_job(BackupError::other, copy.error().message);
    // The guest must not run before its interfaces have left the host's network namespace.
    domain_.reset(context_.session.call("virDomainCreateXML", [&] {
      return virDomainCreateXML(context_.session.connection(), copy.value().xml.c_str(),
                                VIR_DOMAIN_START_PAUSED | VIR_DOMAIN_START_AUTODESTROY);
    }));
    // No guest code has run yet, so the cause is more likely the host than the point.
    if (!domain_) {
      return failed_job(BackupError::other, libvirt::last_error("cannot start the copy").message);
    }
    const Status isolated =
        network_.create(copy.value().taps, IpAddress::parse(request_.health.address));
    if (!isolated) return failed_job(BackupError::other, isolated.error().message);
    const auto begun = libvirt::Clock::now();
    if (virDomainResume(domain_.get()) < 0) return libvirt_failure("cannot start the copy");
    auto checks = check_copy(
        {identity_.uuid, copy.value().has_agent, !copy.value().taps.empty(), request_.health,
         request_.test_timeout, context_.with_agent, [this] { return keep_going(); }},
        network_);
    if (ended_) return *ended_;
    if (!checks) return failed_job(BackupError::other, checks.error().message);
    return evaluate(std::move(checks).value(), copy.value(),
                    std::chrono::duration_cast<Duration>(libvirt::Clock::now() - begun));
  }

  // Waits for a libvirtd that is restarting, because its domains outlive it.
  Status remove() {
    domain_.reset();
    Status removed = try_to_remove();
    for (int tries = 1; !removed && tries < kCopyRemovalTries && !context_.cancelled(); ++tries) {
      std::this_thread::sleep_for(kCopyPollInterval);
      removed = try_to_remove();
    }
    if (!removed) return removed;
    // libvirt removes the TPM state only of a copy that it has started.
    std::error_code error;
    std::filesystem::remove_all(context_.options.firmware.swtpm_dir + "/" + identity_.uuid.str(),
                                error);
    return error ? Error{"cannot remove the copy's TPM state: " + error.message()} : ok_status();
  }

 private:
  // Removes the copy, or one that an earlier test of this VM has failed to remove.
  Status try_to_remove() {
    Status connected = context_.session.ensure(libvirt::Clock::now() + kTestConnectTimeout);
    if (!connected) return connected;
    const libvirt::Domain found(
        virDomainLookupByName(context_.session.connection(), identity_.name.c_str()));
    if (!found && libvirt::last_error_code() != VIR_ERR_NO_DOMAIN) {
      return libvirt::last_error("cannot look up " + identity_.name);
    }
    if (!found || !libvirt::is_helper_domain(libvirt::id_of(found.get()), identity_.name)) {
      return ok_status();
    }
    return libvirt::remove_helper_domain(context_.session, libvirt::id_of(found.get()));
  }

  Result<TestCopy> prepare() {
    if (Status removed = try_to_remove(); !removed) return removed.error();
    const mover::Manifest& manifest = server_.manifest();
    TestCopyPlan plan{identity_.name,
                      identity_.uuid,
                      context_.options.virt_type,
                      {},
                      context_.directory + "/nvram",
                      "cdt" + identity_.tag + "-",
                      request_.vm.xml};
    for (const mover::ManifestDisk& disk : manifest.disks) {
      const std::string overlay = context_.directory + "/" + disk.target + ".qcow2";
      if (Status made = create_overlay(overlay, disk.size); !made) return made.error();
      plan.disks[disk.target] = {overlay, server_.socket(disk.target)};
    }
    const auto xml = manifest.files.find(mover::kDomainFile);
    auto copy = make_test_copy(xml == manifest.files.end() ? "" : xml->second, plan);
    if (!copy) return copy;
    const std::uint64_t memory = libvirt::read_undeclared_domain(copy.value().xml).size.memory;
    if (const auto available = available_memory(); available && *available < memory) {
      return Error{fmt::format("the copy needs {} of memory, but this host has only {} available",
                               format_size(memory), format_size(*available))};
    }
    const libvirt::FirmwareStore firmware(context_.options.firmware, context_.options.state_dir,
                                          context_.log);
    const Status installed =
        install_firmware(manifest, firmware.paths(plan.uuid, plan.name, copy.value().xml));
    return installed ? copy : installed.error();
  }

  // A failure counts against the point only if libvirt and the point's server were working.
  BackupResult libvirt_failure(const std::string& what) {
    const Error error = libvirt::last_error(what);
    const bool healthy = virConnectIsAlive(context_.session.connection()) == 1 && server_.alive();
    return failed_job(healthy ? BackupError::test_failed : BackupError::interrupted, error.message);
  }

  bool keep_going() {
    ended_ = reason_to_end();
    return !ended_;
  }

  std::optional<BackupResult> reason_to_end() {
    if (context_.cancelled()) return failed_job(BackupError::cancelled, "");
    if (!server_.alive()) return failed_job(BackupError::interrupted, "clusterd-mover has ended");
    // The overlays grow with the copy's writes, and must not fill the host's file system.
    std::error_code error;
    if (std::filesystem::space(context_.directory, error).available <
        context_.options.scratch_reserve) {
      return failed_job(BackupError::scratch_full,
                        context_.options.scratch_dir + " has no room for the writes of the copy");
    }
    if (libvirt::Clock::now() < next_poll_) return std::nullopt;
    next_poll_ = libvirt::Clock::now() + kCopyPollInterval;
    int state = 0;
    if (virDomainGetState(domain_.get(), &state, nullptr, 0) == 0) return std::nullopt;
    return libvirt_failure("the copy has stopped before it passed its checks");
  }

  static BackupResult evaluate(std::vector<TestedCheck> checks, const TestCopy& copy,
                               Duration took) {
    const auto first = [&](TestOutcome outcome) {
      return std::find_if(checks.begin(), checks.end(),
                          [&](const TestedCheck& check) { return check.outcome == outcome; });
    };
    BackupResult result;
    if (const auto failed = first(TestOutcome::failed); failed != checks.end()) {
      std::string detail =
          fmt::format("the check \"{}\" failed: {}", failed->name, std::string(failed->detail));
      if (!copy.omitted.empty())
        detail += "; the copy lacks these devices: " + joined(copy.omitted);
      result = failed_job(BackupError::test_failed, detail);
    } else if (first(TestOutcome::passed) != checks.end()) {
      result.healthy_after = took;
    }
    result.checks = std::move(checks);
    return result;
  }

  JobContext& context_;
  const RunBackupJob& request_;
  mover::PointServer& server_;
  libvirt::HelperIdentity identity_ = libvirt::new_helper_identity("test");
  TestNetwork network_;
  libvirt::Domain domain_;
  libvirt::Clock::time_point next_poll_;
  std::optional<BackupResult> ended_;  // set if the test ends before its checks
};

}  // namespace

BackupResult run_restore_test(JobContext& context, const RunBackupJob& request) {
  const Status connected = context.session.ensure(libvirt::Clock::now() + kTestConnectTimeout);
  // The copy has no security label of its own, so it runs as libvirt's default user.
  const auto user = connected ? qemu_uid(context.session, "<domain/>") : connected.error();
  if (!user) return failed_job(BackupError::other, user.error().message);
  auto started = mover::PointServer::start(mover::repository_of(request.repository),
                                           {.vm = request.vm.id.str(),
                                            .point = request.point,
                                            .directory = context.directory,
                                            .owner = user.value(),
                                            .exclusive = true},
                                           mover_options(context), context.cancelled);
  if (const auto* failure = std::get_if<mover::Failure>(&started)) {
    return mover::failed_result(*failure);
  }
  auto& server = std::get<mover::PointServer>(started);
  RestoreTest test(context, request, server);
  BackupResult result = test.run();
  if (const Status removed = test.remove(); !removed) {
    context.log(fmt::format("Cannot clean up after the restore test of {}: {}", request.vm.name,
                            removed.error().message));
    if (!result.error) result = failed_job(BackupError::other, removed.error().message);
  }
  result.point = server.point().id;
  return result;
}

}  // namespace clusterd::backup
