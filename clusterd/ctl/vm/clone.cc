// `clusterctl vm clone`: writes the YAML of a VM whose disks come from a snapshot or from a stopped
// VM, and applies it.
#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <thread>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/config/guest_clone.h"
#include "clusterd/config/hardware_defaults.h"
#include "clusterd/config/plan_volumes.h"
#include "clusterd/config/profile_hardware.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/config/adoption.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/vm/create.h"
#include "clusterd/ctl/vm/snapshot.h"
#include "clusterd/domain/generated_domain.h"
#include "clusterd/model/config/storage_kinds.h"
#include "clusterd/model/config/storage_queries.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_vm.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/snapshots.h"
#include "clusterd/notices/vm_create.h"

namespace clusterd::ctl {
namespace {

constexpr std::size_t kLongestName = 63;  // see is_name()
constexpr std::string_view kCloneSnapshotPrefix = "clone-";

struct CloneArguments {
  std::string source;
  NewVmFile clone;
  std::string snapshot;
  std::string storage;
  std::vector<std::string> addresses;
  std::vector<std::string> gateways;
  std::vector<std::string> name_servers;
  bool start = false;
  bool dry_run = false;
};

// Two long names with the same beginning must not share a snapshot.
std::string snapshot_name_for(const std::string& clone) {
  const std::string name = std::string(kCloneSnapshotPrefix) + clone;
  if (name.size() <= kLongestName) return name;
  const std::string suffix = fmt::format("-{:08x}", digest_of(clone).value >> 32);
  return name.substr(0, kLongestName - suffix.size()) + suffix;
}

bool is_step_of_clone(const TaskReport& one) {
  using enum TaskKind;
  const TaskKind kind = one.task.kind;
  return !one.task.ended && (kind == snapshot || kind == create_volume || kind == delete_snapshot);
}

// A declared size is only a minimum. Without the key, the disk could inherit that of the profile.
void drop_outgrown_size(DeclaredDisk& disk, std::uint64_t actual, const VmDeclaration& source) {
  constexpr std::uint64_t kStep = 1U << 20;
  if (!disk.size || *disk.size >= actual) return;
  disk.size.reset();
  if (!source.inherited.empty()) disk.size = (actual + kStep - 1) / kStep * kStep;
}

// Policies that name the source, such as the address of its checks, must not reach the clone. Its
// profile has those that VMs share. `snapshot` is null if there is none yet.
std::variant<VmDeclaration, Notice> declare_clone(const VmDeclaration& source,
                                                  const CloneArguments& given,
                                                  const DiskSnapshot* snapshot,
                                                  const VmHardware* profile, bool never_started) {
  VmDeclaration clone{.profile = source.profile, .hardware = source.hardware};
  clone.policy.memory = source.policy.memory;
  clone.policy.vcpus = source.policy.vcpus;
  clone.policy.state = given.start ? DesiredState::running : DesiredState::stopped;
  VmHardware& hardware = clone.hardware;
  hardware.uuid.clear();
  config::declare_hardware_version(hardware);
  std::erase_if(hardware.disks, [&](const auto& disk) {
    return snapshot != nullptr && !snapshot->disks.contains(disk.first);
  });
  for (const auto& [target, saved] : snapshot != nullptr ? snapshot->disks : SnapshotDisks()) {
    if (target == kSeedTarget || hardware.disks.contains(target)) continue;
    return notice::snapshot_lacks_volume(given.source, given.snapshot, target);
  }
  for (auto& [target, disk] : hardware.disks) {
    if (snapshot != nullptr) drop_outgrown_size(disk, snapshot->disks.at(target).size, source);
    disk = {.size = disk.size,
            .storage = given.storage.empty() ? disk.storage : given.storage,
            .from = origin_of({given.source, given.snapshot}),
            .bus = disk.bus};
  }
  domain::drop_missing_boot_devices(hardware);
  const config::GuestCloning guest{given.source, never_started, given.addresses, given.gateways,
                                   given.name_servers};
  if (auto problem = config::renew_guest(hardware, guest)) return *problem;
  if (auto& seed = hardware.cloud_init) {
    seed->volume.clear();
    if (!given.storage.empty()) seed->storage.clear();
  }
  if (profile != nullptr) config::inherit_like(clone, source, *profile);
  if (!given.storage.empty()) {
    std::erase_if(clone.inherited, [](const auto& key) { return key.ends_with(".storage"); });
  }
  return clone;
}

class Cloning {
 public:
  Cloning(const Options& options, CloneArguments given)
      : options_(options), given_(std::move(given)), takes_snapshot_(given_.snapshot.empty()) {}

