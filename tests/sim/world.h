// SimWorld: the truth. Which host has power, which VM is active where, at every instant.
//
// Nothing of the product is asked for it: the checkers look at this from above. SimEnv is what
// all models of the outside world share: time, chance, trace, faults, world.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/prng.h"
#include "clusterd/model/effect.h"
#include "clusterd/model/heartbeat.h"
#include "tests/sim/queue.h"
#include "tests/sim/trace.h"

namespace clusterd::sim {

struct SimDomain {
  DomainState state = DomainState::running;
  OpId started_by;
  bool agent = false;  // the guest is up
  bool hung = false;
  bool agent_dead = false;
  bool app_dead = false;
  std::uint64_t boots = 0;  // since QEMU started
  SimTime troubled{-1};     // when it last had what may cost it its life; negative: never
};

// A guest on its way here: until a daemon lets it run on it is nothing but memory.
struct SimArrival {
  OpId op;
  SimDomain domain;
  bool complete = false;  // all of it has come
  bool stale = false;     // ... and the guest has gone on elsewhere since
};

struct SimHost {
  NodeId id;
  MachineId machine;
  BootId boot;
  std::uint64_t session = 0;  // times that it was switched on; a purge changes the boot only
  bool powered = false;
  bool frozen = false;
  bool storage_lost = false;  // whatever writes to a disk from here is paused by an I/O error
  std::map<VmId, SimDomain> domains;
  std::map<VmId, OpId> grants;    // start grants, on tmpfs
  std::map<VmId, OpId> starting;  // create calls under way whose hook has not been asked yet
  std::map<VmId, OpId> leaving;   // migrations from here that nobody has ended
  std::map<VmId, SimArrival> arriving;
  std::set<VmId> guarded;                       // on disk: the hook refuses these without a grant
  std::set<VmId> migrating_out;                 // by an external migration
  std::set<VmId> departed;                      // on disk: the hook's departure records
  std::vector<std::function<void()>> deferred;  // what waits for the host to thaw

  [[nodiscard]] bool active(VmId vm) const { return domains.count(vm) != 0; }
};

// What a checker may see, as it happens.
class WorldObserver {
 public:
  virtual ~WorldObserver() = default;
  virtual void on_active(const SimHost&, VmId) {}
  virtual void on_gone(const SimHost&, VmId) {}
  virtual void on_power(const SimHost&) {}
};

// How often things go wrong, in thousandths, and how slow they are. Changed during a run.
struct SimFaults {
  std::uint32_t start_fails = 0;
  std::uint32_t start_hangs = 0;      // the create call answers after minutes, if at all
  std::uint32_t stop_hangs = 0;
  std::uint32_t look_silent = 0;      // libvirt does not tell in time
  std::uint32_t sync_slow = 0;        // a sync of seconds
  std::uint32_t sync_fails = 0;
  std::uint32_t agent_dies = 0;      // a fence agent ends without an answer
  std::uint32_t migration_slow = 0;  // minutes instead of seconds
  std::uint32_t migration_fails = 0;
  std::uint32_t finish_lost = 0;  // all has come, and the source does not hear of it: it goes on
  std::uint32_t left_between = 0;  // ... as its libvirt died: the guest stands still on both hosts
};

// A VM that an external migration has taken to a host outside the cluster.
struct SimOutsideCopy {
  NodeId source;
  bool running = true;  // it counts as an active copy (S1)
};

class SimWorld {
 public:
  std::map<VmId, SimOutsideCopy> outside;  // every VM that an external migration was started for

  SimHost& add(NodeId id, MachineId machine);
  [[nodiscard]] SimHost& host(NodeId id) { return hosts_.at(id); }
  [[nodiscard]] const std::map<NodeId, SimHost>& hosts() const { return hosts_; }
  void observe(WorldObserver& observer) { observers_.push_back(&observer); }

  void domain_active(SimHost& host, VmId vm, SimDomain domain);
  void domain_gone(SimHost& host, VmId vm);
  void power_on(SimHost& host, BootId boot);
  void power_off(SimHost& host);

  // Hosts on which the VM is active now, ascending.
  [[nodiscard]] std::vector<NodeId> active_on(VmId vm) const;

 private:
  std::map<NodeId, SimHost> hosts_;
  std::vector<WorldObserver*> observers_;
};

class SimHypervisor;

struct SimEnv {
  explicit SimEnv(std::uint64_t seed) : prng(seed), trace(queue) {}
  SimEnv(const SimEnv&) = delete;
  SimEnv& operator=(const SimEnv&) = delete;

  // Uniform.
  SimTime between(SimTime low, SimTime high) {
    return SimTime(prng.between(low.count(), high.count()));
  }
  Uuid uuid();
  // Runs `what` after `delay` on a host: never if it has been switched off or rebooted meanwhile,
  // and not before it thaws if it is frozen.
  template <class F>
  void on_host(SimHost& host, SimTime delay, F what) {
    queue.after(delay, [&host, session = host.session, run = std::move(what)]() mutable {
      if (!host.powered || host.session != session) return;
      if (host.frozen) {
        host.deferred.emplace_back(std::move(run));
      } else {
        run();
      }
    });
  }
  void freeze(SimHost& host);
  void thaw(SimHost& host);

  SimQueue queue;
  Prng prng;
  SimTrace trace;
  SimFaults faults;
  std::map<std::string, FlatMap<NodeId, Heart>> hearts;  // on shared storage, by its path
  std::map<VmId, SimTime> broken_apps;            // dead until then, whatever is done
  std::map<VmId, SimTime> locked_images;          // every start of the VM fails until then
  std::map<std::pair<VmId, NodeId>, StartError> start_errors;  // every start there fails with it
  std::map<NodeId, SimHypervisor*> hypervisors;   // they reach each other ...
  std::function<bool(NodeId, NodeId)> connected;  // ... where the network lets them
  SimWorld world;
};

// "n3", as the simulated Corosync names its nodes.
[[nodiscard]] inline std::string name_of(NodeId id) { return "n" + std::to_string(id.value); }
// "vm12": the simulator makes UUIDs that tell their number.
[[nodiscard]] std::string name_of(VmId vm);
[[nodiscard]] VmId vm_id(std::uint32_t number);

}  // namespace clusterd::sim
