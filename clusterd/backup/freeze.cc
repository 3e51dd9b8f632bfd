#include "clusterd/backup/freeze.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cerrno>
#include <filesystem>
#include <future>
#include <nlohmann/json.hpp>

#include "clusterd/backup/copy_only.h"
#include "clusterd/base/text.h"
#include "clusterd/model/data/freeze_limits.h"
#include "clusterd/os/file.h"
#include "clusterd/os/try_lock.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/guest/agent_calls.h"

namespace clusterd::backup {
namespace {

constexpr Duration kAgentStatusTimeout{3000};
constexpr Duration kConnectTimeout{3000};
// Windows can take long to start a program.
constexpr Duration kCopyOnlyTimeout{30'000};
constexpr Duration kFreezePoll{100};
constexpr std::chrono::minutes kBootTime{3};

libvirt::AgentReply<std::string> ask_status(libvirt::Session& session, VmId vm) {
  return libvirt::run_agent_command(session, vm, R"({"execute":"guest-fsfreeze-status"})",
                                    kAgentStatusTimeout);
}

libvirt::AgentReply<std::string> send_thaw(libvirt::Session& session, VmId vm) {
  return libvirt::run_freeze_command(session, vm, R"({"execute":"guest-fsfreeze-thaw"})",
                                     kGuestThawTimeout);
}

bool has_replied(const libvirt::AgentReply<std::string>& reply) {
  const auto* failure = std::get_if<libvirt::AgentFailure>(&reply);
  return failure == nullptr || failure->kind == libvirt::AgentFailure::Kind::rejected;
}

Status status_of(const libvirt::AgentReply<std::string>& reply) {
  const auto* failure = std::get_if<libvirt::AgentFailure>(&reply);
  return failure != nullptr ? Status(Error{failure->detail}) : ok_status();
}

// Precondition: the reply is not a failure.
bool agent_returned(const libvirt::AgentReply<std::string>& reply, const nlohmann::json& expected) {
  const auto parsed = nlohmann::json::parse(std::get<std::string>(reply), nullptr, false);
  const auto value = parsed.find("return");
  return value != parsed.end() && *value == expected;
}

Status require_thawed(libvirt::Session& session, VmId vm) {
  const auto reply = ask_status(session, vm);
  if (Status answered = status_of(reply); !answered) return answered;
  if (agent_returned(reply, "thawed")) return ok_status();
  return Error{"the guest's file systems are frozen"};
}

// Returns an empty text if libvirt fails.
std::string live_xml_of(const libvirt::Domain& domain) {
  const libvirt::Text xml(domain ? virDomainGetXMLDesc(domain.get(), 0) : nullptr);
  return xml ? xml.get() : "";
}

std::string marks_directory(const std::string& run_dir) {
  return run_dir + "/frozen";
}

std::string mark_path(const std::string& run_dir, VmId vm) {
  return marks_directory(run_dir) + "/" + vm.str();
}

Result<Descriptor> create_mark(const std::string& run_dir, VmId vm) {
  if (::mkdir(marks_directory(run_dir).c_str(), 0700) != 0 && errno != EEXIST) {
    return system_error("cannot create " + marks_directory(run_dir), errno);
  }
  auto mark = try_lock(mark_path(run_dir, vm), O_CREAT);
  if (mark && !mark.value()) return Error{"the guest is being thawed after an earlier job"};
  return mark;
}

// Calls `thaw` if the guest has a mark that no process has locked, and then removes the mark.
Status clear_mark(const std::string& run_dir, VmId vm, const std::function<Status()>& thaw) {
  const std::string path = mark_path(run_dir, vm);
  const auto mark = try_lock(path);
  if (!mark) return mark.error();
  if (!mark.value()) return ok_status();
  if (Status thawed = thaw(); !thawed) return thawed;
  return ::unlink(path.c_str()) == 0 ? ok_status() : system_error("cannot remove " + path, errno);
}

}  // namespace

Result<std::set<VmId>> marked_guests(const std::string& run_dir) {
  return libvirt::VmFiles(marks_directory(run_dir)).all();
}

Status thaw_abandoned_guest(libvirt::Session& session, const std::string& run_dir, VmId vm) {
  return clear_mark(run_dir, vm, [&]() -> Status {
    const auto domain = block::find_active_domain(session, vm);
    if (!domain) return domain.error();
    return domain.value() ? thaw_guest(session, vm) : ok_status();
  });
}

Status forget_freeze(const std::string& run_dir, VmId vm) {
  return clear_mark(run_dir, vm, ok_status);
}

Status thaw_guest(libvirt::Session& session, VmId vm) {
  if (Status up = session.ensure(libvirt::Clock::now() + kConnectTimeout); !up) return up;
  // Repeated thaws of a hung guest would suspend the health checks that detect its hang.
  auto reply = ask_status(session, vm);
  if (has_replied(reply)) reply = send_thaw(session, vm);
  if (has_replied(reply)) return require_thawed(session, vm);
  const std::string xml = live_xml_of(libvirt::find_domain(session, vm));
  return xml.empty() || libvirt::has_agent_channel(xml) ? status_of(reply) : ok_status();
}

bool agent_is_starting(libvirt::Session& session, VmId vm) {
  const libvirt::Domain domain = libvirt::find_domain(session, vm);
  const std::string xml = live_xml_of(domain);
  if (!libvirt::has_agent_channel(xml) || libvirt::read_domain_facts(xml).agent_connected)
    return false;
  std::error_code unknown;
  const auto started = std::filesystem::last_write_time(
      std::string("/run/libvirt/qemu/") + virDomainGetName(domain.get()) + ".pid", unknown);
  return !unknown &&
         std::chrono::abs(std::filesystem::file_time_type::clock::now() - started) < kBootTime;
}

GuestFreeze::GuestFreeze(const block::JobContext& job, VmId vm, std::function<void()> on_thawed)
    : job_(job), vm_(vm), on_thawed_(std::move(on_thawed)), session_(job.options.uri, calls_) {}

GuestFreeze::~GuestFreeze() {
  // The failure only describes the consistency of the capture.
  if (!released_) (void)thaw([] { return true; });
}

Status GuestFreeze::freeze(bool is_required) {
  return quiesced_ = try_freeze(is_required);
}

Status GuestFreeze::try_freeze(bool is_required) {
  if (Status up = session_.ensure(libvirt::Clock::now() + kConnectTimeout); !up) return up;
  // A silent agent gets no freeze, which it might perform later. Nor does a guest that another
  // program has frozen, which is then not thawed either.
  if (Status ready = require_thawed(session_, vm_); !ready) return ready;
  copy_only_ = ensure_copy_only(
      [this](const std::string& json) {
        return libvirt::run_agent_command(session_, vm_, json, kCopyOnlyTimeout);
      },
      [this, end = libvirt::Clock::now() + kCopyOnlyTimeout] {
        std::this_thread::sleep_for(kFreezePoll);
        return !job_.cancelled() && libvirt::Clock::now() < end;
      });
  if (!copy_only_ && !is_required) return copy_only_;
  if (job_.cancelled()) return Error{"the job was cancelled"};
  auto mark = create_mark(job_.session.run_dir(), vm_);
  if (!mark) return mark.error();
  mark_ = std::move(mark).value();
  may_be_frozen_ = true;
  frozen_at_ = libvirt::Clock::now();
  const auto reply = libvirt::run_freeze_command(
      session_, vm_, R"({"execute":"guest-fsfreeze-freeze"})", kGuestFreezeTimeout);
  if (Status answered = status_of(reply); !answered) return answered;
  // The agent returns the number of file systems that it has frozen.
  if (agent_returned(reply, 0)) return Error{"the guest agent has found no file system to freeze"};
  return ok_status();
}

void GuestFreeze::on_thawed() {
  // A mark that remains only causes a needless thaw after the next exit of the daemon.
  ::unlink(mark_path(job_.session.run_dir(), vm_).c_str());
  mark_.reset();
  on_thawed_();
}

Status GuestFreeze::thaw(const std::function<bool()>& gives_up) {
  released_ = true;
  if (!may_be_frozen_) {
    on_thawed_();
    return quiesced_ ? Error{"the guest was not frozen"} : quiesced_;
  }
  std::promise<Status> promise;
  std::future<Status> held = promise.get_future();
  thawing_ = std::jthread([this, reply = std::move(promise)](const std::stop_token& stop) mutable {
    // Windows thaws by itself after 10 s, and then rejects this command.
    const Status first = status_of(send_thaw(session_, vm_));
    const bool is_thawed = first && require_thawed(session_, vm_);
    if (is_thawed) on_thawed();
    reply.set_value(first);
    if (is_thawed) return;
    do {
      if (thaw_guest(session_, vm_)) return on_thawed();
      std::this_thread::sleep_for(Duration(250));
    } while (!stop.stop_requested());
  });
  while (held.wait_for(kFreezePoll) != std::future_status::ready) {
    if (gives_up()) return quiesced_ = Error{"the guest has not confirmed the thaw yet"};
  }
  if (!quiesced_) return quiesced_;
  frozen_for_ = std::chrono::ceil<Duration>(libvirt::Clock::now() - frozen_at_);
  return quiesced_ = held.get();
}

void GuestFreeze::describe(BackupResult& result) const {
  result.quiesced = quiesced_.ok();
  result.frozen_for = frozen_for_;
  const Status& problem = quiesced_ ? copy_only_ : quiesced_;
  if (!problem) result.detail = sanitize_line(problem.error().message, kBackupDetailLimit);
}

}  // namespace clusterd::backup
