// Describes the backup part of the status.
#include "clusterd/codec/json_object.h"
#include "clusterd/codec/json_points.h"

namespace clusterd {

void describe(JsonObject& out, const BackupProgress& progress) {
  out("done", progress.done);
  out("total", progress.total);
}

static void describe(JsonObject& out, const TestedCheck& check) {
  out("name", check.name);
  out("result", check.outcome);
  out("detail", or_null(check.detail));
}

static void describe(JsonObject& out, const DiskDifference& difference) {
  out("disk", difference.disk);
  out("offset", difference.offset);
  out("bytes", difference.bytes);
}

static void describe(JsonObject& out, const ReadBack& read) {
  out("bytes", read.bytes, "Read from the repository, and found intact.");
  out("total", read.total, "The data of the point, without its holes.");
}

void describe(JsonObject& out, const PointDisk& disk) {
  out("id", to_string(disk.id));
  out("target", disk.target);
  out("size", disk.size, "In bytes. 0 unless the disk is stored.");
  out("state", disk.state);
}

static void describe(JsonObject& out, const RestorePointReport& point) {
  out.component("RestorePoint");
  out("repository", point.repository);
  out("id", point.id, "A copy in another repository has the same id.");
  out("vm", point.vm);
  out("uuid", point.uuid, "The UUID of the VM.");
  out("name", or_null(point.name));
  out("time", point.time);
  out("consistency", point.consistency);
  out("size", point.size);
  out("disks", point.disks);
  out("complete", missing_targets(point.disks).empty(), "False if a disk is missing.");
  out("bytes_read", point.bytes_read);
  out("bytes_added", point.bytes_added);
  out("snapshot", point.snapshot, "restic's id of the data.");
}

void describe(JsonObject& out, const RestorePointList& list) {
  out.component("RestorePoints");
  out("points", list.points, "The oldest first, for each repository.");
}

std::string points_json(const RestorePointList& list) {
  return JsonObject::encode(list);
}

static void describe(JsonObject& out, const BackupResult& result) {
  out("error", result.error);
  out("detail", or_null(result.detail));
  out("point", or_null(result.point));
  out("disks", result.disks, "The disks of the point that a backup has stored.");
  out("bytes_read", result.bytes_read);
  out("bytes_written", result.bytes_written);
  out("quiesced", result.quiesced);
  out("frozen_ms", result.frozen_for);
  out("full_read", result.full_read);
  out("bytes_compared", result.bytes_compared);
  out("difference", result.difference);
  out("read_back", result.read_back, "Of a backup or a test. Null if it has compared no data.");
  out("points_removed", result.points_removed);
  out("healthy_after_ms", result.healthy_after);
  out("checks", result.checks);
}

void describe(JsonObject& out, const BackupJobReport& job) {
  out.component("BackupJob", "A backup job. The result is null until it has ended.");
  out("id", job.id);
  out("kind", job.kind);
  out("automatic", job.automatic, "True for a test that `auto_test_every` has scheduled.");
  out("vm", or_null(job.vm));
  out("repository", job.repository);
  out("copy_to", or_null(job.copy_to));
  out("state", job.state);
  out("node", or_null(job.node));
  out("since", job.since);
  out("ended", job.ended);
  out("reason", job.reason);
  out("progress", job.progress);
  out("result", job.result);
}

static void describe(JsonObject& out, const BackupSeriesReport& series) {
  out.component("BackupSeries", "The condition of one kind of recurring job.");
  out("state", series.state);
  out("reason", series.reason);
  out("deadline", series.deadline);
  out("failures", series.failures);
  out("success", series.success);
  out("failure", series.failure);
}

static void describe(JsonObject& out, const BackupTotals& totals) {
  out("backups", totals.backups);
  out("failures", totals.failures);
  out("full_reads", totals.full_reads);
  out("bytes_read", totals.bytes_read);
  out("bytes_written", totals.bytes_written);
}

static void describe(JsonObject& out, const PointsReport& points) {
  out("count", points.count);
  out("verified", points.verified, "When the scan began that has counted the points.");
}

static void describe(JsonObject& out, const VmBackupReport& vm) {
  out("name", vm.name);
  out("repository", or_null(vm.repository));
  out("copy_to", or_null(vm.copy_to));
  out("backup", vm.backup);
  out("test", vm.test);
  out("copy", vm.copy);
  out("next", vm.next);
  out("frozen_since", vm.frozen_since);
  out("totals", vm.totals);
  out("points", vm.points, "The points in `repository`. Null before the first scan.");
  out("copies", vm.copies, "The points in `copy_to`. Null before the first scan.");
}

static void describe(JsonObject& out, const RepositoryNodeReport& node) {
  out("name", node.name);
  out("usable", node.usable, "Null until the node has checked the repository.");
  out("error", node.error);
  out("free_bytes", node.free_bytes);
  out("total_bytes", node.total_bytes, "0 if the space is not known.");
}

static void describe(JsonObject& out, const RepositoryReport& repository) {
  out("name", repository.name);
  out("prune", repository.prune);
  out("check", repository.check);
  out("scan", repository.scan);
  out("nodes", repository.nodes);
  out("blobs", repository.blobs, "The size of the index. Null until a scan has counted it.");
  out("job_memory", repository.job_memory, "The estimate for its largest job, in bytes.");
  out("alarms", repository.alarms);
  out("warnings", repository.warnings);
}

void describe(JsonObject& out, const BackupReport& report) {
  out.component("Backups", "Backups, restore tests and repositories.");
  out("vms", report.vms);
  out("repositories", report.repositories);
  out("jobs", report.jobs);
  out("finished", report.finished);
}

}  // namespace clusterd
