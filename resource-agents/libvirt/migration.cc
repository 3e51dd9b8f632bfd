#include "resource-agents/libvirt/migration.h"

#include <libvirt/libvirt.h>

#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <thread>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/model/libvirt_uri.h"
#include "resource-agents/libvirt/domain_xml.h"
#include "resource-agents/libvirt/external_migration.h"
#include "resource-agents/libvirt/observe.h"

namespace clusterd::libvirt {
namespace {

constexpr std::chrono::milliseconds kLookPause{100};

// Owns what libvirt has allocated for a list of parameters.
class Parameters {
 public:
  Parameters() = default;
  Parameters(const Parameters&) = delete;
  Parameters& operator=(const Parameters&) = delete;
  ~Parameters() { virTypedParamsFree(list_, count_); }

  [[nodiscard]] bool add(const char* name, const std::string& value) {
    return virTypedParamsAddString(&list_, &count_, &room_, name, value.c_str()) == 0;
  }
  [[nodiscard]] bool add(const char* name, unsigned long long value) {
    return virTypedParamsAddULLong(&list_, &count_, &room_, name, value) == 0;
  }
  [[nodiscard]] virTypedParameterPtr list() const { return list_; }
  [[nodiscard]] unsigned int count() const { return static_cast<unsigned int>(count_); }

