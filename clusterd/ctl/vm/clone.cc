// `clusterctl vm clone`: writes the YAML of a VM whose disks come from a snapshot, and applies it.
#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/vm/create.h"
#include "clusterd/ctl/vm/snapshot.h"
#include "clusterd/model/config/storage_queries.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_vm.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/snapshots.h"
#include "clusterd/notices/vm_create.h"

namespace clusterd::ctl {
namespace {

constexpr std::size_t kLongestName = 63;  // see is_name()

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

// A static address must not exist twice, so an interface without a new one uses DHCP.
std::optional<Notice> renew_networks(VmHardware& hardware, const CloneArguments& given) {
  for (auto& [name, network] : hardware.networks) {
    network.mac.clear();
    network.address.clear();
  }
  for (const std::string& text : given.addresses) {
    const std::size_t equals = text.find('=');
    const auto network = equals == text.npos ? hardware.networks.begin()
                                             : hardware.networks.find(text.substr(0, equals));
    if (network == hardware.networks.end()) return notice::clone_no_network(given.source, text);
    network->second.address.push_back(text.substr(equals + 1));
  }
  bool is_first = true;
  for (auto& [name, network] : hardware.networks) {
    if (network.address.empty()) {
      network.gateway.clear();
      network.dns.clear();
    } else if (std::exchange(is_first, false)) {
      if (!given.gateways.empty()) network.gateway = given.gateways;
      if (!given.name_servers.empty()) network.dns = given.name_servers;
    }
  }
  return std::nullopt;
}

// Policies that name the source, such as the address of its checks, must not reach the clone. Its
// profile has those that VMs share. `snapshot` is null if it has yet to be taken.
std::variant<VmDeclaration, Notice> declare_clone(const VmDeclaration& source,
                                                  const CloneArguments& given,
                                                  const DiskSnapshot* snapshot) {
  VmDeclaration clone{.profile = source.profile, .hardware = source.hardware};
  clone.policy.memory = source.policy.memory;
  clone.policy.vcpus = source.policy.vcpus;
  clone.policy.state = given.start ? DesiredState::running : DesiredState::stopped;
  VmHardware& hardware = clone.hardware;
  hardware.uuid.clear();
  std::erase_if(hardware.disks, [&](const auto& disk) {
    return snapshot != nullptr && !snapshot->disks.contains(disk.first);
  });
  for (const auto& [target, saved] : snapshot != nullptr ? snapshot->disks : SnapshotDisks()) {
    if (target == kSeedTarget || hardware.disks.contains(target)) continue;
    return notice::snapshot_lacks_volume(given.source, given.snapshot, target);
  }
  for (auto& [target, disk] : hardware.disks) {
    // A declared size is only a minimum.
    if (snapshot != nullptr && disk.size && snapshot->disks.at(target).size > *disk.size) {
      disk.size.reset();
    }
    disk = {.size = disk.size,
            .storage = given.storage.empty() ? disk.storage : given.storage,
            .from = given.source + "@" + given.snapshot};
  }
  if (auto& seed = hardware.cloud_init) {
    *seed = {.ssh_keys = seed->ssh_keys, .storage = given.storage.empty() ? seed->storage : ""};
  }
  if (auto problem = renew_networks(hardware, given)) return *problem;
  return clone;
}

class Cloning {
 public:
  Cloning(const Options& options, CloneArguments given)
      : options_(options), given_(std::move(given)), takes_snapshot_(given_.snapshot.empty()) {
    if (takes_snapshot_) given_.snapshot = ("clone-" + given_.clone.name).substr(0, kLongestName);
  }

  ApplyResult run() {
    const std::string& name = given_.clone.name;
    if (!is_name(name)) return {{ReplyCode::usage, {notice::create_invalid_name(name)}}};
    auto stored = fetch_configuration(options_);
    if (const auto* failed = std::get_if<ControlReply>(&stored)) return {*failed};
    config_ = std::get<Configuration>(std::move(stored));
    if (!config_.vms.contains(given_.source)) return rejected(notice::unknown_vm(given_.source));
    if (!source().hardware.is_set()) return rejected(notice::clone_needs_hardware(given_.source));
    if (auto failed = check_vm_name_free(options_, name)) return {*failed};
    if (auto failed = find_snapshot_to_copy()) return {*failed};
    if (takes_snapshot_ && snapshot_) {
      return rejected(notice::clone_snapshot_exists(given_.source, given_.snapshot, name));
    }
    if (!takes_snapshot_ && !snapshot_) {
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

  std::variant<std::string, ControlReply> clone_yaml() const {
    const auto declared = declare_clone(source(), given_, snapshot_ ? &*snapshot_ : nullptr);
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

  // The snapshot stays as long as the file needs it to complete the clone.
  ApplyResult copy_present_disks() {
    SnapshotCommand command{SnapshotAction::create, given_.source, given_.snapshot,
                            "For `vm clone " + given_.source + " " + given_.clone.name + "`"};
    const ControlReply taken = run_long_task(options_, command);
    if (taken.code != ReplyCode::done) return {{taken.code, taken.notices}};
    for (const Notice& line : taken.notices) {
      if (!options_.json) print_text(render(line) + "\n");
    }
    const auto failed = find_snapshot_to_copy();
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
  const bool takes_snapshot_;
  Configuration config_;
  std::optional<DiskSnapshot> snapshot_;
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
       {"--start", &given.start, "Start the copy"},
       {"--no-wait", &given.clone.no_wait, "Return as soon as the copy is declared"},
       {"--dry-run", &given.dry_run, "Only print the YAML"}},
      [](const Options& options) { return finish_apply(options, Cloning(options, given).run()); }};
}

}  // namespace clusterd::ctl
