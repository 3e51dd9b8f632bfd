// Runs a scenario file on a simulated cluster.
//
// A scenario consists of commands and expectations. If it has the `timeline` directive, each
// command is followed by indented lines with the events that it caused. Running the scenario
// generates these lines again, and they must not differ. Expectations are never generated, so
// rewriting a file cannot make a broken expectation pass.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/api/report.h"
#include "tests/scenario/words.h"
#include "tests/sim/cluster.h"
#include "tests/sim/site_pair.h"

namespace clusterd::scenario {

struct Played {
  std::string text;                   // the file with the timeline of this run, if it has one
  bool keeps_timeline = false;        // the file has the `timeline` directive
  std::vector<std::string> failures;  // such as "line 12: expected vm1 on n4, but ..."
};

class Player {
 public:
  enum class Mode : std::uint8_t {
    test,   // stops at the first failure
    print,  // always generates the timeline, marks failures in it, and stops only at a violation
  };

  // `seed` applies unless the scenario sets its own.
  explicit Player(Mode mode, std::uint64_t seed = 1);
  ~Player();

  // Runs the text of a whole file. An invalid line, an expectation that does not hold and a
  // violated invariant are failures.
  [[nodiscard]] Played play(const std::string& text);

 private:
  using Command = std::function<void(const Words&)>;

  void add_declaring();
  void add_faults();
  void add_network();
  void add_devices();
  void add_lease_paths();
  void add_guests();
  void add_device_changes();
  void add_firmware();
  void add_libvirt();
  void add_migration_faults();
  void add_resources();
  void add_load();
  [[nodiscard]] std::string check_resource(const Words& condition) const;
  void add_backups();
  void declare_backups(Declarations& all, const Words& words) const;
  void backup(const Words& words);
  [[nodiscard]] std::string check_backup(const Words& condition) const;
  void add_mirrors();
  void declare_mirror(Declarations& all, const Words& words) const;
  [[nodiscard]] std::string check_mirror(const Words& condition) const;
  void add_nfs();
  [[nodiscard]] std::string check_nfs(const Words& condition) const;
  void add_volumes();
  void add_disk_moves();
  [[nodiscard]] std::string check_move(const Words& condition) const;
  void add_inquiries();
  [[nodiscard]] std::string check_volume(const Words& condition) const;
  void add_disk_snapshots();
  [[nodiscard]] std::string check_disk_snapshot(const Words& condition) const;
  void add_sites();
  static void declare_plan(Declarations& all, const Words& words);
  void site_command(const Words& words);
  void set_min_point_age(const Words& words);
  void await_site_reply(sim::SimTime limit);
  [[nodiscard]] std::string check_site(const Words& condition) const;
  void add_world();
  void add_operator();
  void add_time();
  void run(const std::string& line);
  void append_timeline(std::string& text);

  void declare(Declarations& all, const Words& words) const;
  void make_cluster();
  void begin_timeline();
  void bootstrap();
  void mark();
  void watch_alarms(const Words& words);
  void sample_alarms(sim::SimCluster& watched);
  void when(const Words& words);
  void on_ordered(const std::string& bytes);
  void operate_device(sim::SimDevice& device, const Words& words);
  void apply(const Words& words);
  void forge(const Words& words);
  void ctl(const Words& words);
  void partition(const Words& words);
  void expect(const Words& words);
  void until(const Words& words);

  // Each returns an empty string if the condition holds, and otherwise describes what was found.
  [[nodiscard]] std::string check(Words condition) const;
  [[nodiscard]] std::string check_vm(const Words& condition) const;
  [[nodiscard]] std::string check_node(const Words& condition) const;
  [[nodiscard]] std::string check_current(const Words& condition) const;
  [[nodiscard]] std::string check_reply(const Words& condition) const;
  [[nodiscard]] std::string check_firmware(const Words& condition) const;
  [[nodiscard]] std::string check_source(const Words& condition) const;
  [[nodiscard]] std::string check_disks(const Words& condition) const;
  [[nodiscard]] std::string check_task_count(const Words& condition) const;
  [[nodiscard]] std::string check_events(const Words& condition) const;
  [[nodiscard]] std::string check_count(const Words& condition) const;
  [[nodiscard]] std::string check_reserve() const;
  [[nodiscard]] std::string check_quiet() const;

  [[nodiscard]] StatusReport status() const;
  // Returns the newest committed state, else that of any responsive daemon, else nullptr.
  [[nodiscard]] const ClusterState* newest() const;

  // Each throws Failure if the object does not exist.
  sim::SimCluster& cluster() const;
  sim::SimSite& site() const;
  sim::SimNode& node(const std::string& name) const;
  sim::SimNode& running_node(const std::string& name) const;
  sim::SimNode& node_of_vm(const std::string& name) const;

  // The pending `when` command.
  struct Awaited {
    std::size_t kind = 0;  // an index of Body
    std::string then;
  };

  // The `watch-alarms` command of one cluster.
  struct AlarmWatch {
    std::vector<std::string> expected;         // codes
    std::map<std::string, Notice> unexpected;  // the first alarm with each other code
    LogIndex sampled;                          // the entry after which the last sample was taken
  };

  const Mode mode_;
  bool keeps_timeline_ = false;
  std::map<std::string, Command> commands_;
  sim::SimOptions options_;
  std::vector<Words> declared_;
  std::unique_ptr<sim::SimCluster> cluster_;
  std::optional<sim::SimOptions> recovery_options_;
  std::unique_ptr<sim::SimSitePair> sites_;
  sim::SimCluster* selected_ = nullptr;  // by `at-recovery-site`
  ClientId site_client_;                 // of the last `site` command
  sim::SimTime zero_{0};                 // the start of the timeline
  std::size_t printed_ = 0;              // trace lines that are already in the timeline
  sim::Activity marked_;                 // the counts at the last `mark`
  std::uint64_t marked_event_ = 0;       // the first history event after the last `mark`
  std::optional<Awaited> awaited_;
  std::map<const sim::SimCluster*, AlarmWatch> watches_;
  ControlReply reply_;  // to the last operator request
};

}  // namespace clusterd::scenario
