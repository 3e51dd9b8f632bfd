#include "clusterd/audit/record_writer.h"

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/audit.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/wall_clock.h"

namespace clusterd::audit {
namespace {

constexpr std::size_t kRecordBytes = 256 * 1024;
// For users other than administrators: the size of a record, and their fraction of a pool's size.
constexpr std::size_t kSmallRecordBytes = 2048;
constexpr std::uint64_t kUserShare = 8;
constexpr std::size_t kLogBytes = 7500;  // rsyslog truncates a message at 8 KiB
constexpr std::size_t kMaxUnsaved = 256;
constexpr const char* kInProgress = "in_progress";
constexpr auto kOutcomes = schema::values_up_to<enum_last(ReplyCode{})>(
    "done", "rejected", "rejected", "unavailable", "unknown");

Json text_or_null(const std::string& text) {
  return text.empty() ? Json() : Json(sanitize_line(text, limits::kName));
}

void set_outcome(Record& record, const ControlReply& outcome) {
  if (!outcome.notices.empty() && outcome.notices.front() == notice::access_denied) {
    record.pool = Pool::denied;
  }
  const bool denied = record.pool == Pool::denied;
  const bool failed = outcome.code != ReplyCode::done && outcome.code != ReplyCode::unknown;
  if (failed && !denied && !record.keeps_pool) record.pool = Pool::rejected;
  record.json["outcome"] = denied ? "denied" : kOutcomes[static_cast<std::size_t>(outcome.code)];
  record.json["notices"] = notice_json(outcome.notices);
}

// Returns the code of the reason for a denial. Its client cannot invent further ones.
std::string anonymous_class(const Record& record) {
  return record.json.value(Json::json_pointer("/notices/0/code"), std::string());
}

// A row that has been damaged on the disk becomes a gap.
Record read_record(const history::AuditRow& row) {
  Json json = Json::parse(row.json, nullptr, false);
  if (!json.is_object()) json = make_record({}, describe(AuditAction{"gap"}), {})->json;
  json["id"] = row.id;
  const Pool pool = pool_of_role(json["role"].is_string() ? json["role"].get<std::string>() : "");
  return {row.at, pool, std::move(json), row.id};
}

}  // namespace

std::shared_ptr<Record> make_record(const AuditActor& actor, const Json& what, Pool pool) {
  const ClusterTime now = wall_now();
  Json json{{"id", nullptr},
            {"node", nullptr},
            {"at", format_time(now)},
            {"user", text_or_null(actor.user)},
            {"role", text_or_null(actor.role)},
            {"interface", text_or_null(actor.interface)},
            {"origin", text_or_null(actor.origin)},
            {"outcome", kInProgress}};
  json.update(what);
  json["notices"] = Json::array();
  return std::make_shared<Record>(Record{now, pool, std::move(json)});
}

Pool pool_of_role(const std::string& role) {
  return role == yaml_value(Role::administrator) ? Pool::administration : Pool::operation;
}

std::string account_of(const std::string& user) {
  return user.substr(0, user.find(" ("));
}

void RecordWriter::open(const std::shared_ptr<Record>& record) {
  record->json = Json::parse(encode_record(std::move(record->json), kRecordBytes));
  write(record);
}

void RecordWriter::close(const std::shared_ptr<Record>& record, const ControlReply& outcome) {
  set_outcome(*record, outcome);
  write(record);
}

void RecordWriter::write(const std::shared_ptr<Record>& record) {
  record->json["node"] = options_.node;
  if (std::ranges::count(unsaved_, record) == 0) unsaved_.push_back(record);
  if (unsaved_.size() > kMaxUnsaved) {
    unsaved_.erase(std::ranges::max_element(unsaved_, {}, &Record::pool));
    ++lost_;
  }
  // A failing write can be slow, so the retry is left to the next flush().
  if (!alarm_) flush();
  update_marks();
  log(*record);
}

void RecordWriter::log(const Record& record) const {
  // The log has more readers than the file, and XML can hold secrets in any element.
  Json line = record.json;
  if (line.contains("changes")) {
    for (Json& change : line["changes"]) change.erase("diff");
  }
  options_.system_log(encode_record(std::move(line), kLogBytes));
}

Status RecordWriter::store(Record& record) {
  const Pool pool = record.json["outcome"] == kInProgress ? Pool::open : record.pool;
  const bool administers = record.json["role"] == std::string(yaml_value(Role::administrator));
  history::AuditRow row{record.id,
                        encode_record(record.json, administers ? kRecordBytes : kSmallRecordBytes),
                        record.at, std::string(yaml_value(pool))};
  history::PoolLimit limit{options_.pool_bytes};
  const std::string user =
      record.json["user"].is_string() ? account_of(record.json.value("user", "")) : "";
  if (pool == Pool::denied) {
    // Addresses and subordinate uids are too many for a pool each.
    const bool is_named = !user.empty() && !user.starts_with("uid ");
    limit.group = row.pool;
    row.pool += is_named ? " of " + user : " " + anonymous_class(record);
  } else if (!administers && !user.empty()) {
    // No user can displace the permitted requests of another.
    row.pool += " of " + user;
    limit.bytes /= kUserShare;
  }
  const bool stays =
      pool == Pool::operation && record.json["role"] == std::string(yaml_value(Role::operator_));
  if (stays) limit.min_age = options_.min_age;
  const auto id = file_->store(row, limit, pool != Pool::denied);
  if (!id) return id.error();
  record.json["id"] = record.id = id.value();
  if (!stays) return ok_status();
  const auto until = file_->full_until(row.pool, limit);
  if (!until) return until.error();
  full_.erase(user);
  if (until.value()) full_.emplace(user, *until.value());
  return ok_status();
}

Status RecordWriter::store_gap(const Notice& cause) {
  const auto gap = make_record({}, describe(AuditAction{"gap"}), Pool::administration);
  gap->json["node"] = options_.node;
  set_outcome(*gap, {ReplyCode::unknown, {cause}});
  const Status stored = store(*gap);
  if (stored) log(*gap);
  return stored;
}

Status RecordWriter::close_orphans() {
  while (has_orphans_) {
    const auto page = file_->find({.outcome = kInProgress});
    if (!page) return page.error();
    for (const history::AuditRow& row : page.value().rows) {
      Record record = read_record(row);
      set_outcome(record, {ReplyCode::unknown, {notice::audit_daemon_stopped()}});
      if (const Status stored = store(record); !stored) return stored;
      log(record);
    }
    has_orphans_ = page.value().more;
  }
  return ok_status();
}

Status RecordWriter::store_unsaved() {
  if (!file_) {
    auto opened = history::AuditFile::open(options_.file);
    if (!opened) return opened.error();
    file_ = std::move(opened).value();
    if (file_->was_damaged()) {
      if (Status noted = store_gap(notice::audit_file_damaged(options_.file)); !noted) return noted;
    }
  }
  if (const Status closed = close_orphans(); !closed) return closed;
  if (*inherits_gap_) {
    if (const Status noted = store_gap(notice::audit_records_unsaved()); !noted) return noted;
    inherits_gap_ = false;
  }
  if (lost_ > 0) {
    if (const Status noted = store_gap(notice::audit_records_lost(lost_)); !noted) return noted;
    lost_ = 0;
  }
  for (; !unsaved_.empty(); unsaved_.pop_front()) {
    if (const Status stored = store(*unsaved_.front()); !stored) return stored;
  }
  return ok_status();
}

bool RecordWriter::has_mark() const {
  return std::ranges::any_of(options_.unsaved_marks, [](const std::string& mark) {
    const auto content = read_file(mark);
    return content && content.value();
  });
}

// A mark is empty, so it needs no block of a full disk. If none can be written, the alarm and the
// system log remain, and the next call tries again.
void RecordWriter::update_marks() {
  const bool needed = !unsaved_.empty() || lost_ > 0 || *inherits_gap_;
  if (needed == marked_) return;
  marked_ = false;
  for (const std::string& mark : options_.unsaved_marks) {
    const Status done = needed ? replace_file(mark, "") : remove_file(mark);
    if (done.ok() == needed) marked_ = true;
  }
}

void RecordWriter::flush() {
  if (!inherits_gap_) inherits_gap_ = marked_ = has_mark();
  Status stored = store_unsaved();
  if (!stored && options_.make_room()) {
    file_.reset();
    stored = store_unsaved();
  }
  update_marks();
  alarm_.reset();
  if (stored) return;
  alarm_ = notice::alarm_audit_unwritable(stored.error().in(options_.file).message);
  file_.reset();
}

// Only the process that has opened a record can complete it, and only once.
ControlReply RecordWriter::report(std::shared_ptr<Record> record, const ReportAction& request) {
  const ControlReply unreported{ReplyCode::unknown, {notice::audit_not_reported()}};
  set_outcome(*record, unreported);
  if (request.record && file_) {
    const auto page = file_->find({.before = *request.record + 1, .newest = 1});
    if (page && !page.value().rows.empty()) {
      Record earlier = read_record(page.value().rows.front());
      const auto same = [&](const char* key) { return earlier.json[key] == record->json[key]; };
      if (std::ranges::all_of(std::array{"user", "origin", "action", "notices"}, same)) {
        *record = std::move(earlier);
      }
    }
  }
  close(record, request.record ? ControlReply{request.outcome} : unreported);
  return {ReplyCode::done, {}, std::to_string(record->id)};
}

ControlReply RecordWriter::query(const GetAudit& wanted, const std::vector<std::string>& others) {
  flush();
  const auto page = [&] {
    if (file_) return file_->find(wanted);
    // A file that cannot be written may still be readable.
    auto opened = history::AuditFile::open(options_.file);
    return opened ? std::move(opened).value().find(wanted) : opened.error();
  }();
  if (!page) {
    return {ReplyCode::rejected, {notice::audit_unreadable(options_.file, page.error().message)}};
  }
  Json records = Json::array();
  for (const history::AuditRow& row : page.value().rows) records.push_back(read_record(row).json);
  std::vector<Notice> notices{notice::audit_scope(options_.node, others)};
  if (page.value().more) notices.push_back(notice::audit_more(page.value().rows.front().id));
  for (const auto& [pool, until] : page.value().expired) {
    notices.push_back(notice::audit_expired(pool, until));
  }
  if (alarm_) notices.push_back(*alarm_);
  const Json reply{{"node", options_.node},
                   {"records", std::move(records)},
                   {"more", page.value().more},
                   {"notices", notice_json(notices)}};
  return {ReplyCode::done, {}, reply.dump(-1, ' ', true, Json::error_handler_t::replace)};
}

}  // namespace clusterd::audit
