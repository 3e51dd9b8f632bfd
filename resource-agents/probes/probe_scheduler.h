// ProbeScheduler: runs the health checks of all watched guests at their intervals, and decides
// which results to report. It is used only on the reactor's thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/prng.h"
#include "clusterd/model/vm/health.h"
#include "resource-agents/libvirt/guest/guest_agent.h"
#include "resource-agents/probes/address_filter.h"
#include "resource-agents/probes/guest_exec.h"
#include "resource-agents/probes/guest_link.h"
#include "resource-agents/probes/guest_prober.h"
#include "resource-agents/probes/net_client.h"
#include "resource-agents/probes/reactor.h"
#include "resource-agents/probes/result_gate.h"
#include "resource-agents/probes/script_runner.h"

namespace clusterd::probes {

using libvirt::AgentAlive;
using libvirt::GuestIoCounters;

class ProbeScheduler {
 public:
  ProbeScheduler(const GuestProberOptions& options, Reactor& reactor, GuestAgent& agent,
                 ResultGate& gate, const HostResolver& resolver);
  ~ProbeScheduler();
  ProbeScheduler(const ProbeScheduler&) = delete;
  ProbeScheduler& operator=(const ProbeScheduler&) = delete;

  void watch(const WatchGuest& request, ResultGate::Serial serial);
  void track_addresses(const TrackGuestAddresses& request);
  void unwatch(VmId vm);
  void repair(const RepairGuest& request);
  void run(const RunInGuest& request);

 private:
  using AttemptId = std::uint64_t;

  // One run of a check.
  struct Attempt {
    AttemptId id = 0;
    Time begun;
    Reactor::Timer limit;
    NetClient::Id net = 0;    // 0 if there is no network request
    bool no_address = false;  // waits for the guest's address
    bool overdue = false;     // timed out while it waited for the address
    bool unresolved = false;  // waits until a machine on the guest's network has that address
    bool low_priority = false;
  };
  struct Check {
    std::optional<Probe> probe;  // empty for the guest agent check
    std::string name;
    Duration interval{0};
    Duration timeout{0};
    Time due;
    Reactor::Timer timer;
    std::optional<Attempt> attempt;  // set while one is in progress
    std::optional<CheckOutcome> last_outcome;
    std::string last_detail;
    bool has_passed = false;
    std::optional<GuestIoCounters> output;  // read when the agent last failed; reset by a pass
    std::optional<std::string> heartbeat;   // the previous value
    ScriptRunner::Id script = 0;            // the latest run
    std::optional<std::uint32_t> dropped;   // see dropped_frames(); when the last attempt ended
  };
  // The addresses for the reports. They do not affect which address is probed.
  struct TrackedAddresses {
    std::vector<std::string> posted;
    std::optional<Time> queried;  // reset when the agent fails
    Time confirmed;
    bool pending = false;
  };
  struct Watch {
    ResultGate::Serial serial = 0;
    WatchGuest request;
    std::vector<Check> checks;
    std::string address;  // chosen from `reported`; empty if the agent must be queried
    std::vector<std::string> reported;        // the agent's last addresses; used while it is down
    std::optional<RejectedAddress> rejected;  // set while no reported address may be probed
    bool unresolved = false;  // no machine has `address` yet, so it must not be used
    std::optional<Result<std::vector<libvirt::GuestInterface>>> interfaces;
    Time interfaces_read;
    bool address_pending = false;
    std::vector<AttemptId> waiting;  // attempts that need the address
    bool frozen = false;             // the result of the last guest-fsfreeze-status
    bool freeze_query_pending = false;
    bool sampling_disks = false;
    bool repairing = false;
    Reactor::Timer repair_limit;
    std::optional<TrackedAddresses> tracked;
  };
  struct Found {
    Watch& watch;
    Check& check;
    Attempt& attempt;
  };
  struct CheckIndex {
    VmId vm;
    std::size_t check;
  };

  std::optional<Found> find(AttemptId id);
  Watch* find(VmId vm, ResultGate::Serial serial);
  void schedule(VmId vm, Watch& watch, std::size_t index);
  void begin(VmId vm, ResultGate::Serial serial, std::size_t index);
  [[nodiscard]] bool has_low_priority_slot();
  void run_check(const Found& found);
  void ping_agent(const Found& found);
  void on_ping(AttemptId id, const AgentReply<AgentAlive>& reply);
  void conclude_agent_call(AttemptId id, ProbeResult result);
  void on_output(AttemptId id, const ProbeResult& unresponsive,
                 const AgentReply<GuestIoCounters>& reply);
  const Result<std::vector<libvirt::GuestInterface>>& interfaces_of(Watch& watch);
  [[nodiscard]] Result<AddressOwner> owner_of(Watch& watch, const IpAddress& address);
  [[nodiscard]] std::optional<std::uint32_t> dropped_frames(Watch& watch);
  void await_neighbor(const Found& found);
  void choose_address(Watch& watch, const std::vector<std::string>& reported);
  const std::string& usable_address(Watch& watch);
  void probe_network(const Found& found);
  void request_address(const Found& found);
  void on_addresses(VmId vm, ResultGate::Serial serial,
                    const AgentReply<std::vector<std::string>>& reply);
  void refresh_addresses(Watch& watch, const Check& check, ProbeResult::Kind result);
  void post_addresses(Watch& watch, const AgentReply<std::vector<std::string>>& reply);
  void on_network(AttemptId id, NetReply reply);
  void run_script(const Found& found);
  void query_freeze_status(VmId vm, Watch& watch);
  void on_limit(AttemptId id);
  void conclude(AttemptId id, ProbeResult result);
  void count(const char* outcome);
  void report(Watch& watch, Check& check, CheckOutcome outcome, const ProbeResult& result);
  void sample_disks(Watch& watch);
  void end_repair(VmId vm, ResultGate::Serial serial, const ProbeResult& result);

  Reactor& reactor_;
  GuestAgent& agent_;
  ResultGate& gate_;
  Prng prng_;
  AddressFilter filter_;
  NetClient net_;
  ScriptRunner scripts_;
  GuestExec exec_;
  std::function<void(const char*)> counted_;
  std::function<void(const char*, double)> timed_;
  decltype(GuestProberOptions::read_interfaces) read_interfaces_;
  const bool allow_loopback_;
  const bool first_heartbeat_passes_;
  AttemptId next_attempt_ = 1;
  std::map<AttemptId, CheckIndex> attempts_;
  std::map<VmId, Watch> watches_;
};

}  // namespace clusterd::probes