  ApplyResult run() {
    const std::string& name = given_.clone.name;
    if (!is_name(name)) return {{ReplyCode::usage, {notice::create_invalid_name(name)}}};
    auto stored = fetch_configuration_of(options_, {given_.source});
    if (const auto* failed = std::get_if<ControlReply>(&stored)) return {*failed};
    config_ = std::get<Configuration>(std::move(stored));
    if (!config_.vms.contains(given_.source)) return rejected(notice::unknown_vm(given_.source));
    if (!source().hardware.is_set()) return rejected(notice::clone_needs_hardware(given_.source));
    if (auto failed = check_vm_name_free(options_, name)) return {*failed};
    if (auto failed = choose_origin()) return {*failed};
    if (auto failed = find_whether_started()) return {*failed};
    if (takes_snapshot_ && snapshot_) {
      return rejected(notice::clone_snapshot_exists(given_.source, given_.snapshot, name));
    }
    if (!takes_snapshot_ && !given_.snapshot.empty() && !snapshot_) {
      return rejected(notice::snapshot_unknown(given_.source, given_.snapshot));
    }
    // Bad arguments are found before the snapshot is taken.
    const auto yaml = clone_yaml();
    if (const auto* failed = std::get_if<ControlReply>(&yaml)) return {*failed};
    if (!given_.dry_run) return takes_snapshot_ ? copy_present_disks() : declare();
    if (!options_.json) print_text(std::get<std::string>(yaml));
    return {{}, {{"yaml", std::get<std::string>(yaml)}}};
  }

 private:
  static ApplyResult rejected(const Notice& cause) { return {{ReplyCode::rejected, {cause}}}; }
  const VmDeclaration& source() const { return config_.vms.at(given_.source); }

  // If a disk cannot have snapshots, the VM itself is copied, and `given_.snapshot` stays empty.
  std::optional<ControlReply> choose_origin() {
    const auto lacks_snapshots = [&](const DeclaredVolume& volume) {
      return !abilities_of(config_.storage.at(volume.name.storage)).snapshots;
    };
    if (takes_snapshot_ && std::ranges::any_of(declared_volumes(source()), lacks_snapshots)) {
      takes_snapshot_ = false;
      return measure_stopped_disks();
    }
    if (takes_snapshot_) given_.snapshot = snapshot_name_for(given_.clone.name);
    return find_snapshot_to_copy();
  }

  std::optional<ControlReply> measure_stopped_disks() {
    const auto fetched = fetch_storage(options_);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    VmDeclaration vm = source();
    for (auto& [target, disk] : vm.hardware.disks) {
      const auto found =
          config::stopped_disk(given_.source, target, config_, std::get<StorageReport>(fetched));
      if (const auto* problem = std::get_if<Notice>(&found)) return rejected(*problem).reply;
      drop_outgrown_size(disk, std::get<const VolumeReport*>(found)->record.size, vm);
    }
    config_.vms.insert_or_assign(given_.source, std::move(vm));
    return std::nullopt;
  }

  std::optional<ControlReply> find_snapshot_to_copy() {
    const auto fetched = fetch_snapshots(options_, given_.source);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    for (const SnapshotReport& one : std::get<SnapshotListReport>(fetched).snapshots) {
      if (one.snapshot.name != given_.snapshot) continue;
      snapshot_ = one.snapshot;
      if (!one.reason || takes_snapshot_) continue;
      return rejected(notice::snapshot_not_ready(one.vm, given_.snapshot, one.reason)).reply;
    }
    return std::nullopt;
  }

  std::optional<ControlReply> find_whether_started() {
    const auto fetched = query_vms(options_, {{given_.source}, ""});
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    never_started_ = std::ranges::any_of(std::get<StatusReport>(fetched).vms, [&](const auto& vm) {
      return vm.name == given_.source && vm.never_started;
    });
    return std::nullopt;
  }

  std::variant<std::string, ControlReply> clone_yaml() const {
    const auto declared =
        declare_clone(source(), given_, snapshot_ ? &*snapshot_ : nullptr,
                      config::hardware_of_profile(config_, source()), never_started_);
    if (const auto* problem = std::get_if<Notice>(&declared)) return rejected(*problem).reply;
    Configuration only;
    only.vms.insert_or_assign(given_.clone.name, std::get<VmDeclaration>(declared));
    return "# Written by `clusterctl vm clone`. The configuration reference describes all keys.\n" +
           config::write_declarations(only, {"vms", {}}).at("cluster.yaml");
  }

  ApplyResult declare() const {
    const auto yaml = clone_yaml();
    if (const auto* failed = std::get_if<ControlReply>(&yaml)) return {*failed};
    // With --start, the result would come too late.
    const Notice warning = notice::clone_keeps_guest_identity(given_.clone.name, given_.source);
    const bool warns = !source().hardware.cloud_init;
    if (warns && !options_.json) print_error(render(warning));
    ApplyResult result = write_and_apply_vm(options_, given_.clone, std::get<std::string>(yaml));
    if (result.reply.code != ReplyCode::done) return result;
    std::vector<Notice>& notices = result.reply.notices;
    if (warns && options_.json) notices.push_back(warning);
    if (!given_.start) notices.push_back(notice::clone_is_stopped(given_.clone.name));
    return result;
  }

