// LibvirtHypervisor: implements the Hypervisor port and GuestAgent with libvirt's C API.
//
// One connection receives events. Calls run on worker threads, each with its own connection and a
// deadline. A call that misses its deadline is reported as unknown. If it takes effect later, a
// DomainChanged event makes the engine query the domain again. Only migration progress is polled,
// and whether libvirt could start a domain.
//
// Only one instance may exist at a time, because libvirt has one event loop per process. The
// caller's thread never calls libvirt, and accesses only the files of guard_files.h.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/model/vm/health.h"
#include "clusterd/ports/hypervisor.h"
#include "clusterd/ports/sink.h"
#include "resource-agents/libvirt/guest/guest_agent.h"
#include "resource-agents/libvirt/operations/change_carrier.h"
#include "resource-agents/libvirt/operations/pair_driver.h"
#include "resource-agents/libvirt/stores/firmware_store.h"

namespace clusterd::libvirt {

struct LibvirtOptions {
  // With kNoLibvirt, every domain is absent for as long as the machine has no hypervisor.
  std::string uri = "qemu:///system";
  std::string virt_type = "kvm";  // or qemu; the domain type whose capabilities are reported
  bool may_sleep = false;         // copied to HostFacts
  WatchdogFacts watchdog{};       // copied to HostFacts
  std::string version;            // of clusterd; copied to HostFacts
  // The hook has these two paths compiled in, and works only with the defaults.
  std::string run_dir = "/run/clusterd";
  std::string state_dir = "/var/lib/clusterd";
  // The path of the libvirt hook. The node cannot start VMs unless libvirt calls it. An empty
  // path disables this check.
  std::string hook;
  // These three may be empty. They are called from any thread and must not block.
  std::function<void(const std::string&)> log;
  std::function<void(const char* function)> called;  // before each libvirt call
  std::function<void(const char* function, double seconds, bool failed)> returned;
  // These three may be empty. They are called on threads that receive events, and must not block.
  std::function<void(VmId vm)> domain_started;
  std::function<void(VmId vm)> domain_changed;  // libvirt has rewritten the XML of a running domain
  std::function<void(VmId vm, const std::string& alias)> io_error;  // see EventHandlers
  std::uint64_t diagnostics_size = 256ULL << 20;                    // bytes; 0 disables diagnostics
  FirmwareOptions firmware;
  std::shared_ptr<ChangeCarrier> change_carrier;  // may be null
  std::shared_ptr<PairDriver> pairs;              // null: no VM can be fault tolerant
  Duration query_timeout{5000};
  Duration list_timeout{20000};
  Duration agent_timeout{3000};  // of the ping that detects a newly connected guest agent
};

class LibvirtHypervisor final : public Hypervisor, public GuestAgent {
 public:
  // Loads the protected VMs, revokes the grants of an earlier daemon and starts to connect. Posts
  // HypervisorConnection with the result. `sink` and the callbacks are not used after the
  // destructor has returned.
  LibvirtHypervisor(LibvirtOptions options, Sink<HypervisorEvent>& sink);
  // Takes a few seconds at most. Abandons the threads that are blocked in libvirt.
  ~LibvirtHypervisor() override;
  LibvirtHypervisor(const LibvirtHypervisor&) = delete;
  LibvirtHypervisor& operator=(const LibvirtHypervisor&) = delete;

  void start(const DispatchStart& request) override;
  void stop(const DispatchStop& request) override;
  void skip_shutdown(const SkipShutdown& request) override;
  void resume(const ResumeGuest& request) override;
  void save_diagnostics(const SaveDiagnostics& request) override;
  void unblock(const UnblockLibvirt& request) override;
  void reconfigure(const DispatchReconfiguration& request) override;
  void migrate(const DispatchMigration& request) override;
  void cancel(const CancelMigration& request) override;
  void finish_migration(const FinishMigration& request) override;
  void start_secondary(const StartSecondary& request) override;
  void control_primary(const ControlPrimary& request) override;
  [[nodiscard]] Status admit(const AdmitMigration& request) override;
  void revoke_and_query(const RevokeAndQuery& request) override;
  void query(const QueryDomain& request) override;
  void list(const ListDomains& request) override;
  void capture_firmware(const CaptureFirmware& request) override;
  void forget_firmware(const ForgetFirmware& request) override;
  void keep_devices(const KeepDevices& request) override;
  void update_departure(const UpdateDeparture& request) override;
  void protect(VmId vm) override;
  // Durably writes the files for all earlier calls of protect(). It blocks on the disk, and any
  // thread may call it. The owner must call it before each write of the store.
  [[nodiscard]] Status write_protection();
  [[nodiscard]] std::set<VmId> protected_vms() const override;

  // GuestAgent. These may be called from any thread. An agent is `unresponsive` only if libvirt
  // reports so. If libvirt itself times out, the failure is `not_sent`.
  void ping(VmId vm, Duration timeout, ReplyHandler<AgentAlive> on_reply) override;
  void command(VmId vm, std::string json, Duration timeout,
               ReplyHandler<std::string> on_reply) override;
  void addresses(VmId vm, Duration timeout,
                 ReplyHandler<std::vector<std::string>> on_reply) override;
  void output(VmId vm, ReplyHandler<GuestIoCounters> on_reply) override;

  // Reads the XML, including secrets, with which an active domain can be declared. Calls `on_reply`
  // once, on any thread.
  void describe(const std::string& name, std::function<void(Result<std::string>)> on_reply);

  // These call DiagnosticsStore::list() and read() on a worker thread, and reply like describe().
  void list_diagnostics(VmId vm, std::function<void(std::vector<SavedDiagnostics>)> on_reply);
  void read_diagnostics(VmId vm, const std::string& set_name, const std::string& file,
                        std::function<void(Result<std::string>)> on_reply);

  // Calls DaemonKiller::kill_if_hung() if libvirt also accepts no new connection. Otherwise returns
  // nullopt. Does not block.
  [[nodiscard]] Result<std::optional<pid_t>> kill_hung_daemon(Instant now);

  // Statistics. These may be called from any thread.
  [[nodiscard]] std::map<std::string, std::uint64_t> calls() const;  // by libvirt function
  [[nodiscard]] std::size_t stuck_threads() const;
  [[nodiscard]] std::size_t waiting() const;  // calls that wait for a thread

 private:
  struct Core;
  void revoke_resumes();

  std::shared_ptr<Core> core_;
};

}  // namespace clusterd::libvirt
