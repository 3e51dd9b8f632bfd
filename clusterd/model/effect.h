// Effects: everything a Controller can ask of the world, as values. The driver executes the
// effects of one step in order, before it hands over the next event.
#pragma once

#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/model/event.h"

namespace clusterd {

// Sends to the group. Delivery of the own message is the only acknowledgement; what a view
// change voids is not sent again by the driver: the controller asks anew if it still wants it.
struct Multicast {
  Message message;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.message);
  }
};

// Appends the message just delivered to the log on disk, without making it durable.
struct AppendToLog {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};

// Makes all appended entries durable, then answers StoreSynced{upto}. Stands after the
// AppendToLog and Protect effects that it covers, and before the Ack that tells of it.
struct SyncLog {
  LogIndex upto;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.upto);
  }
};

// Replaces snapshot and log on disk by the controller's current state, durably, then answers
// StoreSynced{upto}.
struct InstallState {
  LogIndex upto;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.upto);
  }
};

// Moves the state on disk aside, with the controller's current one beside it, for whoever finds out
// how it came to differ from the other members' (R29): the next daemon begins without a state.
struct SetStateAside {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};

// Encodes the controller's state at this very moment and sends it as Snapshot{mark}.
struct SendSnapshot {
  std::uint64_t mark = 0;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.mark);
  }
};

// Makes libvirt's hook refuse the domain without a grant, for ever and durably (R23).
struct Protect {
  VmId vm;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm);
  }
};

struct DispatchStart {
  OpId op;
  VmId vm;
  std::string name;
  Generation generation;
  std::string xml;      // as declared; the hypervisor adds metadata and transience
  Duration timeout{0};  // after it the outcome is unknown

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op, s.vm, s.name, s.generation, s.xml, s.timeout);
  }
};

// What the cluster holds against a guest: kept on its host, with what the guest looks like.
struct Findings {
  std::string name;                 // of the VM
  std::string verdict;              // one sentence
  std::vector<std::string> checks;  // those that fail, each with its last answer
  bool agent = false;               // its guest agent answers, as far as is known
  Duration memory_dump{0};          // its memory is dumped, for at most this long; 0: it is not

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.verdict, s.checks, s.agent, s.memory_dump);
  }
};

struct DispatchStop {
  OpId op;
  VmId vm;
  Duration shutdown_timeout{0};  // the guest's time to shut down by itself; 0: destroy at once
  Duration destroy_timeout{0};
  Cause cause = Cause::desired;
  std::optional<Findings> findings{};  // set: evidence is kept before the guest is touched

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op, s.vm, s.shutdown_timeout, s.destroy_timeout, s.cause, s.findings);
  }
};

// Lets a guest run on that an I/O error has paused; one that stands still for another reason is not
// touched. Answers GuestResumed.
struct ResumeGuest {
  VmId vm;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm);
  }
};

// Copies a guest to another host, which has admitted it, and keeps the copy paused there. Answers
// VmOperationEnded: done: nothing of it is left here; failed_without_effect: it runs on here.
struct DispatchMigration {
  OpId op;
  VmId vm;
  NodeId target;
  std::string address;  // of the target's libvirt
  MigrationSettings how;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op, s.vm, s.target, s.address, s.how);
  }
};

// Ends a migration from here; its DispatchMigration answers.
struct CancelMigration {
  OpId op;
  VmId vm;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op, s.vm);
  }
};

// Makes libvirt's hook let a guest in that comes from another host. Stands before the AdmitVm of
// the same batch.
struct AdmitMigration {
  OpId op;
  VmId vm;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op, s.vm);
  }
};

// Lets the copy of a guest that has come here run on; destroys one that is not complete. Answers
// VmOperationEnded: done: it runs; failed_without_effect: nothing of it is here.
struct DispatchTakeOver {
  OpId op;
  VmId vm;
  Duration timeout{0};

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op, s.vm, s.timeout);
  }
};

// Takes the start grant back, and ends a migration from here that is under way; then looks: after
// this the operation can no longer take effect, so that the answer LookedUp{look} decides (R23).
struct RevokeAndLook {
  OpId op;
  VmId vm;
  std::uint64_t look = 0;
  // The guest was to leave this host. If libvirtd died before it knew whether the copy is complete,
  // the guest stands still for ever: it goes on here, as no copy runs before the log says so.
  bool leaves = false;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op, s.vm, s.look, s.leaves);
  }
};

