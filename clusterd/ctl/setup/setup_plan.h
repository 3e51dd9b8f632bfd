// What the commands that change hosts over SSH have in common. Each command inspects all hosts, and
// then builds a plan whose steps are actions of the script etc/setup/setup-host.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/adapters/corosync/corosync_conf.h"
#include "clusterd/base/result.h"
#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl::setup {

using corosync::CorosyncConf;
using corosync::CorosyncNode;

// The values of `arm_watchdog` in clusterd.yaml. `undecided` means that the key is missing.
enum class Arming : std::uint8_t { undecided, no, automatic, yes };

// A host as it was before the first change.
struct Target {
  std::string destination;  // for ssh
  CorosyncNode node;        // the short host name, and the addresses that the user has given
  std::string machine_id;
  std::string reached_at;  // the address on which sshd has accepted the connection
  std::set<std::string> addresses;
  std::set<std::string> features;  // the `has` lines of setup-host
  std::string manager;             // another cluster manager that is set up, or empty
  CorosyncConf conf;
  std::string conf_digest;
  std::string key_digest;
  std::size_t firmware_keys = 0;  // the number of keys that the daemon has derived from Corosync's
  struct Watchdog {
    std::string device;       // the configured one, or else a free hardware watchdog; or empty
    bool configured = false;  // clusterd.yaml names the device
    Arming arm = Arming::undecided;
    std::optional<std::string> holder;  // set if one is in use; empty if the program is unknown
  };
  Watchdog watchdog;
  std::vector<std::string> script{"/usr/share/clusterd/setup-host"};  // runs the actions
  bool is_quorum_node = false;  // it is configured as one, or the user has named it as one
};
using Targets = std::vector<Target>;

// Runs an action of setup-host as root, and returns its output. Fails with the text of its standard
// error, or if ssh fails, in which case the action may or may not have run.
[[nodiscard]] Result<std::string> run_action(const Target& host, std::vector<std::string> action,
                                             const std::string& input = "");

// Like run_action(), but discards the output.
[[nodiscard]] Status run_step(const Target& host, const std::vector<std::string>& action,
                              const std::string& input = "");

// Reads standard input, or asks `question` on a terminal without an echo. Returns an empty string
// if the input is blank or exceeds 64 KiB.
[[nodiscard]] std::string read_secret(const char* question);

// Calls `attempt` until it succeeds. Returns its last error after one minute.
[[nodiscard]] Status retry(const std::function<Status()>& attempt);

// Returns an error with the text of the reply's notices, unless the request was carried out.
[[nodiscard]] Status reply_status(const ControlReply& reply);

// Collects rejections and steps. No step runs if there is a rejection.
class Plan {
 public:
  void reject(Notice cause) { rejections_.push_back(std::move(cause)); }
  [[nodiscard]] bool rejected() const { return !rejections_.empty(); }
  // Adds a notice to the result of a successful run.
  void note(Notice result) { notes_.push_back(std::move(result)); }
  // The same for a notice that a dry run shows too.
  void inform(Notice finding) { findings_.push_back(std::move(finding)); }

  void add(Notice description, std::function<Status()> step);
  void add(Notice description, const Target& host, const std::vector<std::string>& action,
           const std::string& input = "");
  // Sets the corosync.conf that a dry run shows, and the hosts that will have it. These hosts are
  // locked against other commands while the steps run, and doctor runs on them at the end.
  void set_outcome(const CorosyncConf& conf, const Targets& hosts);
  // Only locks the hosts while the steps run.
  void lock(const Targets& hosts) { locked_ = hosts; }

  // Runs the steps in order until one fails, or only prints them. Returns the exit code.
  [[nodiscard]] int run(const Options& options, bool dry_run) const;

 private:
  std::vector<Notice> rejections_;
  std::vector<Notice> notes_;
  std::vector<Notice> findings_;
  std::vector<std::pair<Notice, std::function<Status()>>> steps_;
  std::string conf_;
  Targets locked_;
  Targets examined_;
};

// Returns the destination and the addresses in HOST or HOST=ADDRESS,..., or nullopt if invalid.
[[nodiscard]] std::optional<Target> parse_argument(const std::string& argument);

// Fills in the host from the output of the action `inspect`.
void read_inspection(Target& host, const std::string& output);

// Inspects the host that the user has named as HOST or HOST=ADDRESS,... Adds a rejection and
// returns nullopt if the argument is invalid or the host cannot be inspected. Also adds one if a
// quorum node has libvirt, or another node lacks it.
[[nodiscard]] std::optional<Target> inspect_argument(Plan& plan, const std::string& argument,
                                                     bool is_quorum_node);

