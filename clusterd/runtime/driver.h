// Driver connects the Controller to the ports.
//
// It queues the inputs from the group and the adapters, passes them to the Controller one at a
// time, and executes the effects of each step in order before the next step. It makes no decisions
// and reads no clock. Only post() may be called from a thread other than the main loop's.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/engine/controller.h"
#include "clusterd/ports/backups.h"
#include "clusterd/ports/censuses.h"
#include "clusterd/ports/control.h"
#include "clusterd/ports/disks.h"
#include "clusterd/ports/event_sink.h"
#include "clusterd/ports/fencer.h"
#include "clusterd/ports/group.h"
#include "clusterd/ports/heartbeat.h"
#include "clusterd/ports/hypervisor.h"
#include "clusterd/ports/load_sampler.h"
#include "clusterd/ports/mirrors.h"
#include "clusterd/ports/prober.h"
#include "clusterd/ports/replication.h"
#include "clusterd/ports/resource_agents.h"
#include "clusterd/ports/resource_checker.h"
#include "clusterd/ports/satellite_links.h"
#include "clusterd/ports/site_link.h"
#include "clusterd/ports/store.h"
#include "clusterd/ports/volumes.h"
#include "clusterd/ports/watchdog.h"
#include "clusterd/runtime/fifo.h"
#include "clusterd/runtime/load.h"
#include "clusterd/runtime/outbox.h"
#include "clusterd/runtime/reassembly.h"
#include "clusterd/runtime/recorder.h"
#include "clusterd/runtime/relay.h"
#include "clusterd/runtime/uplink.h"

namespace clusterd {

struct DriverPorts {
  Group& group;  // a satellite does not use it
  Store& store;
  Hypervisor& hypervisor;
  Fencer& fencer;
  Control& control;
  Prober& prober;
  Recorder* recorder = nullptr;         // nullptr disables recording
  Watchdog* watchdog = nullptr;         // nullptr if the node has no watchdog
  Heartbeat* heartbeat = nullptr;       // nullptr disables storage heartbeats
  ResourceAgents* resources = nullptr;  // nullptr: no resource can be used
  ResourceChecker* checker = nullptr;   // nullptr leaves the readiness of this node unknown
  Disks* disks = nullptr;               // nullptr: the disks of VMs are not watched
  Backups* backups = nullptr;           // nullptr: every backup job times out
  SiteLink* site_link = nullptr;        // nullptr: no other site is reachable
  Replication* replication = nullptr;   // nullptr: no disk is replicated
  LoadSampler* load = nullptr;          // nullptr: the load is not measured
  Mirrors* mirrors = nullptr;           // nullptr: no mirror can be used
  Volumes* volumes = nullptr;           // nullptr: no volume job ends, and no storage responds
  SatelliteLinks* links = nullptr;      // nullptr: this voter relays for no satellite
  Censuses* censuses = nullptr;         // nullptr: no node replies to a census
};

// Work for another thread. It returns what remains to be done on the main loop's thread.
using BackgroundJob = std::function<std::function<void()>()>;

// Each callback is optional. All except `wake` are called on the main loop's thread.
struct DriverCallbacks {
  std::function<void()> wake;  // an event was posted, so run_pending() is due
  // Makes the group deliver the input in its sockets, and returns true if none remains. The
  // controller must not act while a sign of life or a cancellation is still unread (R14).
  std::function<bool()> poll;
  std::function<void(const std::string& line)> log;  // the line ends with "[notice code]"
  std::function<void()> alive;  // feeds systemd's watchdog after a blocking disk write
  // Assigns a new boot id for the daemon's next start, after a fenced node has destroyed its VMs
  // (R21). If this fails, the Exit effect is ignored.
  std::function<Status()> renew_boot;
  std::function<void(int code, const std::string& reason)> exit;  // `reason` is like a log line
  // A message was rejected. `reason` is the name of a WireFault, "fragment", "snapshot", "link" for
  // a frame of a satellite or a relay, or "own" for an invalid message that this daemon created.
  std::function<void(NodeId sender, std::string_view reason)> rejected;
  // After each run_pending(), with Controller::standing().
  std::function<void(const ClusterState&, const LocalView&)> state;
  std::function<void(const ClusterState&)> applied;                  // after each delivered message
  std::function<void(const ClusterState&)> stepped;                  // before the effects of a step
  // Runs the jobs in order on another thread, and then each one's result on the main loop, after
  // which run_pending() is due. Without this callback, the driver runs the jobs itself.
  std::function<void(BackgroundJob)> background;
  // The controller sends this message, which it has derived from this state.
  std::function<void(const ClusterState&, const Message&)> sending;
};

struct DriverCounters {
  std::uint64_t steps = 0;
  std::uint64_t sent = 0;
  std::uint64_t delivered = 0;
  std::uint64_t rejected = 0;
  std::uint64_t snapshots_written = 0;
  friend bool operator==(const DriverCounters&, const DriverCounters&) = default;
};

class Driver final : public GroupListener, public LinkListener, public EventSink {
 public:
  // A snapshot is written after this many log records, or bytes of records. A large state needs
  // more records, so that the cost of the snapshots for each record does not grow with it.
  static constexpr std::size_t kRecordsPerVm = 4;
  static constexpr std::size_t kRecordsPerSnapshot = 4096;
  static constexpr std::size_t kBytesPerSnapshot = 32 * 1024 * 1024;
  // A daemon that replayed this many records writes a snapshot at once, to speed up its next start.
  static constexpr std::size_t kReplayedPerSnapshot = 16;

