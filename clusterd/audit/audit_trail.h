// AuditTrail: records the privileged requests that this node receives
// (docs/design/access.md#the-audit-trail).
//
// Any thread may call it, unless noted otherwise, and no call blocks. A worker does all I/O. All
// callbacks run on the main loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/audit/describe.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/audit.h"

namespace clusterd::audit {

struct TrailOptions {
  std::string file;
  std::string node;  // this node's name
  // Receives each record as JSON, on the worker's thread, possibly after the trail's destruction.
  std::function<void(const std::string&)> system_log = [](const std::string&) {};
  std::function<void()> on_alarm = [] {};       // alarm() has changed
  std::uint64_t pool_bytes = 32 * 1024 * 1024;  // for each class of records
  Duration interval{10'000};                    // of the rate limit, and of retries
  Duration min_age =
      std::chrono::days(7);  // of an operator's accepted request, before its deletion
  // Frees disk space after a failed write, and returns whether it could. Called like `system_log`.
  std::function<bool()> make_room = [] { return false; };
  // Files that exist while records wait for the disk, so that the next daemon learns of their loss.
  // They should be on different file systems.
  std::vector<std::string> unsaved_marks{};
};

struct Record;
class RecordWriter;

class AuditTrail final : public Audit {
 public:
  static constexpr std::uint64_t kDenialsPerSource = 30;  // in one interval
  // In one interval. With two lines each, they stay below journald's default rate limit.
  static constexpr std::uint64_t kRequestsPerOperator = 1000;
  using Done = std::function<void(const ControlReply&)>;

  // Call it on the loop's thread. The loop must not run after the trail's destruction.
  AuditTrail(Loop& loop, TrailOptions options);
  // Tries once more to write the records that have failed, for up to two seconds.
  ~AuditTrail() override;

  // Opens the record of a request, which must be valid if it is a change. `proceed` is called once
  // the write has ended, for an administrator after two seconds at the latest, and never after
  // abandon(). If too many requests are waiting, or an operator has reached a limit, returns the
  // reply for the client instead.
  [[nodiscard]] std::optional<ControlReply> begin(ClientId client, const AuditActor& actor,
                                                  ControlRequest request,
                                                  std::function<void(ControlRequest)> proceed);
  // Adds a reply to the open record of `client`, if there is one. A final reply closes the record.
  void finish(ClientId client, const ControlReply& reply);
  // Closes the record of a client that has left, and calls `then`. Returns false and does neither
  // if the client has no open record.
  bool abandon(ClientId client, std::function<void()> then);
  // Records a request that was rejected before begin(). The rate limit of deny() applies.
  void reject(const AuditActor& actor, const ControlRequest& request, const ControlReply& reply);
  void record(AuditActor actor, AuditAction action, const ControlReply& outcome) override;
  void deny(AuditActor actor, AuditAction action, const Notice& reason) override;

  // Serve the two requests. If too many are waiting, they call `done` at once.
  void report(AuditActor actor, const ReportAction& request, Done done);
  void query(ClientId client, GetAudit wanted, Done done);

  // Sets the configuration with which later changes are compared.
  void set_configuration(const Configuration& config);
  // Main loop only.
  [[nodiscard]] const std::optional<Notice>& alarm() const { return alarm_; }

 private:
  struct Open {
    std::shared_ptr<Record> record;  // only the worker accesses its content
    std::vector<Notice> progress{};
  };
  struct Source {
    AuditActor actor;
    std::uint64_t denials = 0;
    std::map<std::string, std::uint64_t> counted{};  // beyond the limit, by origin; "": others
  };
  using Job = std::function<Worker::Completion(RecordWriter&)>;

  void submit(Job job);
  [[nodiscard]] bool try_submit(const AuditActor& actor, Job job);
  [[nodiscard]] bool admit_denial(const AuditActor& actor);
  void close(std::shared_ptr<Record> record, const ControlReply& reply);
  [[nodiscard]] std::optional<ControlReply> limit_operator(const AuditActor& actor);
  void record_flood(const Source& source);
  void end_interval();
  void set_alarm(const std::optional<Notice>& alarm);

  Loop& loop_;
  const TrailOptions options_;
  std::optional<Notice> alarm_;
  bool interval_pending_ = false;  // the worker has not reached the end of the last interval
  std::mutex mutex_;               // guards the next six
  std::map<ClientId, Open> open_;
  std::map<std::string, std::size_t> waiting_;     // jobs by user; "": administrators
  std::map<std::string, Source> sources_;          // of the denials in this interval
  std::map<std::string, std::uint64_t> requests_;  // of each operator in this interval
  std::map<std::string, ClusterTime> full_;        // see RecordWriter::full()
  std::shared_ptr<const Configuration> config_ = std::make_shared<Configuration>();
  const std::shared_ptr<RecordWriter> writer_;
  Worker worker_;
};

}  // namespace clusterd::audit
