#include "resource-agents/libvirt/guest/agent_calls.h"

#include <libvirt/libvirt-qemu.h>
#include <libvirt/libvirt.h>

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <mutex>
#include <set>
#include <string_view>
#include <tuple>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"

namespace clusterd::libvirt {
namespace {

// Applies separately to the interfaces in the domain XML and to the guest's other interfaces.
constexpr std::size_t kMaxAddresses = 128;
constexpr std::size_t kMaxAddressBytes = 64;  // longer than any valid address
constexpr const char* kCannotSetTimeout = "cannot set the guest agent timeout";

bool contains(const std::string& text, std::string_view part) {
  return text.find(part) != std::string::npos;
}

// Returns this thread's last libvirt error. Call it before freeing a domain, which resets the
// error.
AgentFailure last_agent_failure(const std::string& doing) {
  // Only libvirt's own message is classified, because `doing` may mention the agent too.
  return {agent_failure_kind(last_error_code(), virGetLastErrorMessage()),
          last_error(doing).message};
}

// libvirt sends nothing to the agent of a paused guest, so such a call can be repeated.
template <class Call>
auto call_agent(Session& session, const char* name, VmId vm, const Call& call) {
  const auto met_pause = [](const auto&) { return last_error_code() == VIR_ERR_OPERATION_INVALID; };
  const auto attempt = [&] {
    return outside_brief_pause(vm, [&] { return session.call(name, call); }, met_pause);
  };
  return between_checkpoints(vm, attempt, met_pause);
}

// Agents before QEMU 6.0 report a command as "disabled" both if the guest is frozen and if its
// administrator has blocked the command. This query distinguishes the two cases.
bool is_frozen(Session& session, virDomainPtr domain, Duration timeout) {
  session.count("virDomainQemuAgentCommand");
  const Text status(virDomainQemuAgentCommand(domain, R"({"execute":"guest-fsfreeze-status"})",
                                              whole_seconds(timeout), 0));
  return status && contains(status.get(), "\"frozen\"");
}

// Exists during a call of run_freeze_command().
class FreezeCall {
 public:
  explicit FreezeCall(VmId vm) : vm_(vm) {
    const std::lock_guard lock(calls().mutex);
    calls().vms.insert(vm);
  }
  ~FreezeCall() {
    const std::lock_guard lock(calls().mutex);
    calls().vms.erase(calls().vms.find(vm_));
  }
  FreezeCall(const FreezeCall&) = delete;
  FreezeCall& operator=(const FreezeCall&) = delete;

  static std::optional<AgentFailure> blocks(VmId vm) {
    const std::lock_guard lock(calls().mutex);
    if (!calls().vms.contains(vm)) return std::nullopt;
    return AgentFailure{AgentFailure::Kind::frozen, "the guest is being frozen or thawed"};
  }

 private:
  struct Calls {
    std::mutex mutex;
    std::multiset<VmId> vms;
  };
  // It is never destroyed, because an abandoned thread may outlive main().
  static Calls& calls() {
    static auto* const all = new Calls;
    return *all;
  }

