// Simulates the resources of hosts and their checks, and verifies failover readiness (R33).
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>

#include "clusterd/ports/resource_checker.h"
#include "tests/sim/actor.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimCluster;
struct SimOptions;

// The simulated needs. The disk's directory is shared by all hosts unless a fault replaces it.
inline constexpr const char* kSimBridge = "br0";
inline constexpr const char* kSimDirectory = "/shared";
inline constexpr const char* kSimDisk = "/shared/disk";

class SimChecker final : public ResourceChecker {
 public:
  using Post = std::function<void(Event)>;

  SimChecker(SimEnv& env, SimHost& host) : env_(env), host_(host) {}

  // Returns the port for a daemon that is starting.
  [[nodiscard]] ResourceChecker* connect(Post post);
  void disconnect();
  void check(const CheckResources& request) override;

  // Sets or, with nullopt, ends a fault of this host. The checks notice it shortly afterwards.
  // With `is_unnoticed`, only requested checks notice any change, until the next call.
  void set_fault(NeedKind kind, std::optional<SimNeedFault> fault, bool is_unnoticed = false);
  // Repeats all checks, as if those that hung had returned.
  void repeat_soon();

 private:
  struct Watched {
    Need need;
    std::optional<ResourceResult> reported{};
    std::optional<UseRecordWrite> write{};  // precedes the next check
  };
  void run_after(SimTime delay, bool repeats);
  [[nodiscard]] ResourceResult result_of(const Need& need, std::optional<UseRecordWrite> write);

  SimEnv& env_;
  SimHost& host_;
  bool is_unnoticed_ = false;
  Post post_;
  std::uint64_t session_ = 0;
  bool repeats_ = false;
  std::map<Digest, Watched> watched_;
  std::set<NodeId> renewed_;  // the keys of SimEnv::marker_times that this daemon has renewed
};

// Gives the VM a bridge, a writable disk, or a definition that libvirt validates.
void add_need(VmDeclaration& vm, NeedKind kind);
// Gives the VMs of some runs needs.
void draw_needs(SimOptions& sim);
// Returns the error of a start for which the host lacks a resource, or nullopt.
[[nodiscard]] std::optional<StartError> need_fault(const SimEnv& env, VmId vm, NodeId node);

void end_need_faults(SimCluster& cluster);
// Acts as the operator for VMs that last ran on a copy of their disk that no longer exists.
void accept_shared_storage(SimCluster& cluster);

// Checks R33 in a settled cluster. Breaks resources at random, compares the reported readiness with
// the truth, and then requires that a restarted VM stays down rather than run on a copy.
void check_readiness(SimCluster& cluster, Prng& prng);

class NeedWorkload final : public Actor {
 public:
  explicit NeedWorkload(SimCluster& cluster) : cluster_(cluster) {}

  // At one of two sites, gives a node without VMs an outdated copy of the storage, until the faults
  // end. Nemesis injects the other faults.
  void plan(Schedule& schedule, SimTime begin, SimTime end) override;
  void unblock() override { accept_shared_storage(cluster_); }
  void check(Prng& prng) override { check_readiness(cluster_, prng); }

 private:
  SimCluster& cluster_;
};

}  // namespace clusterd::sim
