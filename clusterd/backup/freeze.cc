#include "clusterd/backup/freeze.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cerrno>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "clusterd/os/file.h"
#include "clusterd/os/try_lock.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/guest/agent_calls.h"

namespace clusterd::backup {
namespace {

constexpr Duration kFreezeTimeout{30'000};
constexpr Duration kAgentStatusTimeout{3000};
constexpr std::chrono::minutes kBootTime{3};
constexpr Duration kThawTimeout{3000};

libvirt::AgentReply<std::string> ask_agent(libvirt::Session& session, VmId vm, const char* command,
                                           Duration timeout) {
  return libvirt::run_agent_command(session, vm, nlohmann::json{{"execute", command}}.dump(),
                                    timeout);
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
  const auto reply = ask_agent(session, vm, "guest-fsfreeze-status", kAgentStatusTimeout);
  if (Status answered = status_of(reply); !answered) return answered;
  if (agent_returned(reply, "thawed")) return ok_status();
  return Error{"the guest's file systems are frozen"};
}

// Returns an empty text if libvirt fails.
std::string live_xml_of(const libvirt::Domain& domain) {
  const libvirt::Text xml(domain ? virDomainGetXMLDesc(domain.get(), 0) : nullptr);
  return xml ? xml.get() : "";
}

bool has_agent_channel(const std::string& xml) {
  return xml.find("org.qemu.guest_agent.0") != std::string::npos;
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
  if (Status up = session.ensure(libvirt::Clock::now() + kThawTimeout); !up) return up;
  const auto reply = ask_agent(session, vm, "guest-fsfreeze-thaw", kThawTimeout);
  const auto* failure = std::get_if<libvirt::AgentFailure>(&reply);
  if (failure == nullptr || failure->kind == libvirt::AgentFailure::Kind::rejected) {
    return require_thawed(session, vm);
  }
  const std::string xml = live_xml_of(libvirt::find_domain(session, vm));
  return xml.empty() || has_agent_channel(xml) ? status_of(reply) : ok_status();
}

bool agent_is_starting(libvirt::Session& session, VmId vm) {
  const libvirt::Domain domain = libvirt::find_domain(session, vm);
  const std::string xml = live_xml_of(domain);
  if (!has_agent_channel(xml) || libvirt::read_domain_facts(xml).agent_connected) return false;
  std::error_code unknown;
  const auto started = std::filesystem::last_write_time(
      std::string("/run/libvirt/qemu/") + virDomainGetName(domain.get()) + ".pid", unknown);
  return !unknown &&
         std::chrono::abs(std::filesystem::file_time_type::clock::now() - started) < kBootTime;
}

GuestFreeze::~GuestFreeze() {
  if (!released_) (void)thaw();  // the failure only describes the consistency of the capture
}

Status GuestFreeze::freeze() {
  // A silent agent gets no freeze, which it might perform later. Nor does a guest that another
  // program has frozen, which is then not thawed either.
  if (Status ready = require_thawed(session_, vm_); !ready) return ready;
  auto mark = create_mark(session_.run_dir(), vm_);
  if (!mark) return mark.error();
  mark_ = std::move(mark).value();
  may_be_frozen_ = true;
  const auto reply = ask_agent(session_, vm_, "guest-fsfreeze-freeze", kFreezeTimeout);
  if (Status answered = status_of(reply); !answered) return answered;
  // The agent returns the number of file systems that it has frozen.
  if (agent_returned(reply, 0)) return Error{"the guest agent has found no file system to freeze"};
  return ok_status();
}

void GuestFreeze::on_thawed() {
  // A mark that remains only causes a needless thaw after the next exit of the daemon.
  ::unlink(mark_path(session_.run_dir(), vm_).c_str());
  mark_.reset();
  on_thawed_();
}

Status GuestFreeze::thaw() {
  released_ = true;
  if (!may_be_frozen_) {
    on_thawed_();
    return Error{"the guest was not frozen"};
  }
  // Windows thaws by itself after 10 s, and then rejects this command.
  const Status held = status_of(ask_agent(session_, vm_, "guest-fsfreeze-thaw", kThawTimeout));
  if (held && require_thawed(session_, vm_)) {
    on_thawed();
    return held;
  }
  retries_ = std::jthread([this](const std::stop_token& stop) {
    libvirt::CallCounter calls;
    libvirt::Session session(uri_, calls);
    do {
      if (thaw_guest(session, vm_)) return on_thawed();
      std::this_thread::sleep_for(Duration(250));
    } while (!stop.stop_requested());
  });
  return held;
}

}  // namespace clusterd::backup
