// A Driver that is the only member of its group, with fake ports that a test can inspect and break.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/ports/event_sink.h"
#include "clusterd/runtime/driver.h"
#include "tests/support/cluster_builder.h"

namespace clusterd::test {

struct BenchGroup final : Group {
  SendStatus multicast(std::string_view bytes) override {
    sent.emplace_back(bytes);
    return SendStatus::queued;
  }
  void leave() override {}
  std::deque<std::string> sent;
};

struct BenchStore final : Store {
  Result<StoredState> load() override { return content; }
  Status try_write(std::size_t) override {
    if (broken) return Error{"no space left on device"};
    return ok_status();
  }
  Status append(std::string_view record) override {
    if (broken) return Error{"no space left on device"};
    content.records.emplace_back(record);
    return ok_status();
  }
  void sync(LogIndex upto) override { sink->post(StoreSynced{upto, true, ""}); }
  Status install(std::string_view snapshot, std::optional<LogIndex> upto) override {
    if (broken) return Error{"no space left on device"};
    if (upto) sink->post(StoreSynced{*upto, true, ""});
    content.condition = StoreCondition::intact;
    content.snapshot = snapshot;
    content.records.clear();
    ++installs;
    return ok_status();
  }
  Status compact(std::string snapshot, const std::vector<std::string>& records) override {
    if (const Status installed = install(snapshot, std::nullopt); !installed) return installed;
    content.records = records;
    return ok_status();
  }
  Status move_aside(std::string_view) override {
    content = StoredState{StoreCondition::state_lost, "moved aside", "", {}};
    return ok_status();
  }
  StoredState content;
  EventSink* sink = nullptr;
  bool broken = false;
  int installs = 0;
};

struct BenchHypervisor final : Hypervisor {
  void start(const DispatchStart&) override {}
  void stop(const DispatchStop&) override {}
  void skip_shutdown(const SkipShutdown&) override {}
  void resume(const ResumeGuest&) override {}
  void save_diagnostics(const SaveDiagnostics&) override {}
  void unblock(const UnblockLibvirt&) override {}
  void reconfigure(const DispatchReconfiguration&) override {}
  void start_secondary(const StartSecondary&) override {}
  void control_primary(const ControlPrimary&) override {}
  void migrate(const DispatchMigration&) override {}
  void cancel(const CancelMigration&) override {}
  void finish_migration(const FinishMigration&) override {}
  Status admit(const AdmitMigration&) override { return ok_status(); }
  void revoke_and_query(const RevokeAndQuery&) override {}
  // Every query fails immediately.
  void query(const QueryDomain& request) override {
    ++queries;
    sink->post(DomainQueried{request.vm, request.query_id, std::nullopt});
  }
  void list(const ListDomains&) override {}
  void capture_firmware(const CaptureFirmware&) override {}
  void forget_firmware(const ForgetFirmware&) override {}
  void keep_devices(const KeepDevices&) override {}
  void update_departure(const UpdateDeparture&) override {}
  void protect(VmId vm) override { guarded.insert(vm); }
  std::set<VmId> protected_vms() const override { return guarded; }
  std::set<VmId> guarded;
  EventSink* sink = nullptr;
  int queries = 0;
};

struct BenchFencer final : Fencer {
  void operate(const DispatchPower&) override {}
  void cancel(OpId) override {}
  void test(const RunFenceTest&) override {}
};

struct BenchProber final : Prober {
  void watch(const WatchGuest&) override {}
  void track_addresses(const TrackGuestAddresses&) override {}
  void unwatch(const UnwatchGuest&) override {}
  void repair(const RepairGuest&) override {}
  void run(const RunInGuest&) override {}
  void exclude(const ExcludeFromProbes&) override {}
};

struct BenchControl final : Control {
  void reply(ClientId client, const ControlReply& reply) override { replies[client] = reply; }
  std::map<ClientId, ControlReply> replies;
};

class DriverBench {
 public:
  static constexpr GroupMember kSelf{NodeId(1), 10};

