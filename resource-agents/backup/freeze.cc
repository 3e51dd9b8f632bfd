#include "resource-agents/backup/freeze.h"

#include <filesystem>
#include <nlohmann/json.hpp>

#include "resource-agents/libvirt/files/domain_xml.h"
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

}  // namespace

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
  may_be_frozen_ = true;
  const auto reply = ask_agent(session_, vm_, "guest-fsfreeze-freeze", kFreezeTimeout);
  if (Status answered = status_of(reply); !answered) return answered;
  // The agent returns the number of file systems that it has frozen.
  if (agent_returned(reply, 0)) return Error{"the guest agent has found no file system to freeze"};
  return ok_status();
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
    on_thawed_();
    return held;
  }
  retries_ = std::jthread([this](const std::stop_token& stop) {
    libvirt::CallCounter calls;
    libvirt::Session session(uri_, calls);
    do {
      if (thaw_guest(session, vm_)) return on_thawed_();
      std::this_thread::sleep_for(Duration(250));
    } while (!stop.stop_requested());
  });
  return held;
}

}  // namespace clusterd::backup
