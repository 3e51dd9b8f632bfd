// Determines the state of domains from libvirt and from /proc. The functions run on a worker.
#pragma once

#include <libvirt/libvirt.h>

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/model/vm/inventory.h"
#include "clusterd/model/vm/vm.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/connection/shared_state.h"

namespace clusterd::libvirt {

// Converts a virDomainState and its reason. Returns nullopt for a state that is not recognized.
[[nodiscard]] std::optional<DomainState> domain_state(int state, int reason);

// Returns the QEMU processes of this node, by VM. Fails if libvirt does, or if the hook's records
// or a process cannot be read.
[[nodiscard]] Result<std::map<VmId, pid_t>> qemu_processes(Session& session);

struct DomainDetails {
  DomainObservation observation;
  int domain_id = -1;            // identifies this run of the domain
  bool agent_connected = false;  // the agent's channel is open
  std::string xml;               // empty if the domain is not active
  pid_t process = 0;             // the process that makes the state `unknown`
};

// Returns the state of one VM. It is `absent` only if libvirt has no active domain and no process
// has the UUID (R23). Fails if libvirt does, or if only such a process exists.
[[nodiscard]] Result<DomainDetails> query_vm(Session& session, const AgentCache& agents, VmId vm);
// Like query_vm, but a process without an active domain is DomainState::unknown, not an error.
[[nodiscard]] Result<DomainDetails> observe_vm(Session& session, const AgentCache& agents, VmId vm);

// Returns `ended`. If the VM is absent, it has the saved devices, and is marked as `departed` if
// the hook recorded that another program was migrating it (HookRecords). The outcome becomes
// unknown if the records are unreadable.
[[nodiscard]] VmOperationEnded with_hook_records(const Session& session, VmOperationEnded ended);

struct Listing {
  DomainsListed reply;
  std::vector<DomainDetails> details;  // one for each domain in the reply
  std::string note;                    // a message for the log; may be empty
};
struct ListRequest {
  ListDomains query;
  std::set<VmId> protected_vms;
  std::string virt_type;  // kvm or qemu; see HostFacts
};
// Returns the active domains among `query.known` and `protected_vms`, and the host facts, which
// include all undeclared domains. If libvirt cannot list the CPU models, they stay unknown and
// `note` gives the cause.
[[nodiscard]] Listing list_domains(Session& session, const AgentCache& agents,
                                   const ListRequest& request);

// Returns the XML, including secrets, with which an active domain can be declared. Fails if the
// domain is not active on this node.
[[nodiscard]] Result<std::string> definition_of(Session& session, const std::string& name);

}  // namespace clusterd::libvirt