  Driver(const NodeIdentity& self, Loaded loaded, DriverPorts ports, DriverCallbacks callbacks,
         Instant now);
  Driver(const Driver&) = delete;
  Driver& operator=(const Driver&) = delete;

  // Processes the queued inputs, and then lets the controller plan. `now` must not decrease.
  void run_pending(Instant now);
  // Returns the latest time for the next run_pending().
  [[nodiscard]] Instant next_deadline() const;

  void on_view(const ViewChanged& view) override;
  void on_quorum(const QuorumChanged& quorum) override;
  void on_silent(const FlatSet<NodeId>& nodes) override;
  void on_stalled() override;
  void on_message(GroupMember sender, std::string_view bytes) override;
  void on_lost(const std::string& reason) override;
  void on_writable() override;
  void on_frame(LinkId link, NodeId peer, std::string_view bytes) override;
  void on_closed(LinkId link) override;
  void post(Event event) override;

  // Returns true after an Exit effect or a fatal error. The driver then ignores all input.
  [[nodiscard]] bool exited() const { return exited_; }
  [[nodiscard]] const Controller& controller() const { return controller_; }
  [[nodiscard]] const DriverCounters& counters() const { return counters_; }
  // Returns the number of messages that the group has not accepted yet.
  [[nodiscard]] std::size_t unsent() const { return outbox_.waiting(); }

 private:
  struct Packet {
    GroupMember sender;
    std::string bytes;
  };
  struct Writable {};
  struct Lost {
    std::string reason;
  };
  struct JobEnded {
    std::function<void()> finish;
  };
  struct FrameReceived {
    LinkId link;
    NodeId peer;
    std::string bytes;
  };
  struct LinkClosed {
    LinkId link;
  };
  using GroupInput = std::variant<ViewChanged, QuorumChanged, Packet, Writable, Lost, PeersSilent,
                                  GroupStalled, JobEnded, FrameReceived, LinkClosed>;
  // A periodic snapshot that is being encoded.
  struct Compaction {
    std::vector<std::string> records;  // appended after the state was copied
  };

  [[nodiscard]] bool is_turn_over() const;
  void drain();
  [[nodiscard]] bool idle() const;
  void handle(ViewChanged& view);
  void handle(QuorumChanged& quorum);
  void handle(Packet& packet);
  void handle(Writable&);
  void handle(PeersSilent& silent);
  void handle(GroupStalled& stalled) { step(stalled); }
  void handle(Lost& lost);
  void handle(JobEnded& job) { job.finish(); }
  void handle_posted(Event& event);
  void deliver(GroupMember sender, const std::string& bytes);
  void step_with_message(GroupMember sender, Message message, Digest digest, std::string record);
  void reject(NodeId sender, std::string_view kind, const std::string& detail);
  void count_rejected(NodeId sender, std::string_view kind);
  void step(Event&& event);
  void end_turn();

