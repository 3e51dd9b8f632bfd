#include "clusterd/backup/restore_test.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/protocol/point_server.h"
#include "resource-agents/block/copy/boot_test.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/block/image/temporary_encryption.h"

namespace clusterd::backup {
namespace {

Result<block::CopySource> source_of_copy(const block::JobContext& context,
                                         const mover::PointServer& server) {
  const mover::Manifest& point = server.manifest();
  const auto xml = point.files.find(mover::kDomainFile);
  block::CopySource source{xml == point.files.end() ? "" : xml->second, firmware_of(point)};
  const auto passphrase = block::temporary_passphrase(source.xml);
  if (!passphrase) return passphrase.error();
  source.passphrase = passphrase.value();
  for (const mover::ManifestDisk& disk : point.disks) {
    const std::string overlay = context.directory + "/" + disk.target + ".qcow2";
    const Status made = block::create_overlay(overlay, disk.size, source.passphrase);
    if (!made) return made.error();
    source.disks[disk.target] = {overlay, server.socket(disk.target)};
  }
  return source;
}

BackupResult test_only_copy(block::BootTest& test) {
  if (const Status ran = test.run(); !ran) {
    return failed_job(test.interruption(), ran.error().message);
  }
  const block::BootTest::Copy& copy = test.copies().front();
  const TestedVm& tested = copy.result;
  // A copy that could not be created is no evidence against the point.
  if (tested.outcome == SiteTestOutcome::aborted || !tested.started_after) {
    return failed_job(test.interruption(), tested.detail);
  }
  BackupResult result;
  if (tested.outcome == SiteTestOutcome::failed) {
    result = failed_job(BackupError::test_failed, tested.detail);
  } else if (std::ranges::count(copy.checks, TestOutcome::passed, &TestedCheck::outcome) > 0) {
    result.healthy_after = *copy.done_after - *tested.started_after;
  }
  result.checks = copy.checks;
  return result;
}

BackupResult boot_copy(block::JobContext& context, const RunBackupJob& request) {
  const auto user = block::user_of_copies(context);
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
  block::TestNetwork network(block::TestNetwork::Ports::isolated);
  block::BootTest test(
      context, "test", {{request.vm.id, request.vm.name, request.vm.xml, request.health}}, network,
      {[&](std::size_t) { return source_of_copy(context, server); },
       [&] { return request.test_timeout; },
       [&] { return server.alive() ? ok_status() : Status(Error{"clusterd-mover has ended"}); }});
  const Status created = network.create(IpAddress::parse(request.health.address));
  BackupResult result =
      created ? test_only_copy(test) : failed_job(BackupError::other, created.error().message);
  if (const Status removed = test.remove(test.copies().front()); !removed) {
    context.log(fmt::format("Cannot clean up after the restore test of {}: {}", request.vm.name,
                            removed.error().message));
    if (!result.error) result = failed_job(BackupError::other, removed.error().message);
  }
  result.point = server.point().id;
  return result;
}

}  // namespace

BackupResult run_restore_test(block::JobContext& context, const RunBackupJob& request) {
  if (!request.read_for) return boot_copy(context, request);
  // Successive tests of a large point begin at different places.
  const mover::ReadData wanted{request.vm.id.str(), request.point, request.read_for->count(),
                               digest_of(request.job.str()).value};
  const auto outcome = mover::run_mover(mover::repository_of(request.repository), wanted,
                                        mover_options(context), context.cancelled);
  if (const auto* failure = std::get_if<mover::Failure>(&outcome)) return failed_job(*failure);
  const auto& read = std::get<mover::DataRead>(outcome);
  RunBackupJob same_point = request;
  same_point.point = read.point;
  BackupResult result = request.without_copy ? BackupResult{} : boot_copy(context, same_point);
  result.point = read.point;
  result.read_back = ReadBack{read.bytes, read.total};
  return result;
}

}  // namespace clusterd::backup