 private:
  virTypedParameterPtr list_ = nullptr;
  int count_ = 0;
  int room_ = 0;
};

// PAUSED: libvirt starts the source's guest again when the target's last answer gets lost, and the
// target's would run as well. Never UNSAFE, never post-copy.
unsigned int flags_of(const MigrationSettings& how) {
  unsigned int flags = kOwnMigrationFlags;  // any other must be in kOptionalMigrationFlags
  if (how.auto_converge) flags |= VIR_MIGRATE_AUTO_CONVERGE;
  if (how.transport == MigrationTransport::tls) flags |= VIR_MIGRATE_TLS;
  return flags;
}

struct GuestJob {
  int operation = VIR_DOMAIN_JOB_OPERATION_UNKNOWN;
  unsigned long long total = 0;  // bytes
  unsigned long long left = 0;
};

// What libvirt does with the guest as a whole; nullopt: nothing, or it does not tell.
std::optional<GuestJob> job_of(Session& session, virDomainPtr domain) {
  GuestJob job;
  int type = VIR_DOMAIN_JOB_NONE;
  virTypedParameterPtr stats = nullptr;
  int count = 0;
  session.count("virDomainGetJobStats");
  if (virDomainGetJobStats(domain, &type, &stats, &count, 0) < 0) return std::nullopt;
  virTypedParamsGetInt(stats, count, VIR_DOMAIN_JOB_OPERATION, &job.operation);
  virTypedParamsGetULLong(stats, count, VIR_DOMAIN_JOB_DATA_TOTAL, &job.total);
  virTypedParamsGetULLong(stats, count, VIR_DOMAIN_JOB_DATA_REMAINING, &job.left);
  virTypedParamsFree(stats, count);
  return type == VIR_DOMAIN_JOB_NONE ? std::nullopt : std::optional(job);
}

// The job that keeps a guest here; empty: none is known. libvirt moves nobody beside a block job
// and does not say which one, and waits half a minute for the end of any other. What begins after
// this look it refuses itself.
std::string job_that_keeps(Session& session, const Tools& tools, virDomainPtr domain) {
  const std::string name = virDomainGetName(domain);
  if (const auto look = look_at(session, tools.agents, id_of(domain))) {
    for (const std::string& disk : read_domain_facts(look.value().xml).disks) {
      virDomainBlockJobInfo info{};
      session.count("virDomainGetBlockJobInfo");
      const int found = virDomainGetBlockJobInfo(domain, disk.c_str(), &info, 0);
      if (found == 1) return disk_job_text(name, disk, info.type);
      // Somebody holds the guest for half a minute already; the next question would wait as long.
      const bool held = found < 0 && last_error_code() == VIR_ERR_OPERATION_TIMEOUT;
      if (held) return last_error("look for jobs on it").message;
    }
  }
  const auto job = job_of(session, domain);
  return job ? guest_job_text(name, job->operation) : "";
}

// Empty: everything was handed over.
std::string migrate(Session& session, const Tools& tools, const DispatchMigration& order) {
  const Domain domain = find_domain(session, order.vm);
  if (!domain) return last_error("find the domain").message;
  if (std::string job = job_that_keeps(session, tools, domain.get()); !job.empty()) return job;
  Parameters parameters;
  bool ok = parameters.add(VIR_MIGRATE_PARAM_URI, "tcp://" + order.address);
  if (order.how.bandwidth) {
    ok = ok && parameters.add(VIR_MIGRATE_PARAM_BANDWIDTH, *order.how.bandwidth);
  }
  if (!ok) return last_error("name the migration's parameters").message;
  session.count("virDomainMigrateToURI3");
  const int ended =
      virDomainMigrateToURI3(domain.get(), libvirt_uri(order.how.transport, order.address).c_str(),
                             parameters.list(), parameters.count(), flags_of(order.how));
  return ended == 0 ? "" : last_error("migrate to " + order.address).message;
}

// A backup, a snapshot or a dump is somebody else's job.
bool under_way(Session& session, virDomainPtr domain) {
  const auto job = job_of(session, domain);
  return job && job->operation == VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT;
}

std::string keeps_it(const std::string& job, const std::string& command) {
  return job + " is under way: it can move when that has ended, or after `virsh " + command + "`";
}

}  // namespace

std::string disk_job_text(const std::string& vm, const std::string& disk, int type) {
  static constexpr const char* kNames[] = {"a job",    "a pull",   "a copy",
                                           "a commit", "a commit", "a backup"};
  const bool known = type >= 0 && static_cast<std::size_t>(type) < std::size(kNames);
  const std::string job = std::string(kNames[known ? type : 0]) + " of its disk " + disk;
  if (type == VIR_DOMAIN_BLOCK_JOB_TYPE_BACKUP) return keeps_it(job, "domjobabort " + vm);
  return keeps_it(job, "blockjob " + vm + " " + disk + " --abort");
}

std::string guest_job_text(const std::string& vm, int operation) {
  static const std::map<int, const char*> kNames = {
      {VIR_DOMAIN_JOB_OPERATION_SAVE, "a save"},
      {VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT, "another migration"},
      {VIR_DOMAIN_JOB_OPERATION_SNAPSHOT, "a snapshot"},
      {VIR_DOMAIN_JOB_OPERATION_DUMP, "a dump"},
      {VIR_DOMAIN_JOB_OPERATION_BACKUP, "a backup"}};
  const auto name = kNames.find(operation);
  return keeps_it(std::string(name == kNames.end() ? "a job" : name->second) + " of it",
                  "domjobabort " + vm);
}

VmOperationEnded perform_migration(Session& session, const Tools& tools,
                                   const DispatchMigration& order, Clock::time_point deadline) {
  VmOperationEnded ended{order.op, order.vm, Outcome::unknown, DomainState::absent, ""};
  const Status connected = session.ensure(deadline);
  if (!connected) {
    ended.detail = connected.error().message;
    return ended;
  }
  ended.detail = migrate(session, tools, order);
  const bool copied = ended.detail.empty();
  // Whoever was between two hosts is one moment later on one of them.
  for (;;) {
    const auto look = look_at(session, tools.agents, order.vm);
    if (!look) {
      ended.detail += (copied ? "" : "; ") + look.error().message;
      return ended;
    }
    ended.state = look.value().observation.state;
    if (ended.state != DomainState::paused_incoming) break;
    if (tools.ticket.claimed() || !tools.stops.pause(kLookPause)) return ended;
  }
  const bool gone = ended.state == DomainState::absent;
  ended.outcome = copied && gone ? Outcome::done : Outcome::failed_without_effect;
  return ended;
}

Work follow_migration(const DispatchMigration& order, Clock::time_point deadline, StopBoard& stops,
                      Outbox& outbox, std::shared_ptr<const void> owner) {
  const auto follow = [&stops, &outbox, owner = std::move(owner), op = order.op, vm = order.vm](
                          Session& session, const Ticket& ticket) {
    // libvirt has no event for this: it is asked, seldom, and only while a guest is on its way.
    static constexpr std::chrono::milliseconds kPause{5000};
    int patience = 3;  // looks, until it has begun; then the first one that finds it ended
    while (patience > 0 && stops.pause(kPause) && !ticket.claimed()) {
      if (!session.ensure(Clock::now() + kPause)) return;
      const Domain domain = find_domain(session, vm);
      const auto job = domain ? job_of(session, domain.get()) : std::nullopt;
      const bool leaves = job && job->operation == VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT;
      if (leaves) outbox.post(CopyProgress{op, vm, job->total, job->left});
      patience = leaves ? 1 : patience - 1;
    }
  };
  return {WorkKind::look, std::nullopt, deadline, follow, {}};
}

Status end_migration(Session& session, VmId vm, bool leaves, Clock::time_point until) {
  const Domain domain = find_domain(session, vm);
  if (!domain) return ok_status();  // the look that follows tells
  // The question would wait for its monitor, and so would everything behind this look. Who is to be
  // destroyed needs none for that.
  if (monitor_hangs(session, domain.get())) {
    return leaves ? Status(Error{"its QEMU does not answer"}) : ok_status();
  }
  while (under_way(session, domain.get())) {
    session.count("virDomainAbortJob");
    if (virDomainAbortJob(domain.get()) < 0) virResetLastError();  // it may just have ended
    if (Clock::now() + kLookPause >= until) return Error{"its migration does not end"};
    std::this_thread::sleep_for(kLookPause);
  }
  return ok_status();
}

Status go_on(Session& session, VmId vm, virDomainPausedReason paused_by) {
  const Domain domain = find_domain(session, vm);
  if (!domain) return ok_status();
  int state = 0;
  int reason = 0;
  session.count("virDomainGetState");
  const int told = virDomainGetState(domain.get(), &state, &reason, 0);
  if (told < 0) return last_error("state of domain " + vm.str());
  if (state != VIR_DOMAIN_PAUSED || reason != paused_by) return ok_status();
  const int resumed =
      session.call("virDomainResume", [&] { return virDomainResume(domain.get()); });
  return resumed < 0 ? last_error("resume " + vm.str()) : ok_status();
}

VmOperationEnded perform_take_over(Session& session, const Tools& tools,
                                   const DispatchTakeOver& order, Clock::time_point deadline) {
  VmOperationEnded ended{order.op, order.vm, Outcome::unknown, DomainState::absent, ""};
  const Status connected = session.ensure(deadline);
  if (!connected) {
    ended.detail = connected.error().message;
    return ended;
  }
  const Status revoked = tools.grants.revoke(order.vm, order.op);
  if (!revoked) ended.detail = revoked.error().message;
  auto look = look_at(session, tools.agents, order.vm);
  const auto is = [&](DomainState state) {
    return look && look.value().observation.state == state;
  };
  if (const Domain domain = find_domain(session, order.vm)) {
    if (is(DomainState::paused)) {
      session.count("virDomainResume");
      if (virDomainResume(domain.get()) < 0) ended.detail = last_error("resume it").message;
      look = look_at(session, tools.agents, order.vm);
    } else if (is(DomainState::paused_incoming)) {
      session.count("virDomainDestroyFlags");
      ended.detail = "its copy was not complete";
      if (virDomainDestroyFlags(domain.get(), VIR_DOMAIN_DESTROY_DEFAULT) < 0) {
        ended.detail = last_error("destroy the copy").message;
      }
      look = look_at(session, tools.agents, order.vm);
    }
  }
  if (!look) {
    add_to_list(ended.detail, look.error().message, "; ");
    return ended;
  }
  ended.state = look.value().observation.state;
  if (is(DomainState::absent)) {
    ended.outcome = Outcome::failed_without_effect;
    if (ended.detail.empty()) ended.detail = "its copy is not there";
  } else if (!is(DomainState::paused) && !is(DomainState::paused_incoming)) {
    ended.outcome = Outcome::done;
  }
  return ended;
}

}  // namespace clusterd::libvirt