  void execute(const Multicast& effect);
  void execute(const AppendToLog& effect);
  void execute(const SyncLog& effect);
  void execute(const InstallState& effect);
  void execute(const MoveStateAside& effect);
  void execute(const ProbeStore& effect);
  void execute(const SendSnapshot& effect);
  void execute(const Protect& effect);
  void execute(const KeepDevices& effect);
  void execute(const UpdateDeparture& effect);
  void execute(const CaptureFirmware& effect);
  void execute(const ForgetFirmware& effect);
  void execute(const DispatchStart& effect);
  void execute(const DispatchStop& effect);
  void execute(const RevokeAndQuery& effect);
  void execute(const QueryDomain& effect);
  void execute(const ListDomains& effect);
  void execute(const DispatchPower& effect);
  void execute(const CancelPower& effect);
  void execute(const RunFenceTest& effect);
  void execute(const Reply& effect);
  void execute(const WatchGuest& effect);
  void execute(const TrackGuestAddresses& effect);
  void execute(const UnwatchGuest& effect);
  void execute(const RepairGuest& effect);
  void execute(const RunInGuest& effect);
  void execute(const RunSiteTest& effect);
  void execute(const EndSiteTest& effect);
  void execute(const AcceptRead& effect);
  void execute(const ExcludeFromProbes& effect);
  void execute(const SkipShutdown& effect);
  void execute(const ResumeGuest& effect);
  void execute(const SaveDiagnostics& effect);
  void execute(const UnblockLibvirt& effect);
  void execute(const DispatchReconfiguration& effect);
  void execute(const DispatchMigration& effect);
  void execute(const CancelMigration& effect);
  void execute(const AdmitMigration& effect);
  void execute(const FinishMigration& effect);
  void execute(const StartSecondary& effect);
  void execute(const ControlPrimary& effect);
  void execute(const RenewWatchdog& effect);
  void execute(const CloseWatchdog& effect);
  void execute(const ConfigureHeartbeat& effect);
  void execute(const ConfigureRenewer& effect);
  void execute(const TakeCensus& effect);
  void execute(const SetLoadInterval& effect);
  void execute(const WatchDisks& effect);
  void execute(const UnwatchDisks& effect);
  void execute(const ReleaseLocks& effect);
  void execute(const WatchNfsClient& effect);
  void execute(const ReleaseNfsOwner& effect);
  void execute(const CheckResources& effect);
  void execute(const RunResourceAgent& effect);
  void execute(const WatchMirror& effect);
  void execute(const RunMirrorAction& effect);
  void execute(const RunVolumeJob& effect);
  void execute(const CancelVolumeJob& effect);
  void execute(const ConcludeMove& effect);
  void execute(const CheckPool& effect);
  void execute(const SurveyVolumes& effect);
  void execute(const GuardDevices& effect);
  void execute(const Inspect& effect);
  void execute(const RunBackupJob& effect);
  void execute(const CancelBackupJob& effect);
  void execute(const SealPoint& effect);
  void execute(const ThawGuest& effect);
  void execute(const CleanUpBackups& effect);
  void execute(const RemoveBitmaps& effect);
  void execute(const CheckRepository& effect);
  void execute(const ConfigureSiteLink& effect);
  void execute(const PublishSiteView& effect);
  void execute(const CreateSiteCertificate& effect);
  void execute(const ConfigureReplication& effect);
  void execute(const RunReplicationTask& effect);
  void execute(const Exit& effect);
  void execute(const LogLine& effect);

  // These are in driver_snapshots.cc.
  void run_in_background(BackgroundJob job);
  // Encodes a copy of the state in the background. `then` gets nullopt if no daemon could read it.
  void encode_in_background(std::function<void(std::optional<std::string>)> then);
  [[nodiscard]] std::optional<std::string> accept(std::variant<std::string, Notice> encoded);
  void cut_snapshot_when_due();
  void receive_snapshot(NodeId sender, Snapshot snapshot);
  void report_transfer_progress();

  // These are in driver_satellites.cc.
  void open_links(SatelliteLinks& links, bool unwritable);
  void handle(FrameReceived& frame);
  void handle(LinkClosed& closed);
  void expire_links();
  void advance_links();
  [[nodiscard]] Instant next_link_deadline() const;
  void execute(const ProbeSatellites& effect);

  void send(const Message& message);
  void fail(Notice reason);
  void log(const Notice& line);

  const NodeIdentity self_;
  DriverPorts ports_;
  DriverCallbacks callbacks_;
  bool store_in_use_ = false;  // the store holds a snapshot that the log continues
  const bool store_too_new_;   // a newer version wrote the store, so no snapshot may replace it
  std::size_t records_ = 0;    // appended since the last snapshot
  std::size_t record_bytes_ = 0;
  std::shared_ptr<Compaction> compaction_;  // null if none is in progress
  Controller controller_;
  Outbox outbox_;
  Reassembly reassembly_;
  std::optional<Relay> relay_;    // only on a voter
  std::optional<Uplink> uplink_;  // only on a satellite
  Instant now_;
  Fifo<GroupInput> group_inputs_;
  std::mutex posted_mutex_;
  Fifo<Event> posted_;                    // guarded by posted_mutex_
  std::atomic<bool> any_posted_ = false;  // written under posted_mutex_, read without it
  ViewChanged last_view_;
  std::uint64_t views_ = 0;  // counts the membership changes
  Instant progress_reported_at_;
  Instant pending_reported_at_;
  // The log record of the message that is being delivered; empty at other times.
  std::string record_;
  Position before_record_;  // of the replica, before that message
  // If it is set, run_pending() returns, and its next call begins with it. The stages of a large
  // configuration change or checkpoint thus have a turn of the main loop each.
  std::function<void()> next_turn_;
  std::size_t turn_bytes_ = 0;  // of the inputs that this run_pending() has handled
  bool exited_ = false;
  DriverCounters counters_;
};

}  // namespace clusterd
