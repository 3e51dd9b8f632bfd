// The inventory: what libvirt reports about a node and its domains.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/uuid.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/model/vm/hold.h"

namespace clusterd {

// A domain that runs on a node but is not declared. clusterd does not recover it after a failure.
struct UndeclaredDomain {
  std::string name;
  Resources size;
  std::string os;  // from the domain XML, such as "debian 12"; empty if it is not given

  CLUSTERD_FIELDS(s.name, s.size, s.os);
  friend bool operator==(const UndeclaredDomain&, const UndeclaredDomain&) = default;
};
inline constexpr std::size_t kUndeclaredLimit = 250;  // per node; further domains are not reported

// The votes of one node, as its own Corosync reports them. They serve the status, forecasts and
// rule R22. The rest of the protocol uses the votes in ActiveView.
struct VoteStatus {
  std::uint32_t votes = 0;
  std::uint32_t quorum = 0;        // votes that this node needs for quorum; 0: not reported yet
  std::uint32_t device_votes = 0;  // of a quorum device that is connected and votes for this node
  bool device_needs_half = false;  // ffsplit: the device votes only for at least half of the nodes

  CLUSTERD_FIELDS(s.votes, s.quorum, s.device_votes, s.device_needs_half);
  friend bool operator==(const VoteStatus&, const VoteStatus&) = default;
};

// What decides whether a node arms its watchdog (docs/design/watchdogs.md#arming-by-default), as of
// the start of its daemon.
struct WatchdogFacts {
  bool has_device = false;   // clusterd.yaml sets `watchdog_device`
  bool chosen = false;       // it sets `arm_watchdog: true`
  bool single_link = false;  // Corosync has only one link
  bool automatic = false;    // it sets `arm_watchdog: auto`

  CLUSTERD_FIELDS(s.has_device, s.chosen, s.single_link, s.automatic);
  static constexpr std::size_t known_at(std::uint32_t level) { return level < 4 ? 3 : 4; }
  friend bool operator==(const WatchdogFacts&, const WatchdogFacts&) = default;
};

// The bytes of physical memory that a host needs besides the memory of its guests.
struct MemoryMargin {
  std::uint64_t host = 0;    // for the kernel, the page tables of the guests, and the services
  std::uint64_t per_vm = 0;  // for each QEMU process

  CLUSTERD_FIELDS(s.host, s.per_vm);
  friend bool operator==(const MemoryMargin&, const MemoryMargin&) = default;
};

// What libvirt reports about the host of a node. These facts are replicated, so keep them small.
struct HostFacts {
  Resources total;
  std::string cpu_model;  // what host-model resolves to, such as EPYC-Milan; empty if unknown
  // from the hypervisor adapter: why this node cannot run VMs; empty if it can
  std::string problem;
  std::string cpu_vendor;  // AMD, Intel
  Digest cpu_features;     // digest of the features that host-model adds or removes; 0 if unknown
  // What this host supports for domains of `virt_type`. An empty set means unknown.
  std::set<std::string> cpu_models;  // usable in custom mode without changes
  std::set<std::string> machines;    // machine types and their aliases: pc-i440fx-7.2, pc
  std::string virt_type;             // kvm or qemu (clusterd.yaml)
  // the host can be suspended, so it may wake up with its VMs after a fence device reported "off"
  bool may_sleep = false;
  std::map<VmId, UndeclaredDomain> undeclared;  // running domains; at most kUndeclaredLimit
  std::string version;                          // of clusterd; empty if unknown
  // This node lacks quorum. Other members may have it, because a quorum device votes per node.
  bool no_quorum = false;
  VoteStatus votes;
  // For each VM of the cluster that libvirt could start here by itself, or whose name is taken: the
  // UUID of the persistent definition. At most kUndeclaredLimit.
  std::map<VmId, VmId> stray_definitions;
  std::set<FirmwareKeyId> firmware_keys;  // with which this node can decrypt firmware state
  WatchdogFacts watchdog{};
  // The daemon runs without libvirt, and has found neither its socket nor a QEMU process.
  bool no_hypervisor = false;
  std::uint32_t qemu_version = 0;  // major * 1,000,000 + minor * 1,000 + micro; 0: unknown
  MemoryMargin margin{};
  std::uint32_t libvirt_version = 0;  // encoded like `qemu_version`
  // All features of host-model. The state has them only as NodeState::cpu_features.
  std::set<std::string> cpu_feature_names{};
  std::string cpu_signature{};     // family and model of the processor, as "25/1"; empty: unknown
  std::uint32_t address_bits = 0;  // physical ones; 0: unknown
  std::string host_name{};  // the kernel's, which restic writes into its locks; empty: unknown
  Uuid system_uuid{};       // from the host's firmware; zero: unknown