struct LookUp {
  VmId vm;
  std::uint64_t look = 0;
  bool describe = false;  // nobody has declared it: what is it?

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm, s.look, s.describe);
  }
};

// Every domain of `known`, and every other domain that is protected on this host.
struct ListDomains {
  std::uint64_t look = 0;
  std::set<VmId> known;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.look, s.known);
  }
};

// Begins the checks of a guest that runs here, or begins them anew under another number.
struct WatchGuest {
  VmId vm;
  std::string name;
  std::uint64_t watch = 0;  // echoes in GuestChecked and GuestRepaired
  HealthPolicy policy;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm, s.name, s.watch, s.policy);
  }
};

struct UnwatchGuest {
  VmId vm;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm);
  }
};

// Lists the hosts that a guest must not direct probes to, as IP addresses or host names. Replaces
// the previous list. The engine emits it before the first WatchGuest and after every change.
struct ExcludeFromProbes {
  std::set<std::string> nodes;
  std::set<std::string> fence_devices;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.nodes, s.fence_devices);
  }
  friend bool operator==(const ExcludeFromProbes&, const ExcludeFromProbes&) = default;
};

// Runs the policy's repair command in a watched guest; answers GuestRepaired.
struct RepairGuest {
  VmId vm;
  std::uint64_t watch = 0;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.vm, s.watch);
  }
};

struct NamedDevice {
  std::string name;
  FenceDevice device;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.name, s.device);
  }
};

struct DispatchPower {
  OpId op;
  PowerOpKind kind = PowerOpKind::read_power;
  NodeId target;
  std::string target_name;
  std::vector<std::vector<NamedDevice>> levels;
  std::uint32_t retries = 0;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op, s.kind, s.target, s.target_name, s.levels, s.retries);
  }
};

// Kills the agents of this operation with their process group (R19).
struct CancelPower {
  OpId op;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.op);
  }
};

// Asks every device of these levels for its status and reads every secret; changes nothing.
struct RunFenceTest {
  ClientId client;
  std::map<std::string, std::vector<std::vector<NamedDevice>>> nodes;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.client, s.nodes);
  }
};

struct Reply {
  ClientId client;
  ControlReply reply;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.client, s.reply);
  }
};

// This host may live until then, whatever becomes of this daemon: its watchdog is opened if it is
// not, and resets it afterwards. Answers WatchdogChanged when it opens, or cannot.
struct KeepWatchdog {
  Instant until;
  Duration lease{0};    // told to the next daemon
  Duration timeout{0};  // wanted of the hardware

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.until, s.lease, s.timeout);
  }
};

// Ends it in order: it resets nobody afterwards. Stands after every member knows of it.
struct CloseWatchdog {
  template <class Self, class F>
  static void fields(Self&, F&& f) {
    f();
  }
};

struct WatchedStorage {
  std::string path;                      // a device or a file, the same on all hosts
  FlatMap<NodeId, WatchedHost> others;   // who write there, too

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.path, s.others);
  }
  friend bool operator==(const WatchedStorage&, const WatchedStorage&) = default;
};

// This host writes its heartbeat on these storages from now on, also while no daemon runs, and
// looks for those of the others. Answers StorageSeen at every change. Replaces the last order.
struct KeepHeartbeat {
  ClusterId cluster;
  Host self;
  std::map<std::string, WatchedStorage> storages;  // by name

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.cluster, s.self, s.storages);
  }
  friend bool operator==(const KeepHeartbeat&, const KeepHeartbeat&) = default;
};

// Ends the daemon so that its supervisor starts it again with a clean slate.
struct Exit {
  int code = 0;
  std::string reason;
  bool purged = false;  // nothing of this boot runs any more: the daemon comes back as another one

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.code, s.reason, s.purged);
  }
};

struct LogLine {
  std::string line;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.line);
  }
};

using Effect =
    std::variant<Multicast, AppendToLog, SyncLog, InstallState, SetStateAside, SendSnapshot,
                 Protect, DispatchStart, DispatchStop, RevokeAndLook, LookUp, ListDomains,
                 DispatchPower, CancelPower, RunFenceTest, Reply, Exit, LogLine, WatchGuest,
                 UnwatchGuest, RepairGuest, DispatchMigration, CancelMigration, AdmitMigration,
                 DispatchTakeOver, KeepWatchdog, CloseWatchdog, ResumeGuest, KeepHeartbeat,
                 ExcludeFromProbes>;
using Effects = std::vector<Effect>;

}  // namespace clusterd
