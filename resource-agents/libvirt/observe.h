// Looks at domains: the translation from what libvirt and /proc say to a DomainObservation.
#pragma once

#include <libvirt/libvirt.h>

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/model/effect.h"
#include "resource-agents/libvirt/boards.h"
#include "resource-agents/libvirt/session.h"

namespace clusterd::libvirt {

// nullopt: libvirt said a state that we do not know; nothing may be concluded from it.
[[nodiscard]] std::optional<DomainState> domain_state(int state, int reason);

struct DomainLook {
  DomainObservation observation;
  int domain_id = -1;            // libvirt's number of this start
  bool agent_connected = false;  // the agent's channel is open
  std::string xml;               // as libvirt tells it; empty: it is not active
  pid_t process = 0;             // the process that makes the state `unknown`
};

// The truth about one VM, or why it is not known. Absent only if libvirt knows no active domain
// and no process carries the UUID.
[[nodiscard]] Result<DomainLook> look_at(Session& session, const AgentBoard& agents, VmId vm);
// Like look_at, but a process without an active domain is DomainState::unknown, not an error.
[[nodiscard]] Result<DomainLook> observe_vm(Session& session, const AgentBoard& agents, VmId vm);

// Returns `ended` with the hook's departure record added, if the operation left the VM absent. The
// outcome becomes unknown if the records cannot be read.
[[nodiscard]] VmOperationEnded with_departure(const Session& session, VmOperationEnded ended);

struct Listing {
  DomainsListed answer;
  std::vector<DomainLook> looks;  // of the same domains
  std::string note;               // for the log; empty: nothing to say
};
struct ListRequest {
  ListDomains order;
  std::set<VmId> protected_vms;
  std::string virt_type;  // kvm or qemu: which domains the host's CPU and machine facts are about
};
// The active domains among `order.known` and `protected_vms`, and the facts of this host, among
// them what runs that is not known. A libvirt that does not tell the host's CPU models leaves those
// unknown, and the note says why.
[[nodiscard]] Listing list_domains(Session& session, const AgentBoard& agents,
                                   const ListRequest& request);

// Adds a problem to `facts` unless `hook`, the path of libvirt's hook, is an executable file.
void check_hook(const std::string& hook, HostFacts& facts);

// The XML of an active domain with which it could be declared, its secrets included. An error: it
// does not run here.
[[nodiscard]] Result<std::string> definition_of(Session& session, const std::string& name);

}  // namespace clusterd::libvirt
