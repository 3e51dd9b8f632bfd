// RecordWriter: writes audit records to the file and to the system log. All calls block, and only
// one thread may make them.
#pragma once

#include <deque>
#include <memory>
#include <optional>

#include "clusterd/adapters/history/audit_file.h"
#include "clusterd/audit/audit_trail.h"

namespace clusterd::audit {

// The classes of records. Each has its own size limit, so a flood in one cannot displace another.
enum class Pool : std::uint8_t { open, administration, operation, reading, rejected, denied };
constexpr auto yaml_values(Pool) {
  return schema::values_up_to<Pool::denied>("open", "administration", "operation", "reading",
                                            "rejected", "denied");
}

struct Record {
  ClusterTime at;
  Pool pool;  // once it is closed
  Json json;
  std::uint64_t id = 0;     // 0: not in the file yet
  bool keeps_pool = false;  // a failure does not move it to Pool::rejected
};

// Returns an open record with the current time. `what` is a result of describe().
[[nodiscard]] std::shared_ptr<Record> make_record(const AuditActor& actor, const Json& what,
                                                  Pool pool);
// Returns the pool for the changes that a user with this role makes.
[[nodiscard]] Pool pool_of_role(const std::string& role);
// Returns the name to which a user's limits apply. It lacks the login name in parentheses, which a
// process without one can choose.
[[nodiscard]] std::string account_of(const std::string& user);

class RecordWriter {
 public:
  explicit RecordWriter(TrailOptions options) : options_(std::move(options)) {}

  // Writes a record that has no outcome yet.
  void open(const std::shared_ptr<Record>& record);
  // Writes a record with its outcome.
  void close(const std::shared_ptr<Record>& record, const ControlReply& outcome);
  // Opens the file if necessary, and writes the records that have failed before. The first time, it
  // also closes the records that an earlier daemon has left open.
  void flush();
  // Returns why some records are not in the file.
  [[nodiscard]] const std::optional<Notice>& alarm() const { return alarm_; }
  // Returns the operators whose share is full of records that must stay, and until when.
  [[nodiscard]] const std::map<std::string, ClusterTime>& full() const { return full_; }

  // Returns the reply to a ReportAction. `record` describes it.
  [[nodiscard]] ControlReply report(std::shared_ptr<Record> record, const ReportAction& request);
  // Returns the reply to a GetAudit. `others` are the names of the other nodes.
  [[nodiscard]] ControlReply query(const GetAudit& wanted, const std::vector<std::string>& others);

 private:
  void write(const std::shared_ptr<Record>& record);
  void log(const Record& record) const;
  [[nodiscard]] Status store(Record& record);
  [[nodiscard]] Status store_gap(const Notice& cause);
  [[nodiscard]] Status store_unsaved();
  [[nodiscard]] Status close_orphans();
  [[nodiscard]] bool has_mark() const;
  void update_marks();

  const TrailOptions options_;
  std::optional<history::AuditFile> file_;
  bool has_orphans_ = true;
  std::deque<std::shared_ptr<Record>> unsaved_;
  std::uint64_t lost_ = 0;  // did not fit into unsaved_
  std::optional<bool>
      inherits_gap_;     // an earlier daemon lost records; empty before the first flush
  bool marked_ = false;  // one of TrailOptions::unsaved_marks exists
  std::optional<Notice> alarm_;
  std::map<std::string, ClusterTime> full_;
};

}  // namespace clusterd::audit