  const VmId vm_;
};

struct FreeInterfaces {
  virDomainInterfacePtr* list = nullptr;
  int count = 0;
  ~FreeInterfaces() {
    for (int i = 0; i < count; ++i) virDomainInterfaceFree(list[i]);
    std::free(list);  // NOLINT: libvirt allocates by malloc
  }
};

// Returns the MAC addresses in the domain XML, or an empty set if libvirt fails. A bridge or tunnel
// inside the guest has a different address.
std::set<std::string> macs_of(Session& session, virDomainPtr domain) {
  session.count("virDomainGetXMLDesc");
  const Text xml(virDomainGetXMLDesc(domain, 0));
  return xml ? read_domain_facts(xml.get()).macs : std::set<std::string>();
}

AgentReply<std::string> send_to_agent(Session& session, VmId vm, const std::string& json,
                                      Duration timeout) {
  const Domain domain = find_domain(session, vm);
  if (!domain) return last_agent_failure("cannot find domain " + vm.str());
  if (!set_agent_timeout(session, domain.get(), timeout))
    return last_agent_failure(kCannotSetTimeout);
  const RelaxAgentTimeout relax{session, domain.get()};
  const Text reply(call_agent(session, "virDomainQemuAgentCommand", vm, [&] {
    return virDomainQemuAgentCommand(domain.get(), json.c_str(), whole_seconds(timeout), 0);
  }));
  if (reply) return std::string(reply.get());
  AgentFailure failed = last_agent_failure("guest agent command failed");
  const bool maybe_frozen =
      failed.kind == AgentFailure::Kind::rejected && contains(failed.detail, "disabled");
  if (maybe_frozen && is_frozen(session, domain.get(), timeout)) {
    failed.kind = AgentFailure::Kind::frozen;
  }
  return failed;
}

}  // namespace

AgentFailure::Kind agent_failure_kind(int code, const std::string& message) {
  using Kind = AgentFailure::Kind;
  if (code == VIR_ERR_AGENT_UNRESPONSIVE || code == VIR_ERR_AGENT_UNSYNCED)
    return Kind::unresponsive;
  if (code == kAgentCommandTimeout) return Kind::unresponsive;
  if (contains(message, "agent is not configured")) return Kind::unresponsive;
  if (contains(message, "in frozen state")) return Kind::frozen;
  if (contains(message, "unable to execute QEMU agent command")) return Kind::rejected;
  if (contains(message, "has been disabled")) return Kind::rejected;
  // libvirt could not parse the guest's reply.
  const std::string lower = lower_ascii(message);
  const bool garbled =
      code == VIR_ERR_INTERNAL_ERROR &&
      (contains(lower, "agent") || contains(lower, "json") || contains(lower, "return value"));
  return garbled ? Kind::unresponsive : Kind::not_sent;
}

bool is_automatic_address(std::string_view interface, std::string_view text) {
  const auto address = IpAddress::parse(text.substr(0, text.find('%')));  // Windows adds the zone
  if (!address) return false;
  const auto is_in = [&](const char* network) {
    return IpNetwork::parse(network)->contains(*address);
  };
  const bool loopback =
      interface == "lo" || interface == "lo0" || interface.starts_with("Loopback");
  return is_in("fe80::/10") || (loopback && (is_in("127.0.0.0/8") || is_in("::1")));
}

bool has_agent_channel(const std::string& xml) {
  return contains(xml, "org.qemu.guest_agent.0");
}

int whole_seconds(Duration length) {
  return std::max(1, static_cast<int>((length.count() + 999) / 1000));
}

bool set_agent_timeout(Session& session, virDomainPtr domain, Duration timeout) {
  session.count("virDomainAgentSetResponseTimeout");
  return virDomainAgentSetResponseTimeout(domain, whole_seconds(timeout), 0) == 0;
}

RelaxAgentTimeout::~RelaxAgentTimeout() {
  std::ignore = set_agent_timeout(session, domain, Duration(60000));
}

AgentReply<int> ping_agent(Session& session, VmId vm, Duration timeout) {
  if (auto blocked = FreezeCall::blocks(vm)) return *blocked;
  const Domain domain = find_domain(session, vm);
  if (!domain) return last_agent_failure("cannot find domain " + vm.str());
  const int id = static_cast<int>(virDomainGetID(domain.get()));
  if (!set_agent_timeout(session, domain.get(), timeout))
    return last_agent_failure(kCannotSetTimeout);
  const RelaxAgentTimeout relax{session, domain.get()};
  // A raw guest-ping would mark the domain as tainted. libvirt synchronizes with the agent before
  // every command, so any cheap command serves as a ping.
  long long seconds = 0;
  unsigned int nanoseconds = 0;
  const int returned = call_agent(session, "virDomainGetTime", vm, [&] {
    return virDomainGetTime(domain.get(), &seconds, &nanoseconds, 0);
  });
  if (returned < 0) return last_agent_failure("guest agent ping failed");
  return id;
}

AgentReply<std::string> run_agent_command(Session& session, VmId vm, const std::string& json,
                                          Duration timeout) {
  if (auto blocked = FreezeCall::blocks(vm)) return *blocked;
  return send_to_agent(session, vm, json, timeout);
}

AgentReply<std::string> run_freeze_command(Session& session, VmId vm, const std::string& json,
                                           Duration timeout) {
  const FreezeCall call(vm);
  return send_to_agent(session, vm, json, timeout);
}

AgentReply<std::vector<std::string>> read_addresses(Session& session, VmId vm, Duration timeout) {
  if (auto blocked = FreezeCall::blocks(vm)) return *blocked;
  const Domain domain = find_domain(session, vm);
  if (!domain) return last_agent_failure("cannot find domain " + vm.str());
  if (!set_agent_timeout(session, domain.get(), timeout))
    return last_agent_failure(kCannotSetTimeout);
  const RelaxAgentTimeout relax{session, domain.get()};
  const std::set<std::string> macs = macs_of(session, domain.get());
  FreeInterfaces interfaces;
  interfaces.count = call_agent(session, "virDomainInterfaceAddresses", vm, [&] {
    return virDomainInterfaceAddresses(domain.get(), &interfaces.list,
                                       VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_AGENT, 0);
  });
  if (interfaces.count < 0) return last_agent_failure("guest agent address query failed");
  std::vector<std::string> known;
  std::vector<std::string> others;
  for (int i = 0; i < interfaces.count; ++i) {
    const virDomainInterface& nic = *interfaces.list[i];
    const bool declared = nic.hwaddr != nullptr && macs.count(lower_ascii(nic.hwaddr)) != 0;
    for (unsigned int n = 0; n < nic.naddrs; ++n) {
      const std::string address = nic.addrs[n].addr;
      auto& list = declared ? known : others;
      if (list.size() < kMaxAddresses && !is_automatic_address(nic.name, address)) {
        list.push_back(address.substr(0, kMaxAddressBytes));
      }
    }
  }
  known.insert(known.end(), others.begin(), others.end());
  return known;
}

AgentReply<GuestIoCounters> read_output(Session& session, VmId vm) {
  const Domain domain = find_domain(session, vm);
  if (!domain) return last_agent_failure("cannot find domain " + vm.str());
  virDomainPtr list[] = {domain.get(), nullptr};
  virDomainStatsRecordPtr* records = nullptr;
  // Received packets are not a sign of life, because a dead guest also receives broadcasts. Neither
  // is CPU time, because a hung guest may spin. Disk statistics are missing while QEMU's monitor is
  // busy.
  const int count = session.call("virDomainListGetStats", [&] {
    return virDomainListGetStats(list, VIR_DOMAIN_STATS_BLOCK | VIR_DOMAIN_STATS_INTERFACE,
                                 &records, VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT);
  });
  if (count < 0) return last_agent_failure("cannot read the domain's statistics");
  GuestIoCounters output;
  const auto add = [](std::optional<std::uint64_t>& sum, std::uint64_t more) {
    sum = sum.value_or(0) + more;
  };
  for (int i = 0; i < count; ++i) {
    for (int n = 0; n < records[i]->nparams; ++n) {
      const virTypedParameter& value = records[i]->params[n];
      if (value.type != VIR_TYPED_PARAM_ULLONG) continue;
      const std::string_view field = value.field;
      if (field.starts_with("block.") && field.ends_with(".wr.reqs")) {
        add(output.block_writes, value.value.ul);
      } else if (field.starts_with("block.") && field.ends_with(".rd.reqs")) {
        add(output.block_reads, value.value.ul);
      } else if (field.starts_with("net.") && field.ends_with(".tx.pkts")) {
        add(output.packets_sent, value.value.ul);
      }
    }
  }
  virDomainStatsRecordListFree(records);
  return output;
}

}  // namespace clusterd::libvirt
