#include "clusterd/audit/audit_trail.h"

#include "clusterd/audit/record_writer.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/audit.h"
#include "clusterd/notices/web.h"
#include "clusterd/os/wall_clock.h"

namespace clusterd::audit {
namespace {

constexpr std::size_t kMaxWaitingAdministration = 512;
constexpr std::size_t kMaxWaitingOfUser = 128;
// Neither a hung disk nor other users may delay an emergency command for longer.
constexpr Duration kMaxAdministratorWait{2000};
// Further sources of denials share one rate limit. Clients without a user can take only half.
constexpr std::size_t kMaxSources = 16;
constexpr std::size_t kMaxFloodOrigins = 240;  // of one source in one interval
constexpr std::size_t kOriginsPerRecord = 24;

ControlReply busy_reply() {
  return {ReplyCode::unavailable, {notice::audit_busy()}};
}

void do_nothing() {}

}  // namespace

AuditTrail::AuditTrail(Loop& loop, TrailOptions options)
    : loop_(loop),
      options_(std::move(options)),
      writer_(std::make_shared<RecordWriter>(options_)),
      worker_(loop) {
  end_interval();
}

AuditTrail::~AuditTrail() {
  worker_.submit([writer = writer_] {
    writer->flush();
    return do_nothing;
  });
}

// A job may outlive the trail, so only its completion may use `this`.
void AuditTrail::submit(Job job) {
  worker_.submit([this, writer = writer_, job = std::move(job)] {
    Worker::Completion then = job(*writer);
    return [this, alarm = writer->alarm(), full = writer->full(), then = std::move(then)] {
      std::unique_lock<std::mutex> lock(mutex_);
      full_ = full;
      lock.unlock();
      set_alarm(alarm);
      then();
    };
  });
}

bool AuditTrail::try_submit(const AuditActor& actor, Job job) {
  const bool administers = pool_of_role(actor.role) == Pool::administration;
  const std::string key = administers ? "" : actor.role + " " + account_of(actor.user);
  std::unique_lock<std::mutex> lock(mutex_);
  if (waiting_[key] >= (administers ? kMaxWaitingAdministration : kMaxWaitingOfUser)) return false;
  ++waiting_[key];
  lock.unlock();
  submit([this, key, job = std::move(job)](RecordWriter& writer) {
    return [this, key, then = job(writer)] {
      then();
      const std::lock_guard<std::mutex> guard(mutex_);
      if (--waiting_[key] == 0) waiting_.erase(key);
    };
  });
  return true;
}

std::optional<ControlReply> AuditTrail::limit_operator(const AuditActor& actor) {
  if (actor.role != yaml_value(Role::operator_)) return std::nullopt;
  const std::lock_guard<std::mutex> lock(mutex_);
  const auto full = full_.find(account_of(actor.user));
  if (full != full_.end() && wall_now() < full->second) {
    return ControlReply{ReplyCode::unavailable,
                        {notice::audit_quota_used(actor.user, full->second)}};
  }
  if (++requests_[account_of(actor.user)] > kRequestsPerOperator) return busy_reply();
  return std::nullopt;
}

std::optional<ControlReply> AuditTrail::begin(ClientId client, const AuditActor& actor,
                                              ControlRequest request,
                                              std::function<void(ControlRequest)> proceed) {
  if (const auto refusal = limit_operator(actor)) {
    reject(actor, request, *refusal);
    return refusal;
  }
  const bool changes = classify(request).kind == RequestKind::change;
  const Pool pool = pool_of_role(actor.role);
  const auto record = make_record(actor, describe(request),
                                  changes || pool == Pool::operation ? pool : Pool::reading);
  // A command can take effect and still fail, for example a stop that a start overtakes.
  record->keeps_pool = changes && actor.role == yaml_value(Role::operator_);
  const auto shared = std::make_shared<const ControlRequest>(std::move(request));
  std::unique_lock<std::mutex> lock(mutex_);
  open_[client] = {record};
  const auto config = config_;
  lock.unlock();
  // A command whose client has given up must not take effect when a hung disk returns.
  const auto release = [=, this, released = std::make_shared<bool>(false)] {
    std::unique_lock<std::mutex> guard(mutex_);
    if (!open_.contains(client) || std::exchange(*released, true)) return;
    guard.unlock();
    proceed(*shared);
  };
  const auto job = [=](RecordWriter& writer) {
    const auto* apply = std::get_if<ApplyConfiguration>(shared.get());
    if (apply != nullptr && changes) record->json.update(describe_change(*apply, *config));
    writer.open(record);
    return release;
  };
  if (try_submit(actor, job)) {
    if (pool == Pool::administration) {
      loop_.post([this, release] { loop_.add_timer(kMaxAdministratorWait, release); });
    }
    return std::nullopt;
  }
  reject(actor, *shared, busy_reply());
  lock.lock();
  open_.erase(client);
  return busy_reply();
}

void AuditTrail::finish(ClientId client, const ControlReply& reply) {
  const std::lock_guard<std::mutex> lock(mutex_);
  const auto found = open_.find(client);
  if (found == open_.end()) return;
  if (reply.more) {
    found->second.progress = reply.notices;
  } else {
    close(open_.extract(found).mapped().record, reply);
  }
}

bool AuditTrail::abandon(ClientId client, std::function<void()> then) {
  const std::lock_guard<std::mutex> lock(mutex_);
  const auto open = open_.extract(client);
  if (!open) return false;
  ControlReply outcome{ReplyCode::unknown, open.mapped().progress};
  outcome.notices.insert(outcome.notices.begin(), notice::audit_client_gone());
  close(open.mapped().record, outcome);
  loop_.post(std::move(then));
  return true;
}

void AuditTrail::close(std::shared_ptr<Record> record, const ControlReply& reply) {
  submit([record, outcome = ControlReply{reply.code, reply.notices}](RecordWriter& writer) {
    writer.close(record, outcome);
    return do_nothing;
  });
}

bool AuditTrail::admit_denial(const AuditActor& actor) {
  const std::string key = actor.user.empty() ? actor.origin : account_of(actor.user);
  const std::size_t limit = actor.user.empty() ? kMaxSources / 2 : kMaxSources;
  const std::lock_guard<std::mutex> lock(mutex_);
  const bool fits = sources_.size() < limit || sources_.contains(key);
  Source& source = fits ? sources_.try_emplace(key, Source{actor}).first->second : sources_[""];
  if (++source.denials <= kDenialsPerSource) return true;
  // A local user has another pid for each request.
  const std::string& origin = actor.interface == "http" ? actor.origin : key;
  const bool names = source.counted.size() < kMaxFloodOrigins || source.counted.contains(origin);
  ++source.counted[names ? origin : ""];
  return false;
}

void AuditTrail::record_flood(const Source& source) {
  for (auto next = source.counted.begin(); next != source.counted.end();) {
    Json what = describe(AuditAction{"flood"});
    std::uint64_t count = 0;
    for (; next != source.counted.end() && what["targets"].size() < kOriginsPerRecord; ++next) {
      what["targets"].push_back(next->first.empty() ? "others" : next->first);
      count += next->second;
    }
    close(make_record(source.actor, what, Pool::denied),
          {ReplyCode::rejected, {notice::audit_suppressed(count)}});
  }
}

void AuditTrail::reject(const AuditActor& actor, const ControlRequest& request,
                        const ControlReply& reply) {
  if (!admit_denial(actor)) return;
  close(make_record(actor, describe(request), Pool::rejected), reply);
}

void AuditTrail::deny(AuditActor actor, AuditAction action, const Notice& reason) {
  const auto job = [=](RecordWriter& writer) {
    writer.close(make_record(actor, describe(action), Pool::denied),
                 {ReplyCode::rejected, {reason}});
    return do_nothing;
  };
  // The server limits the rate of wrong passwords, and cheaper denials must not hide their origin.
  if (reason == notice::api_login_failed && try_submit(actor, job)) return;
  if (admit_denial(actor)) submit(job);
}

void AuditTrail::record(AuditActor actor, AuditAction action, const ControlReply& outcome) {
  const auto made = make_record(actor, describe(action), Pool::reading);
  const bool queued = try_submit(actor, [made, outcome](RecordWriter& writer) {
    writer.close(made, outcome);
    return do_nothing;
  });
  if (!queued && admit_denial(actor)) close(made, outcome);
}

void AuditTrail::report(AuditActor actor, const ReportAction& request, Done done) {
  actor.interface = "clusterctl";
  const auto made = make_record(actor, describe(request.action), pool_of_role(actor.role));
  const bool queued = try_submit(actor, [made, request, done](RecordWriter& writer) {
    return std::bind_front(done, writer.report(made, request));
  });
  if (!queued) done(busy_reply());
}

void AuditTrail::query(ClientId client, GetAudit wanted, Done done) {
  std::unique_lock<std::mutex> lock(mutex_);
  const auto own = open_.contains(client) ? open_.at(client).record : nullptr;
  std::vector<std::string> others;
  for (const auto& [name, node] : config_->nodes) {
    if (name != options_.node) others.push_back(name);
  }
  lock.unlock();
  const bool queued = try_submit({"", "query", "", ""}, [=](RecordWriter& writer) mutable {
    if (own && own->id != 0 && !wanted.before) wanted.before = own->id;
    return std::bind_front(done, writer.query(wanted, others));
  });
  if (!queued) done(busy_reply());
}

void AuditTrail::set_configuration(const Configuration& config) {
  auto copy = std::make_shared<const Configuration>(without_memos(config));
  const std::lock_guard<std::mutex> lock(mutex_);
  config_.swap(copy);
}

// The rate limit is not renewed while the worker is behind, which bounds its queue.
void AuditTrail::end_interval() {
  loop_.add_timer(options_.interval, [this] { end_interval(); });
  if (std::exchange(interval_pending_, true)) {
    return set_alarm(notice::alarm_audit_unwritable(notice::audit_stalled()));
  }
  const std::lock_guard<std::mutex> lock(mutex_);
  for (const auto& [key, source] : std::exchange(sources_, {})) record_flood(source);
  requests_.clear();
  submit([this](RecordWriter& writer) {
    writer.flush();
    return [this] { interval_pending_ = false; };
  });
}

void AuditTrail::set_alarm(const std::optional<Notice>& alarm) {
  if (std::exchange(alarm_, alarm) != alarm) options_.on_alarm();
}

}  // namespace clusterd::audit
