// Simulates the Replication port of one host: it sends deltas, receives them into the journal, and
// activates replicas. The disks and journals belong to the SimSite.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/ports/replication.h"
#include "tests/sim/site.h"

namespace clusterd::sim {

class SimReplication final : public Replication {
 public:
  using Post = std::function<void(Event)>;

  SimReplication(SimSite& site, SimEnv& env, SimHost& host) : site_(site), env_(env), host_(host) {}

  // Returns the port for a daemon that is starting.
  [[nodiscard]] Replication* connect(Post post);
  // The host remains the writer of its replicas until a later daemon has configured its adapter.
  void disconnect();
  // Returns whether nothing of a daemon is left here, and then ends the host's role as a writer.
  // Its helpers outlive it while the storage hangs.
  [[nodiscard]] bool have_writers_ended();

  void configure(const ConfigureReplication& request) override;
  void run(const RunReplicationTask& request) override;
  void accept(const AcceptRead& request) override;
  void run_test(const RunSiteTest& request) override;
  void end_test(const EndSiteTest& request) override;

  // Returns whether a capture of the running VM may be open. One whose end is overdue does not
  // count, because a migration waits for it only for a limited time (D7).
  [[nodiscard]] bool captures(VmId vm) const;
  // Acts as an operator who removes the old disks that are in the way of this node's replicas.
  void remove_foreign_disks();

 private:
  struct Delta {
    VmId vm;
    PlanGeneration generation;
    std::uint64_t base = 0;  // the id of the newest point
    SimRecoveryPoint point;
    NodeId from;
    bool from_replica = false;             // the disks were a replica when they were read
    std::vector<std::uint64_t> repairs{};  // the blocks that its slice of the check has found
    std::optional<ClusterTime> instant{};  // the name of the one at which it was read
  };
  struct Sender {
    PlanGeneration generation;
    bool active = false;
    Generation run;
    Duration rpo{0};
    ReplicatedVm vm;
    std::optional<std::uint64_t> cycle{};  // the current one, and its point; nullopt: retired
    std::optional<std::uint64_t> final_task{};
    VmReplication seen{};
    std::optional<Delta> unaccepted{};  // of a stopped VM
    Duration compare_every{0};
    bool busy = false;  // it has read the VM, and the cycle has not ended
  };
  struct Receiver {
    KeptVm vm;
    std::string plan;
    KeptPlan settings;  // without its VMs

    [[nodiscard]] bool has_instants() const {
      return settings.declaration.instant_every > Duration(0);
    }
  };

  // Runs the action after the delay, unless the daemon has ended by then.
  void in_daemon(SimTime delay, std::function<void()> action);
  [[nodiscard]] SimTime work_time();
  void end_task(std::uint64_t task, std::optional<std::string> error);
  void apply_configuration();

  // ---- the owner ----
  void retire_senders();
  void configure_senders();
  [[nodiscard]] Sender* sender_in(VmId vm, std::uint64_t cycle);
  void begin_cycle(VmId vm, SimTime delay);
  void send_final_delta(const RunReplicationTask& request);
  void await_instant(const std::string& plan, ClusterTime name, SimTime at);
  void take_instant(VmId vm, ClusterTime name);
  void send_delta(VmId vm, Sender& sender, std::optional<ClusterTime> instant = std::nullopt);
  void check_slice(Delta& delta, Duration period);
  void transmit(const Delta& delta);
  void end_cycle(VmId vm, Sender& sender, std::optional<std::string> error);
  void confirm(const Delta& delta, const std::set<ClusterTime>& instants);

  // ---- the standby ----
  void configure_receivers();
  void announce_instant(const std::string& plan);
  void begin_receiving(VmId vm, const Receiver& receiver);
  void receive(const Delta& delta);
  void report_journal(VmId vm, const std::string& error = "");
  [[nodiscard]] std::optional<std::string> find_obstacle(VmId vm, const KeptVm& kept);
  void report_check(VmId vm);
  void keep_checking();
  void activate(const RunReplicationTask& request, const KeptVm& kept);
  void remove_copies(const OpId& test, const SiteTestResult& result);

  // ---- the images of a replica (site_replica_disks.cc) ----
  [[nodiscard]] std::shared_ptr<const SimPointDisks> read_disks(const KnownDisks& known,
                                                                const RunningDevices& devices);
  void adopt_disks(VmId vm, const Receiver& receiver);
  // Claims an image for each disk of the point. Returns why it cannot.
  [[nodiscard]] std::optional<std::string> place_disks(VmId vm, const Receiver& receiver,
                                                       const SimPointDisks& point);
  void write_disks(VmId vm, const Receiver& receiver, const SimPointDisks& point);
  void recover_disks(VmId vm, const Receiver& receiver, const SimPointDisks& point, bool planned);

  SimSite& site_;
  SimEnv& env_;
  SimHost& host_;
  Post post_;
  bool has_daemon_ = false;
  std::uint64_t session_ = 0;
  ConfigureReplication wanted_;
  bool applying_ = false;  // `wanted_` is not in effect yet
  SimTime asked_at_{0};    // since when that is so
  std::map<VmId, Sender> senders_;
  std::map<VmId, Receiver> receivers_;
  std::map<VmId, VmReplication> reported_;  // by the receivers
  bool checking_ = false;                   // the next check of their activations is scheduled
  std::set<std::string> announcing_;        // the plans whose next instant is scheduled
  std::map<OpId, std::string> tests_;       // the plans whose copies exist
  std::vector<std::function<void()>> waiting_tasks_;  // until `wanted_` is in effect
};

}  // namespace clusterd::sim