  // A VM has few snapshots, and each parallel clone takes one. Those of abandoned clones never go
  // away, so the wait ends when the cluster has not worked on any clone for a while.
  ControlReply take_snapshot(const SnapshotCommand& command) const {
    using Clock = std::chrono::steady_clock;
    constexpr Duration kLongestIdle = std::chrono::seconds(30);
    const auto is_temporary = [](const SnapshotReport& one) {
      return one.snapshot.name.starts_with(kCloneSnapshotPrefix);
    };
    const auto is_full = [](const Notice& one) { return one == notice::snapshot_limit_reached; };
    ProgressBar bar(options_);
    for (auto worked = Clock::now();; std::this_thread::sleep_for(std::chrono::seconds(1))) {
      ControlReply taken = run_long_task(options_, command);
      if (std::ranges::none_of(taken.notices, is_full)) return taken;
      const auto listed = fetch_snapshots(options_, given_.source);
      const auto fetched = fetch_status(options_);
      const auto* list = std::get_if<SnapshotListReport>(&listed);
      const auto* status = std::get_if<StatusReport>(&fetched);
      if (list == nullptr || status == nullptr) return taken;
      const bool stays_full = list->snapshots.size() >= kSnapshotsPerVm &&
                              std::ranges::none_of(list->snapshots, is_temporary);
      if (std::ranges::any_of(status->tasks, is_step_of_clone)) worked = Clock::now();
      if (stays_full || Clock::now() - worked > kLongestIdle) return taken;
      bar.show(render(notice::clone_awaits_others(given_.source)), 0, 0);
    }
  }

  // The snapshot stays as long as the file needs it to complete the clone.
  ApplyResult copy_present_disks() {
    SnapshotCommand command{SnapshotAction::create, given_.source, given_.snapshot,
                            "For `vm clone " + given_.source + " " + given_.clone.name + "`"};
    const ControlReply taken = take_snapshot(command);
    if (taken.code != ReplyCode::done) return {{taken.code, taken.notices}};
    for (const Notice& line : taken.notices) {
      if (!options_.json) print_text(render(line) + "\n");
    }
    auto failed = find_snapshot_to_copy();
    if (!failed) failed = find_whether_started();  // it may have started before the snapshot
    ApplyResult result = failed ? ApplyResult{*failed} : declare();
    std::vector<Notice>& notices = result.reply.notices;
    const auto is_unfinished = [](const Notice& one) { return one == notice::create_unfinished; };
    if (std::ranges::none_of(notices, is_unfinished)) {
      command.action = SnapshotAction::remove;
      const ControlReply deleted = run_long_task(options_, command);
      if (deleted.code == ReplyCode::done) return result;
      notices.insert(notices.end(), deleted.notices.begin(), deleted.notices.end());
    }
    notices.push_back(notice::clone_snapshot_remains(given_.source, given_.snapshot));
    return result;
  }

  const Options& options_;
  CloneArguments given_;
  bool takes_snapshot_;
  Configuration config_;
  std::optional<DiskSnapshot> snapshot_;
  bool never_started_ = false;
};

}  // namespace

Command vm_clone_command() {
  static CloneArguments given;
  return {
      "clone",
      "Write the YAML of a copy of a VM, a template or a snapshot, and apply it",
      {{.name = "source", .target = &given.source, .help = "Name of the VM", .required = true},
       {.name = "name", .target = &given.clone.name, .help = "Name of the copy", .required = true},
       {"--snapshot", &given.snapshot, "Copy this snapshot instead of the present disks"},
       {"--storage", &given.storage, "Declared storage for the disks (default: that of each disk)"},
       {"--address", &given.addresses,
        "[INTERFACE=]ADDRESS/PREFIX, which cloud-init sets instead of using DHCP (repeatable)"},
       {.name = "--gateway",
        .target = &given.gateways,
        .help = "Gateway for the first address (default: that of the source; repeatable)",
        .needs = "--address"},
       {.name = "--dns",
        .target = &given.name_servers,
        .help = "Name server for the first address (default: that of the source; repeatable)",
        .needs = "--address"},
       {"--to", &given.clone.directory,
        "Directory for the YAML file (default: the current directory)"},
       adopt_argument(given.clone.identities.adopt),
       new_argument(given.clone.identities.fresh),
       {"--start", &given.start, "Start the copy"},
       {"--no-wait", &given.clone.no_wait, "Return as soon as the copy is declared"},
       {"--dry-run", &given.dry_run, "Only print the YAML"}},
      [](const Options& options) { return finish_apply(options, Cloning(options, given).run()); }};
}

}  // namespace clusterd::ctl