// Returns the nodes that are not quorum nodes.
[[nodiscard]] Targets vm_hosts(Targets nodes);

// Returns the nodes of one kind.
[[nodiscard]] Targets of_kind(Targets nodes, NodeKind kind);

// Returns the nodes with the satellites before the voters, and otherwise in the same order.
[[nodiscard]] Targets satellites_first(Targets nodes);

// Returns `nodes`, followed by an entry for each other satellite of `conf`. Such an entry has only
// the listed name and addresses, and no action may run on it.
[[nodiscard]] Targets with_skipped_satellites(Targets nodes, const CorosyncConf& conf);

// Returns a rejection if this host is a satellite, or if its kind cannot be read.
[[nodiscard]] std::optional<Notice> reject_on_satellite();

// Inspects a node of corosync.conf, which it reaches by its name or else by its first address.
// Returns a rejection if that fails or reaches another host.
[[nodiscard]] std::variant<Target, Notice> inspect_node(const CorosyncNode& node);

// Inspects all nodes of this host's corosync.conf but `except`, and adds a rejection for each
// failure. The voters come first. Only adds a rejection if this host is a satellite.
[[nodiscard]] Targets inspect_members(Plan& plan, const std::set<std::string>& except = {});

// The same, but also skips the satellites that are confirmed dead, with a note for each.
[[nodiscard]] Targets inspect_live_members(Plan& plan, const Options& options,
                                           const std::string& except = "");

// Returns the daemon's reply to a dry run that deletes the declaration of the node.
[[nodiscard]] ControlReply review_deletion(const Options& options, const std::string& name);

// Returns whether the node is known to be confirmed dead. May query the daemon.
[[nodiscard]] bool is_confirmed_dead(const Options& options, const NodeReport& node);

// These return the node's entry in the status or nullptr, and its state or `unknown`.
[[nodiscard]] const NodeReport* status_of_node(const StatusReport& status, const std::string& name);
[[nodiscard]] NodeStatus state_of_node(const StatusReport& status, const std::string& name);
// Returns whether a node in this state is up.
[[nodiscard]] bool is_member_state(NodeStatus state);

// Returns the status. Adds a rejection unless it is current and all `members` are up.
StatusReport check_online(Plan& plan, const Options& options, const Targets& members);

// Returns the file that `edit` makes of each voter's corosync.conf, and adds a rejection if the
// results or the keys differ. After an interruption, only some of the members have the new file.
// A satellite's file may be older, so only its key is compared. `members` must begin with a voter.
CorosyncConf edit_conf(Plan& plan, const Targets& members,
                       const std::function<CorosyncConf(const CorosyncConf&)>& edit);

// Chooses an address for a host that has none, with the name resolution of `peers` if necessary.
// Adds a rejection if there is none, or if the host does not have one of its addresses.
void choose_addresses(Plan& plan, Target& host, const Targets& peers);

// Adds a rejection if two of the hosts are the same, or if their Corosync links do not match.
void check_distinct(Plan& plan, const Targets& hosts);

// Adds a rejection if the host belongs to a cluster other than the one that `conf` describes, or
// lacks the program for its quorum device, or is a satellite that is to become a voter.
void check_available(Plan& plan, const Target& host, const CorosyncConf& conf);

// Adds the steps that admit only the addresses of `nodes` to libvirt's TLS port, on each node on
// which setup has opened that port. With `certificates`, that includes the unconfigured nodes, so
// call this before add_configuration().
void add_libvirt_filter(Plan& plan, const Targets& nodes, bool certificates);

// Adds the step that copies the files in `keys`, which are relative to the root directory.
void add_key_copy(Plan& plan, const Target& host, const Target& source,
                  const std::vector<std::string>& keys);

// Adds the steps that give an unconfigured host the files in `keys` from `source`, certificates and
// `conf`. corosync.conf comes last, so a host that has it needs none of these steps again.
void add_configuration(Plan& plan, const Target& host, const Target& source,
                       const std::vector<std::string>& keys, bool certificates,
                       const CorosyncConf& conf);

// Adds the steps that start the services on the voters `hosts`, in the cluster that `conf`
// describes.
void add_start(Plan& plan, const Targets& hosts, const CorosyncConf& conf);

// Succeeds if the host's daemon has the current state of a cluster, and is online in it.
[[nodiscard]] Status has_joined(const Target& host);

}  // namespace clusterd::ctl::setup
