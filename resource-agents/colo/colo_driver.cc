#include "resource-agents/colo/colo_driver.h"

#include <fmt/core.h>
#include <sys/random.h>

#include <array>
#include <atomic>
#include <map>
#include <mutex>
#include <sstream>

#include "clusterd/domain/pair_domain.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/start_thread.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/colo/disk_copies.h"
#include "resource-agents/colo/frame_filter.h"
#include "resource-agents/colo/primary.h"
#include "resource-agents/colo/secondary.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"
#include "resource-agents/libvirt/operations/migration_connection.h"

namespace clusterd::colo {
namespace {

using enum Failure::Kind;
using libvirt::Session;

constexpr Duration kConnectTimeout{10000};

Status status_of(const std::optional<Failure>& failure) {
  return failure ? Error{failure->message} : ok_status();
}

std::string random_key() {
  std::array<unsigned char, 32> bytes{};
  if (::getrandom(bytes.data(), bytes.size(), 0) != std::ssize(bytes)) {
    throw Failure{rejected, system_error("cannot create a key", errno).message};
  }
  std::string hex;
  for (const unsigned char byte : bytes) hex += fmt::format("{:02x}", byte);
  return hex;
}

// A sealed key is valid for one secondary only.
std::string key_owner(VmId vm, OpId secondary) {
  return "pair " + vm.str() + " " + secondary.str();
}

bool is_link_up(const std::string& xml) {
  pugi::xml_document document;
  document.load_string(xml.c_str());
  return !document.select_node("/domain/devices/interface/link[@state='down']");
}

// The primary of one VM on this node. Its requests run one after another, and each new one cancels
// the one before it.
struct Primary {
  std::atomic<std::uint64_t> latest{0};  // the number of the newest request
  OpId subject;  // the log entry of the last ControlPrimary; ColoDriver::mutex_ guards it
  std::atomic<pid_t> panicked{0};  // the QEMU whose guest has panicked
  std::timed_mutex turn;           // for the members below
  // The connection is kept between requests, because a blocked QEMU accepts no new one.
  std::optional<PairQemu> qemu;
  int rejections = 0;  // of consecutive attempts to disconnect
};

// Returns whether the process ends soon, or another request follows. libvirt turns the shutdown of
// a guest into a reboot after `virsh reboot`.
bool is_ending(Primary& primary, std::uint64_t number) {
  return !primary.qemu || !catch_failure([&] {
    primary.qemu->await("its end", kConnectTimeout, [&] {
      return primary.latest != number || !libvirt::open_qemu(primary.qemu->domain());
    });
  });
}

class ColoDriver final : public libvirt::PairDriver,
                         public std::enable_shared_from_this<ColoDriver> {
 public:
  explicit ColoDriver(ColoOptions options) : options_(std::move(options)) {}

  Result<SecondaryEndpoint> start_secondary(Session& session, const StartSecondary& request,
                                            const std::string& xml, const CreateDomain& create,
                                            const Callbacks& callbacks) override {
    SecondaryEndpoint endpoint;
    const auto failure = catch_failure([&] {
      const domain::PairMetadata declared = *domain::read_pair_metadata(xml);
      const auto user = require(storage_user(session, xml, declared.declared));
      record_copy(request, declared.declared, user);
      const domain::PairMetadata disk = require(
          create_copy(declared, request.vm, request.op, user, record_of(request.vm) + ".qcow2"));
      require(create(domain::secondary_domain(xml, disk, request.machine)));
      PairQemu qemu(request.vm, request.name);
      qemu.add_monitor(session);
      qemu.connect(kConnectTimeout);
      const std::string key = random_key();
      endpoint = prepare_secondary(qemu, key);
      FirmwareFile sealed;
      require(require(callbacks.keys()).seal(key_owner(request.vm, request.op), key, sealed));
      endpoint.sealed_with = sealed.key;
      endpoint.key = std::move(sealed.content);
    });
    if (failure) return Error{failure->message};
    return endpoint;
  }

  Status take_over(Session& session, VmId vm, const std::string& name,
                   const std::string& xml) override {
    return status_of(catch_failure([&] {
      const domain::PairMetadata disk = *domain::read_pair_metadata(xml);
      PairQemu qemu(vm, name);
      qemu.connect(kConnectTimeout);
      leave_primary(qemu, disk.copy);
      resume_through_libvirt(qemu, session);
      require(install_copy(disk, require(storage_user(session, xml, disk.declared))));
      open_network(qemu, is_link_up(xml));
    }));
  }

  void control_primary(const ControlPrimary& request, Callbacks callbacks) override {
    const std::shared_ptr<Primary> primary = primary_of(request.vm);
    const std::uint64_t number = replace_request(*primary, request.secondary);
    start_thread_without_signals([self = shared_from_this(), primary, number, request, callbacks] {
      const std::lock_guard turn(primary->turn);
      bool may_take_over = request.action == PrimaryAction::watch;
      const auto report = [&](PairStatus status, const PairMeasurement& measured) {
        may_take_over = may_take_over || status == PairStatus::synchronized;
        callbacks.report({request.vm, request.secondary, status, "", {}, measured});
      };
      const auto failure = catch_failure([&] {
        PairQemu& qemu = self->open(*primary, number, request.vm, request.name);
        self->execute(qemu, *primary, request, callbacks.keys, report);
      });
      // The end of the primary must not void its secondary.
      if (!failure || failure->kind == cancelled) return;
      if (failure->kind == closed && may_take_over && is_ending(*primary, number)) return;
      callbacks.report({request.vm, request.secondary, PairStatus::failed, failure->message});
    }).detach();
  }

  Status end_primary(VmId vm, const std::string& name, OpId handover) override {
    const std::shared_ptr<Primary> primary = primary_of(vm);
    std::uint64_t number = 0;
    {
      // A disconnection that this cancelled would get no reply, and the guest would stay stalled.
      const std::lock_guard lock(mutex_);
      if (handover < primary->subject) return Error{"the secondary is void"};
      number = ++primary->latest;
    }
    const std::lock_guard turn(primary->turn);
    return status_of(catch_failure([&] {
      PairQemu& qemu = open(*primary, number, vm, name);
      qemu.connect(kConnectTimeout);
      await_checkpoint(qemu);
      qemu.kill();
      primary->qemu.reset();
    }));
  }

  bool has_panicked(VmId vm) const override {
    const std::shared_ptr<Primary> primary = find_primary(vm);
    const pid_t pid = primary ? primary->panicked.load() : 0;
    return pid != 0 && libvirt::open_qemu({vm, "", pid});
  }

  Status remove_copies(Session& session, VmId vm, OpId start, const std::string& xml) override {
    pugi::xml_document document;
    document.load_string(xml.c_str());
    for (const auto& file :
         document.select_nodes("/domain/devices/disk[not(readonly)]/source/@file")) {
      const std::string path = file.attribute().value();
      const auto user = storage_user(session, xml, path);
      const Status removed =
          user ? remove_copies_beside(path, vm, start, user.value()) : user.error();
      if (!removed) return removed;
    }
    return ok_status();
  }

  void await_disconnection(VmId vm) override {
    const std::shared_ptr<Primary> primary = find_primary(vm);
    if (primary) (void)std::unique_lock(primary->turn, libvirt::kLongestBriefPause);
  }

  void on_stopped(VmId vm) override {
    const auto record = read_file(record_of(vm));
    if (record && !record.value()) return;
    const Status forgotten = record ? remove_file(record_of(vm)) : record.error();
    if (!forgotten) return log_stale_copy(vm, forgotten);
    start_thread_without_signals([self = shared_from_this(), vm, text = *record.value()] {
      std::istringstream fields(text);
      OpId next;
      bool has_user = false;
      block::Account user;
      std::string path;
      fields >> next.epoch.value >> next.index.value >> has_user >> user.uid >> user.gid >> std::ws;
      std::getline(fields, path, '\0');
      self->log_stale_copy(
          vm, remove_copies_beside(path, vm, next, has_user ? std::optional(user) : std::nullopt));
    }).detach();
  }

  void close() override {
    const std::lock_guard lock(mutex_);
    closed_ = true;
  }

 private:
  std::shared_ptr<Primary> primary_of(VmId vm) {
    const std::lock_guard lock(mutex_);
    std::shared_ptr<Primary>& primary = primaries_[vm];
    if (!primary) primary = std::make_shared<Primary>();
    return primary;
  }

  // Cancels the primary's current request, and returns the number of the next one.
  std::uint64_t replace_request(Primary& primary, OpId subject) {
    const std::lock_guard lock(mutex_);
    primary.subject = subject;
    return ++primary.latest;
  }

  std::shared_ptr<Primary> find_primary(VmId vm) const {
    const std::lock_guard lock(mutex_);
    return primaries_.contains(vm) ? primaries_.at(vm) : nullptr;
  }

  // Returns the QEMU for the request with this number. The caller holds `primary.turn`.
  PairQemu& open(Primary& primary, std::uint64_t number, VmId vm, const std::string& name) {
    const auto is_cancelled = [this, &primary, number] {
      return closed_ || primary.latest != number;
    };
    if (is_cancelled()) throw Failure{cancelled, "the request was replaced"};
    if (!primary.qemu || !primary.qemu->is_current()) {
      primary.rejections = 0;
      primary.qemu.emplace(vm, name);
    }
    primary.qemu->cancel_when(is_cancelled);
    primary.qemu->set_timeout(kCommandTimeout);
    return *primary.qemu;
  }

  void execute(PairQemu& qemu, Primary& primary, const ControlPrimary& request,
               const decltype(Callbacks::keys)& keys,
               const std::function<void(PairStatus, const PairMeasurement&)>& report) {
    if (request.action != PrimaryAction::watch && qemu.has_monitor()) disconnect(qemu, primary);
    if (request.action == PrimaryAction::disconnect) {
      report(PairStatus::disconnected, {});
      log_failure("Cannot remove the frame filter of", request.vm,
                  pass_all_frames(qemu.domain().interfaces));
      return remove_void_copies(request);
    }
    const auto drop_frames = [&] {
      const Status dropped = drop_unheld_frames(qemu.domain().interfaces);
      if (dropped) return;
      // The tap ends with QEMU, whose end must not void the secondary.
      throw Failure{libvirt::open_qemu(qemu.domain()) ? rejected : closed, dropped.error().message};
    };
    drop_frames();
    if (request.action == PrimaryAction::connect) {
      const SecondaryEndpoint& endpoint = request.endpoint;
      const std::string key =
          require(require(keys()).open(key_owner(request.vm, request.secondary),
                                       {.key = endpoint.sealed_with, .content = endpoint.key}));
      Session session(options_.uri, calls_);
      if (!domain::read_pair_metadata(require(block::running_xml(session, request.vm)))) {
        throw Failure{rejected, "its QEMU was not started with fault tolerance. Restart the VM"};
      }
      qemu.add_monitor(session);
      qemu.connect(kConnectTimeout);
      connect_primary(qemu, request, key,
                      [&](const auto& now) { report(PairStatus::copying, now); });
      qemu.forget_events();
    }
    qemu.connect(kConnectTimeout);
    if (request.action == PrimaryAction::watch) require_connected(qemu);
    const auto on_measured = [&](const PairMeasurement& now) {
      report(PairStatus::synchronized, now);
      drop_frames();  // a restart of Open vSwitch removes the filter
    };
    watch_primary(qemu, on_measured, [&] { primary.panicked = qemu.domain().pid; });
  }

  // A guest whose QEMU keeps rejecting this would stay paused, so it is killed, and restarted from
  // its own disk. One that only does not reply may be waiting for its storage (H2).
  void disconnect(PairQemu& qemu, Primary& primary) {
    constexpr int kMaxRejections = 5;
    const auto unreachable = catch_failure([&] { qemu.connect(Duration(1000)); });
    if (unreachable && unreachable->kind == timed_out) {
      // An earlier daemon had the connection when the secondary failed.
      require(libvirt::close_migration_connections(qemu.domain().pid, libvirt::Connections::all));
    }
    const auto failure = catch_failure([&] {
      qemu.connect(kConnectTimeout);
      disconnect_primary(qemu);
    });
    primary.rejections = failure && failure->kind == rejected ? primary.rejections + 1 : 0;
    if (primary.rejections == kMaxRejections) qemu.kill();
    if (failure) throw *failure;
  }

  // The node of a void secondary may have failed, and cannot remove its copy then. This takes no
  // turn, because nothing must wait for it.
  void remove_void_copies(const ControlPrimary& request) {
    start_thread_without_signals([self = shared_from_this(), request] {
      self->log_stale_copy(
          request.vm, status_of(catch_failure([&] {
            Session session(self->options_.uri, self->calls_);
            const std::string xml = require(block::running_xml(session, request.vm));
            const auto disk = domain::read_pair_metadata(xml);
            if (!disk) return;
            require(remove_copies_beside(disk->declared, request.vm, request.secondary,
                                         require(storage_user(session, xml, disk->declared))));
          })));
    }).detach();
  }

  std::string record_of(VmId vm) const { return options_.run_dir + "/secondaries/" + vm.str(); }

  // libvirt forgets the path together with the domain, if its QEMU dies.
  void record_copy(const StartSecondary& request, const std::string& declared,
                   const block::StorageUser& user) const {
    const block::Account account = user.value_or(block::Account{});
    const std::string path = record_of(request.vm);
    require(make_directories(options_.run_dir + "/secondaries", 0700));
    require(publish_file(
        path, path + ".new",
        fmt::format("{} {} {:d} {} {} {}", request.op.epoch.value, request.op.index.value + 1,
                    user.has_value(), account.uid, account.gid, declared)));
  }

  void log_stale_copy(VmId vm, const Status& removed) const {
    log_failure("Cannot remove the disk copy of a former secondary of", vm, removed);
  }

  void log_failure(const char* what, VmId vm, const Status& status) const {
    const std::lock_guard lock(mutex_);
    if (status || closed_) return;
    options_.log(fmt::format("{} {}: {}", what, vm.str(), status.error().message));
  }

  const ColoOptions options_;
  libvirt::CallCounter calls_;
  mutable std::mutex mutex_;  // for `primaries_` and the log
  std::atomic<bool> closed_ = false;
  std::map<VmId, std::shared_ptr<Primary>> primaries_;
};

}  // namespace

std::shared_ptr<libvirt::PairDriver> make_driver(ColoOptions options) {
  return std::make_shared<ColoDriver>(std::move(options));
}

}  // namespace clusterd::colo
