// GuestProber: implements the Prober port. It checks guests through their agents, over the network
// and with scripts on this node.
//
// One thread runs thousands of checks concurrently, without blocking. Each check first runs at a
// random point in its interval, which spreads the load. A failure that the node itself causes (no
// file descriptors, no route, libvirt unreachable, a stalled thread) is counted as inconclusive and
// is not reported.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/ports/prober.h"
#include "clusterd/ports/sink.h"
#include "resource-agents/libvirt/guest/guest_agent.h"
#include "resource-agents/libvirt/inventory/guest_interface.h"

namespace clusterd::probes {

struct GuestProberOptions {
  std::uint64_t seed = 1;  // randomizes each check's first run; should differ between nodes
  // If the prober's thread stalls for longer than this, the timeouts of that period are ignored.
  Duration late_after{1000};
  std::size_t scripts = 128;  // the limit of concurrent scripts
  // The first and the longest interval between two guest-exec-status polls.
  Duration first_pause{50};
  Duration longest_pause{1000};
  // These two may be empty, and are called on the prober's thread after each attempt. `outcome` is
  // passed, failed, busy or inconclusive. `check` is guest_agent or the kind of the probe.
  std::function<void(const char* outcome)> counted;
  std::function<void(const char* check, double seconds)> timed;
  // Returns the addresses or host names of all Corosync links, which a guest must not direct probes
  // to. May be empty. It runs on a separate thread that can outlive the prober, and may block.
  std::function<Result<std::set<std::string>>()> read_links;
  // The links are read and the host names of nodes and fence devices are resolved this often.
  Duration resolve_interval{30000};
  // Returns the interfaces of a running guest, given its id and name. It must not block. If it is
  // empty, no guest has an interface.
  std::function<Result<std::vector<libvirt::GuestInterface>>(VmId, const std::string&)>
      read_interfaces;
  // Accepts an address in 127.0.0.0/8 from a guest agent, and without `read_interfaces` takes it
  // for the guest's own. For tests, whose servers listen there.
  bool allow_loopback = false;
  // If false, a heartbeat probe passes only once its value has changed.
  bool first_heartbeat_passes = true;
};

class GuestProber final : public Prober {
 public:
  // `agent` and `sink` must outlive the prober. Replies from `agent` that arrive later are ignored.
  GuestProber(GuestProberOptions options, libvirt::GuestAgent& agent, Sink<ProberEvent>& sink);
  // Kills the running scripts, which takes a few seconds at most. Commands in guests keep running.
  ~GuestProber() override;
  GuestProber(const GuestProber&) = delete;
  GuestProber& operator=(const GuestProber&) = delete;

  void watch(const WatchGuest& request) override;
  void track_addresses(const TrackGuestAddresses& request) override;
  void unwatch(const UnwatchGuest& request) override;
  void repair(const RepairGuest& request) override;
  void run(const RunInGuest& request) override;
  void exclude(const ExcludeFromProbes& hosts) override;

 private:
  struct Shared;
  std::unique_ptr<Shared> shared_;
};

}  // namespace clusterd::probes
