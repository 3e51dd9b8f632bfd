#include "resource-agents/backup/restore_test.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "clusterd/base/text.h"
#include "resource-agents/backup/mover_job.h"
#include "resource-agents/backup/protocol/from_model.h"
#include "resource-agents/backup/protocol/point_server.h"
#include "resource-agents/block/copy/copy_domain.h"
#include "resource-agents/block/copy/test_checks.h"
#include "resource-agents/block/image/overlay.h"

namespace clusterd::backup {
namespace {

constexpr Duration kTestConnectTimeout{10000};
constexpr Duration kCopyPollInterval{1000};

class RestoreTest {
 public:
  RestoreTest(block::JobContext& context, const RunBackupJob& request, mover::PointServer& server)
      : context_(context),
        request_(request),
        server_(server),
        domain_(context, "test", request.vm.name) {}

  BackupResult run() {
    std::map<std::string, block::TestDisk> disks;
    for (const mover::ManifestDisk& disk : server_.manifest().disks) {
      const std::string overlay = context_.directory + "/" + disk.target + ".qcow2";
      const Status made = block::create_overlay(overlay, disk.size);
      if (!made) return failed_job(BackupError::other, made.error().message);
      disks[disk.target] = {overlay, server_.socket(disk.target)};
    }
    const mover::Manifest& point = server_.manifest();
    const auto xml = point.files.find(mover::kDomainFile);
    Status created = network_.create(IpAddress::parse(request_.health.address));
    if (created) {
      created = domain_.create(xml == point.files.end() ? "" : xml->second, firmware_of(point),
                               disks, request_.vm.xml, network_);
    }
    if (!created) return failed_job(BackupError::other, created.error().message);
    const auto begun = libvirt::Clock::now();
    if (!domain_.resume()) return libvirt_failure("cannot start the copy");
    const block::TestCopy& copy = domain_.devices();
    auto checks = block::check_copy(
        {domain_.identity().uuid, copy.has_agent, !copy.taps.empty(), request_.health,
         request_.test_timeout, context_.with_agent, [this] { return keep_going(); }},
        network_);
    if (ended_) return *ended_;
    if (!checks) return failed_job(BackupError::other, checks.error().message);
    return evaluate(std::move(checks).value(), copy,
                    std::chrono::duration_cast<Duration>(libvirt::Clock::now() - begun));
  }

  Status remove() { return domain_.remove(); }

 private:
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
    if (const Status room = block::check_room_for_copies(context_); !room) {
      return failed_job(BackupError::scratch_full, room.error().message);
    }
    if (libvirt::Clock::now() < next_poll_) return std::nullopt;
    next_poll_ = libvirt::Clock::now() + kCopyPollInterval;
    if (domain_.exists()) return std::nullopt;
    return libvirt_failure("the copy has stopped before it passed its checks");
  }

  static BackupResult evaluate(std::vector<TestedCheck> checks, const block::TestCopy& copy,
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
        detail += "; the copy lacks or has changed: " + joined(copy.omitted);
      result = failed_job(BackupError::test_failed, detail);
    } else if (first(TestOutcome::passed) != checks.end()) {
      result.healthy_after = took;
    }
    result.checks = std::move(checks);
    return result;
  }

  block::JobContext& context_;
  const RunBackupJob& request_;
  mover::PointServer& server_;
  block::TestNetwork network_{block::TestNetwork::Ports::isolated};
  block::CopyDomain domain_;
  libvirt::Clock::time_point next_poll_;
  std::optional<BackupResult> ended_;  // set if the test ends before its checks
};

}  // namespace

BackupResult run_restore_test(block::JobContext& context, const RunBackupJob& request) {
  const Status connected = context.session.ensure(libvirt::Clock::now() + kTestConnectTimeout);
  // The copy has no security label of its own, so it runs as libvirt's default user.
  const auto user = connected ? block::qemu_uid(context.session, "<domain/>") : connected.error();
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