  DriverBench() { start(); }

  // Starts a new daemon from the contents of the store, as after a crash. It supports the feature
  // levels up to `level`.
  void start(std::uint32_t level = kFeatureLevel) {
    auto loaded = load(store, hypervisor, ClusterTime{1767225600000}, level);
    CLUSTERD_ASSERT(loaded.ok());
    problem = loaded.value().problem;
    condition = loaded.value().start.condition;
    DriverCallbacks calls;
    calls.poll = [this] { return !poll || poll(); };
    calls.exit = [this](int, const std::string& reason) { exit_reason = reason; };
    calls.rejected = [this](NodeId sender, std::string_view reason) {
      ++rejected[{sender, std::string(reason)}];
    };
    calls.background = [this](BackgroundJob job) {
      if (holds_jobs) return jobs.push_back(std::move(job));
      job()();
    };
    jobs.clear();
    exit_reason.clear();
    group.sent.clear();
    const NodeIdentity identity{NodeId(1), MachineId{numbered_uuid(4, 1)},
                                BootId{numbered_uuid(2, 1)}, Incarnation(++runs), level};
    driver = std::make_unique<Driver>(
        identity, std::move(loaded).value(),
        DriverPorts{group, store, hypervisor, fencer, control, prober, recorder}, std::move(calls),
        now);
    store.sink = hypervisor.sink = driver.get();
  }

  void view() {
    ViewChanged alone{{kSelf}, {NodeId(1)}, {}};
    alone.quorum.quorate = true;
    alone.quorum.votes = {{NodeId(1), 1}};
    alone.quorum.names = {{NodeId(1), "n1"}};
    driver->on_view(alone);
  }

  // Runs the driver for two simulated seconds, delivering its messages back to it.
  void settle() {
    for (int round = 0; round < 200 && !driver->exited(); ++round) {
      now += Duration(10);
      while (!group.sent.empty()) {
        driver->on_message(kSelf, group.sent.front());
        group.sent.pop_front();
      }
      driver->run_pending(now);
    }
  }

  // Runs the background jobs that were held back, and lets the driver use their results.
  void finish_jobs() {
    for (const BackgroundJob& job : std::exchange(jobs, {})) job()();
    driver->run_pending(now);
  }

  ControlReply send_request(ControlRequest what) {
    const ClientId client(++clients);
    driver->post(ClientRequest{client, std::move(what), "uid 0"});
    settle();
    return control.replies.count(client) != 0 ? control.replies[client]
                                              : ControlReply{ReplyCode::unknown};
  }

  void initialize() {
    view();
    settle();
    const ControlReply reply = send_request(InitCluster{"bench"});
    CLUSTERD_ASSERT(reply.code == ReplyCode::done);
  }

  [[nodiscard]] const ClusterState& state() const { return driver->controller().state(); }
  [[nodiscard]] bool exited_with(NoticeCode code) const {
    return exit_reason.ends_with("[" + std::string(code.name) + "]");
  }

  BenchGroup group;
  BenchStore store;
  BenchHypervisor hypervisor;
  BenchFencer fencer;
  BenchProber prober;
  BenchControl control;
  std::function<bool()> poll;    // DriverCallbacks::poll; if empty, the sockets are always drained
  Recorder* recorder = nullptr;  // takes effect at the next start()
  bool holds_jobs = false;       // background jobs wait for finish_jobs()
  std::deque<BackgroundJob> jobs;
  std::unique_ptr<Driver> driver;
  std::optional<Notice> problem;
  StoreCondition condition = StoreCondition::blank;
  std::string exit_reason;
  std::map<std::pair<NodeId, std::string>, int> rejected;
  Instant now{Duration(5000)};
  std::uint64_t runs = 0;
  std::uint64_t clients = 0;
};

}  // namespace clusterd::test
