// One of two simulated sites: its end of the link, the disks of the VMs of its plans, and the
// checkers for the rules that span both sites.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/runtime/driver.h"
#include "tests/sim/world.h"
#include "tests/sim/would_work_checker.h"

namespace clusterd::sim {

class SimCluster;
class SimReplication;
class SimSiteLink;

// The content of all disks of a VM. Each write stores a number that no other write has used.
using SimVersion = std::uint64_t;

// What a node reads from disks that are incomplete, or from an outdated copy of them.
inline constexpr SimVersion kStaleVersion = 0;

// The disks of a recovery point.
struct SimPointDisks {
  PointDisks layout;       // as the adapter describes them
  RunningDevices devices;  // at the site that has taken the point
  SimGuestDisks guest;     // what the guest would have read
};

struct SimRecoveryPoint {
  std::uint64_t id = 0;
  ClusterTime time;
  SimVersion content = 0;
  ReplicaCheck check{};
  ClusterTime received{};  // by the clock of the receiving node
  SimTime taken{0};        // the true time at which the guest had this content
  bool is_shared = false;  // `time` names an instant of the plan
  bool is_final = false;   // it has the content of a final delta, or of a handover
  std::shared_ptr<const SimPointDisks> disks{};
};

// The size of a VM's disks for the check of its replica.
inline constexpr std::uint64_t kSimCheckedBlocks = 1000;

// The role of a VM's disks at one site, and its journal. They are on shared storage. The images
// themselves are in SimBackupWorld.
struct SimSiteDisk {
  SimVersion content = 0;
  bool replica = false;    // deltas may have been applied, and no activation has finished since
  bool expendable = true;  // the other site has this content, or an operator has given it up
  std::deque<SimRecoveryPoint> journal;  // oldest first
  std::optional<PlanGeneration> term;    // with `since`, the KeptVm for which the journal was begun
  ClusterTime since;
  bool activated = false;
  std::optional<NodeId> writer;  // the node whose adapter may write the disks
  // The storage on which the VM has last run or received all of its data, as in storage_of().
  NodeId storage;
  bool outdated_overlay = false;  // an instant restore has left one for an earlier content
  // The blocks in which a replica differs from its VM although no bitmap marks them, each with the
  // number of sweeps that have ended since.
  std::map<std::uint64_t, std::uint32_t> differences;
  std::string guarded_in{};   // the plan, if the journal has received a point under a guard
  bool released = false;      // an operator at this site has ordered a use of the points
  SimTime recovered_from{0};  // the `taken` of the point that was last activated
  std::map<DiskId, std::string> claims{};  // the images that the journal may write
  std::set<std::string> in_the_way{};      // other images, at which a replica would be created
  RecoveredVm recovered{};                 // by the last activation
  bool delta_lags = false;                 // the last delta from these disks has made no progress
};

// Probabilities in thousandths.
struct SimSiteFaults {
  bool cut = false;              // nothing that this site sends arrives
  bool deltas_lag = false;       // the deltas that this site sends make no progress
  bool deltas_rejected = false;  // this site refuses every delta with an error
  std::uint32_t lost = 0;
  std::uint32_t repeated = 0;  // a copy of the message arrives up to minutes later
  std::uint32_t late = 0;
  std::uint32_t task_fails = 0;
  std::uint32_t adapter_slow = 0;  // a task or a new configuration takes up to a minute
  std::map<VmId, std::uint32_t> instant_missed;
};

inline constexpr const char* kSimStorageFull = "the storage of the replicas is full";

// What both sites share.
struct SimSiteTruth {
  std::uint64_t last_number = 0;  // of versions and recovery points
  // The versions from which each VM may boot: its last write, and what an operator has accepted.
  std::map<VmId, std::set<SimVersion>> current;
  // The versions that an operator has chosen in a dispute. They stay current until the VM next
  // starts, although the other site's guest may write until it is destroyed (P3).
  std::map<VmId, std::set<SimVersion>> preferred;
};

class SimSite final : public WorldObserver {
 public:
  SimSite(SimCluster& cluster, SimSiteTruth& truth);
  ~SimSite() override;
  void set_peer(SimSite& peer) { peer_ = &peer; }

  [[nodiscard]] const std::string& name() const;
  [[nodiscard]] SimCluster& cluster() const { return cluster_; }
  [[nodiscard]] SimSite& peer() const { return *peer_; }
  [[nodiscard]] SimSiteFaults& faults() { return faults_; }
  [[nodiscard]] SimSiteDisk& disk(VmId vm) { return disks_[vm]; }
  [[nodiscard]] std::uint64_t new_number() { return ++truth_.last_number; }
  [[nodiscard]] bool is_off() const;

  // ---- daemons ----
  // Adds the two ports for a daemon that is starting.
  void connect(NodeId node, const std::function<void(Event)>& post, DriverPorts& ports);
  void disconnect(NodeId node);
  [[nodiscard]] SimSiteLink& link(NodeId node) const { return *links_.at(node); }
  [[nodiscard]] SimReplication& replication(NodeId node) const { return *adapters_.at(node); }

  // ---- the link ----
  // Runs `deliver` on a host of the other site: never, once or twice, and perhaps very late.
  void transmit(NodeId to, const std::function<void()>& deliver);
  // Makes the next `count` replies of the ownership protocol wait for release_replies().
  void hold_replies(std::size_t count) { replies_to_hold_ = count; }
  // Delivers the held replies, even if the link is cut.
  void release_replies();
  void transmit_reply(NodeId to, const std::function<void()>& deliver);