  CLUSTERD_FIELDS(s.total, s.cpu_model, s.problem, s.cpu_vendor, s.cpu_features, s.cpu_models,
                  s.machines, s.virt_type, s.may_sleep, s.undeclared, s.version, s.no_quorum,
                  s.votes, s.stray_definitions, s.firmware_keys, s.watchdog, s.no_hypervisor,
                  s.qemu_version, s.margin, s.libvirt_version, s.cpu_feature_names, s.cpu_signature,
                  s.address_bits, s.host_name, s.system_uuid);
  static constexpr std::size_t known_at(std::uint32_t level) {
    return level < 3 ? 17 : level < 4 ? 18 : 25;
  }
  friend bool operator==(const HostFacts&, const HostFacts&) = default;
};

// Log entry: the sender has reported all of its protected domains. It is sent again whenever the
// facts change.
struct InventoryDone {
  HostFacts facts;
  // If false, libvirt prevents the sender's first listing, and only `facts.problem` is valid.
  bool complete = true;

  CLUSTERD_FIELDS(s.facts, s.complete);
};

struct DomainObservation {
  VmId vm;
  DomainState state = DomainState::absent;
  bool agent = false;              // the guest agent has responded since the domain started
  std::optional<OpId> started_by;  // from the domain's metadata
  std::optional<UndeclaredDomain> undeclared;  // only if QueryDomain::describe was set
  ExternalMigration external = ExternalMigration::none;
  std::optional<ObservedDevices> devices{};  // for an absent domain, only if they were saved
  StopCause cause = StopCause::none;         // for an absent domain, if the hook has recorded it
  std::string machine{};                // of an active domain, with its version; empty if unknown
  std::optional<CoreFlag> core_flag{};  // of an active domain
  bool saved = false;                   // the departure in `external` was a save to a file

  CLUSTERD_FIELDS(s.vm, s.state, s.agent, s.started_by, s.undeclared, s.external, s.devices,
                  s.cause, s.machine, s.core_flag, s.saved);
};

// Event: libvirt signalled a change of a domain. The engine finds the new state with a QueryDomain.
struct DomainChanged {
  VmId vm;
  StopCause cause = StopCause::none;  // set if the event gave the reason for a stop
  bool definition = false;            // a persistent definition was added, changed or removed

  CLUSTERD_FIELDS(s.vm, s.cause, s.definition);
};

// The reply to QueryDomain and RevokeAndQuery. `found` is empty if libvirt did not respond in time.
struct DomainQueried {
  VmId vm;
  std::uint64_t query_id = 0;
  std::optional<DomainObservation> found;

  CLUSTERD_FIELDS(s.vm, s.query_id, s.found);
};

// The reply to ListDomains. `domains` has every active domain that was requested or is protected,
// and every absent one with ExternalMigration::departed. Other active ones are in facts.undeclared.
struct DomainsListed {
  std::uint64_t query_id = 0;
  bool ok = false;
  std::vector<DomainObservation> domains;
  HostFacts facts;
  std::map<std::string, VmId> defined{};  // all persistent definitions, by name

  CLUSTERD_FIELDS(s.query_id, s.ok, s.domains, s.facts, s.defined);
};

// A domain whose lock libvirt does not release. No other domain of the node can start meanwhile.
struct BlockingDomain {
  VmId vm;
  bool by_guest = false;  // libvirt is busy with what this guest has sent

  CLUSTERD_FIELDS(s.vm, s.by_guest);
  friend bool operator==(const BlockingDomain&, const BlockingDomain&) = default;
};

// Event: libvirt has become usable or unusable, or the cause has changed. It is usable while it
// delivers events, accepts new connections and can access all domains. After `up`, the engine lists
// all domains.
struct HypervisorConnection {
  bool up = false;
  std::string problem;
  std::optional<BlockingDomain> blocked_by{};  // never set while libvirt waits for a storage

  CLUSTERD_FIELDS(s.up, s.problem, s.blocked_by);
};

// Kills the libvirt daemon, so that the service manager starts a new one. Has no effect unless the
// domain still blocks libvirt. It has no reply, and does not show that the VM is absent (R23).
struct UnblockLibvirt {
  VmId vm;
  bool kill_qemu = false;  // also kills the QEMU process of the domain
  // Keeps the new libvirt from the agent of every guest that floods it, until that QEMU ends.
  bool disconnect_agents = false;

  CLUSTERD_FIELDS(s.vm, s.kill_qemu, s.disconnect_agents);
};

// Permanently marks the domain as "protected" on this node's disk. The libvirt hook then rejects
// any start without a grant, a file that clusterd writes for one start operation (R23).
struct Protect {
  VmId vm;

  CLUSTERD_FIELDS(s.vm);
};

struct QueryDomain {
  VmId vm;
  std::uint64_t query_id = 0;
  bool describe = false;  // the domain is not declared: also return its name, size and OS

  CLUSTERD_FIELDS(s.vm, s.query_id, s.describe);
};

// Lists the domains in `known`, and every other domain that is protected on this node.
struct ListDomains {
  std::uint64_t query_id = 0;
  std::set<VmId> known;

  CLUSTERD_FIELDS(s.query_id, s.known);
};

}  // namespace clusterd