  // ---- the operator ----
  // Sends the request. Its confirmations count as the operator's consent to lose data.
  ClientId command(NodeId via, const SiteCommand& request);
  // Declares that the other site has taken the plans over by a false confirmation, and that this
  // site may still run their VMs. Meanwhile D1 is not checked, and this site's writes count as
  // given up (D9). All other rules still apply.
  void set_superseded(bool superseded) { superseded_ = superseded; }

  // ---- the disks ----
  // Lets the guest write. A guest has no timer; it writes whenever that could matter.
  void write(NodeId node, VmId vm);
  // Returns the node itself if it has its own copy of the storage, and NodeId() for the shared one.
  [[nodiscard]] NodeId storage_of(NodeId node) const;
  // Returns whether the node reaches the storage that has the disks, and not an outdated copy.
  [[nodiscard]] bool has_disks(NodeId node, VmId vm);
  // Returns the version that a reader on the node gets from the VM's `devices`.
  [[nodiscard]] SimVersion read(NodeId node, VmId vm, const RunningDevices& devices);
  // Returns whether the VM may boot from this version: it has the last write, or an operator has
  // accepted the loss of the later ones.
  [[nodiscard]] bool is_current(VmId vm, SimVersion version) const;
  // Records that a restore has replaced the content. D6: the disks are not a replica.
  void restore(NodeId node, VmId vm, const std::string& source);
  // V5: replication has not replaced the content since the overlay was created.
  void check_merge(NodeId node, VmId vm);
  // V5: a new restore or recovery point must not be older than the newest one before it, unless the
  // disks themselves have gone back by an operator's order.
  void check_not_older(const std::string& point, SimVersion version, bool was_current,
                       SimVersion newest);
  // Makes the node the writer of a replica. D6: no guest and no other node uses the disks. D8: they
  // do not hold the only copy of a write.
  void claim_replica(NodeId node, VmId vm);
  // Appends to the journal. A delta may arrive after an operator has accepted the point before it,
  // and then only makes the loss smaller (D9).
  void add_point(VmId vm, const SimRecoveryPoint& point);
  // Removes the differences that a delta repairs, before it is added. V6: a sweep that began after
  // a difference arose does not end without having repaired it.
  void repair_replica(VmId vm, const ReplicaCheck& check, const std::vector<std::uint64_t>& blocks);
  // Records that the node discards or activates the journal. V8: the other site alone cannot cause
  // that while this site has a minimum age for its points.
  void give_up_points(NodeId node, VmId vm);
  // V9: all VMs of a plan with shared instants are activated with the data of one moment, unless an
  // operator has chosen their points. `wanted` is the time that the daemon has asked for.
  void check_same_moment(const std::string& plan, VmId vm, std::optional<ClusterTime> wanted,
                         const SimRecoveryPoint& point);
  // Records that the site is the standby of the plan, so that its next failover has a new moment.
  void forget_moment(const std::string& plan) { moments_.erase(plan); }
  // D2: replica disks give no new recovery point. A daemon that has hung through a handover may
  // still read them, so this is checked when this site accepts such a delta from node `from`.
  void check_replica_delta(NodeId from, VmId vm, SimVersion content);
  // Writes `data` to the replica image `source`. V11: if the VM's disks have been live here, the
  // image has no data, or is the same disk.
  void write_replica(VmId vm, const std::string& source, const SimDiskData& data, bool was_live);

  // ---- the failover ----
  // With a full storage, the journal works, but no activation does.
  void set_storage_full(bool full);
  [[nodiscard]] bool is_storage_full() const { return storage_full_; }
  // Removes the VM's recovery points behind the cluster's back.
  void lose_journal(VmId vm);
  // Returns whether the lasting faults of the replicas have not changed since a check at `time`
  // had to know them.
  [[nodiscard]] bool were_obstacles_known(SimTime time) const;
  [[nodiscard]] WouldWorkChecker& failovers() { return failovers_; }
  // V12: an activation for a failover meets a lasting `obstacle` exactly if `site check` has
  // predicted that when the failover was ordered. A fault that began or ended too late for the
  // check is an excuse.
  void check_prediction(NodeId node, const std::string& plan, VmId vm,
                        const std::optional<std::string>& obstacle);

  // D1, and D9: the VM boots from whole disks that have its last write.
  void on_active(const SimHost& host, VmId vm) override;
  void on_gone(const SimHost& host, VmId vm) override;
  void on_power(const SimHost& host) override;

 private:
  struct Prediction {
    SimTime at;
    std::vector<Notice> findings;
  };

  void deliver_after(SimTime delay, NodeId to, const std::function<void()>& deliver);
  void check_only_site(const std::string& subject, VmId vm);
  // Returns whether a daemon has a state that may have gone back to an earlier one (R10).
  [[nodiscard]] bool has_forgotten() const;
  void fail(const char* rule, const std::string& detail);

  SimCluster& cluster_;
  SimEnv& env_;
  SimSiteTruth& truth_;
  SimSite* peer_ = nullptr;
  SimSiteFaults faults_;
  bool superseded_ = false;
  bool storage_full_ = false;
  std::optional<SimTime> obstacles_changed_at_;
  std::map<std::string, Prediction> predictions_;  // by plan, for its last failover
  WouldWorkChecker failovers_{*this};
  std::map<VmId, SimSiteDisk> disks_;
  std::map<std::string, SimTime> moments_;  // of the current failover of each plan
  // The points that an operator has chosen for each plan; nullopt: the newest ones. They are kept
  // for the whole run, because a command may take effect much later.
  std::map<std::string, std::set<std::optional<ClusterTime>>> chosen_points_;
  std::map<NodeId, std::unique_ptr<SimSiteLink>> links_;
  std::map<NodeId, std::unique_ptr<SimReplication>> adapters_;
  std::size_t replies_to_hold_ = 0;
  std::vector<std::pair<NodeId, std::function<void()>>> held_replies_;
};

}  // namespace clusterd::sim
