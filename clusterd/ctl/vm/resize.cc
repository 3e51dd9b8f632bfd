// `clusterctl vm resize`: changes the stored declaration as `apply` would, and awaits the result.
#include <fmt/core.h>

#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/vm/snapshot.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/quantity.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_vm.h"

namespace clusterd::ctl {
namespace {

struct ResizeArguments {
  std::string vm;
  std::string memory;
  std::optional<std::uint64_t> vcpus;
  std::vector<std::string> disks;
  bool dry_run = false;
  bool no_wait = false;
};

// Changes one declaration, and collects the keys that the user's files need.
class Resizing {
 public:
  Resizing(const Configuration& config, const StorageReport& storage, const std::string& name)
      : config_(config), storage_(storage), name_(name), vm_(config.vms.at(name)) {}

  std::optional<Notice> apply(const ResizeArguments& given) {
    if ((given.vcpus || !given.memory.empty()) && !vm_.hardware.is_set()) {
      return notice::resize_needs_xml(name_);
    }
    if (!given.memory.empty()) {
      const auto size = size_after(given.memory, vm_.domain.size.memory);
      if (!size) return notice::resize_invalid_size(given.memory);
      vm_.policy.memory = *size;
      keys_.push_back("memory: " + format_quantity(*size, schema::Kind::size));
    }
    if (given.vcpus) {
      vm_.policy.vcpus = static_cast<std::uint32_t>(*given.vcpus);
      keys_.push_back(fmt::format("vcpus: {}", *given.vcpus));
    }
    for (const std::string& disk : given.disks) {
      const std::size_t equals = disk.find('=');
      if (equals == disk.npos) return notice::resize_invalid_disk(disk);
      if (auto problem = grow(disk.substr(0, equals), disk.substr(equals + 1))) return problem;
    }
    return std::nullopt;
  }

  [[nodiscard]] const VmDeclaration& vm() const { return vm_; }
  [[nodiscard]] const std::vector<std::string>& keys() const { return keys_; }

 private:
  // `text` is a size, or with a leading + an increase of `now`.
  static std::optional<std::uint64_t> size_after(const std::string& text, std::uint64_t now) {
    const bool adds = text.starts_with('+');
    const auto size = parse_quantity(text.substr(adds ? 1 : 0), schema::Kind::size);
    if (!size || *size > limits::kMemory) return std::nullopt;
    return *size + (adds ? now : 0);
  }

  std::optional<Notice> grow(const std::string& target, const std::string& text) {
    const auto device = vm_.domain.devices.find(std::string(kDiskKey) + target);
    const bool is_generated = vm_.hardware.is_set();
    if (device == vm_.domain.devices.end() || device->second.writes.empty() ||
        (is_generated && !vm_.hardware.disks.contains(target))) {
      return notice::resize_unknown_disk(name_, target);
    }
    const std::string* mirror = mirror_at(config_, device->second.writes);
    if (mirror != nullptr && !is_generated) return notice::resize_of_mirror(target, *mirror);
    std::uint64_t now =
        is_generated ? vm_.hardware.disks.at(target).size.value_or(0) : vm_.disk_sizes[target];
    // The declared size is only a minimum.
    for (const VolumeReport& volume : storage_.volumes) {
      if (!is_same_disk(volume.record.source, device->second.writes)) continue;
      now = std::max(now, volume.record.size);
    }
    if (now == 0 && text.starts_with('+')) return notice::resize_size_unknown(target);
    // An image may have left an odd size, and a generated disk is declared in whole MiB.
    constexpr std::uint64_t kStep = 1U << 20;
    const auto size = size_after(text, is_generated ? (now + kStep - 1) / kStep * kStep : now);
    if (!size) return notice::resize_invalid_size(text);
    if (*size < now) return notice::resize_would_shrink(target, Bytes{now});
    (is_generated ? vm_.hardware.disks.at(target).size.emplace() : vm_.disk_sizes[target]) = *size;
    const std::string key = is_generated ? "disks." + target + ".size" : "disk_sizes." + target;
    vm_.inherited.erase(key);
    keys_.push_back(key + ": " + format_quantity(*size, schema::Kind::size));
    return std::nullopt;
  }

  const Configuration& config_;
  const StorageReport& storage_;
  const std::string& name_;
  VmDeclaration vm_;
  std::vector<std::string> keys_;
};

// Returns what the running guest still lacks, once that is only what needs a restart.
ControlReply await_live_changes(const Options& options, const std::string& vm) {
  return poll_until(options, "resized", [&](const Options& polling) -> WaitResult {
    auto selected = query_vms(polling, {{vm}, ""});
    // Only the whole status has the codes of the notices.
    if (const auto* status = std::get_if<StatusReport>(&selected);
        options.json && status != nullptr && !status->vms.at(0).definition.pending.empty()) {
      selected = query_selected(polling, Selectable::vms, {{vm}, ""});
    }
    if (const auto* failed = std::get_if<ControlReply>(&selected)) return *failed;
    std::vector<Notice> open;
    ControlReply later;
    for (const auto& change : std::get<StatusReport>(selected).vms.at(0).definition.pending) {
      if (!change.reason) continue;
      (change.needs_restart ? later.notices : open).push_back(*change.reason);
    }
    if (!open.empty()) return open;
    if (!later.notices.empty()) later.notices.push_back(notice::resize_needs_restart(vm));
    return later;
  });
}

int resize_vm(const Options& options, const ResizeArguments& given) {
  if (given.memory.empty() && !given.vcpus && given.disks.empty()) {
    return finish(options, {ReplyCode::usage, {notice::resize_needs_size()}});
  }
  auto stored = fetch_configuration_of(options, {given.vm});
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
  auto& config = std::get<Configuration>(stored);
  if (!config.vms.contains(given.vm)) return reject(options, notice::unknown_vm(given.vm));
  std::variant<StorageReport, ControlReply> storage;
  if (!given.disks.empty()) storage = fetch_storage(options);
  if (const auto* failed = std::get_if<ControlReply>(&storage)) return finish(options, *failed);
  Resizing resizing(config, std::get<StorageReport>(storage), given.vm);
  if (const auto problem = resizing.apply(given)) return reject(options, *problem);
  const ApplyMode mode{.origin = config, .dry_run = given.dry_run, .skip_schema = true};
  // The loader checks the ranges, as it does for the user's files.
  config.vms.insert_or_assign(given.vm, resizing.vm());
  auto exported = export_scope(config, {"vms", {given.vm}});
  if (const auto* failed = std::get_if<ControlReply>(&exported)) return finish(options, *failed);
  TemporaryDirectory directory;
  for (const std::string& file : {std::string("cluster.yaml"), "domains/" + given.vm + ".xml"}) {
    const Status written = directory.add(file, std::get<0>(exported)[file]);
    if (!written) return reject(options, notice::ctl_write_failed(written.error().message));
  }
  ApplyResult result = apply_file(options, directory.path() + "/cluster.yaml", mode);
  ControlReply& reply = result.reply;
  if (reply.code != ReplyCode::done || given.dry_run) return finish_apply(options, result);
  if (!given.no_wait) {
    const ControlReply live = await_live_changes(options, given.vm);
    reply.code = live.code;
    reply.notices.insert(reply.notices.end(), live.notices.begin(), live.notices.end());
  }
  reply.notices.push_back(notice::resize_update_files(given.vm, resizing.keys()));
  return finish_apply(options, result);
}

}  // namespace

Command vm_resize_command() {
  static ResizeArguments given;
  return {"resize",
          "Change the memory or the vCPUs of a VM, or enlarge its disks",
          {{.name = "name", .target = &given.vm, .help = "Name of the VM", .required = true},
           {"--memory", &given.memory, "New size such as 8GiB, or an increase such as +2GiB"},
           {.name = "--vcpus",
            .target = &given.vcpus,
            .help = "New number of vCPUs",
            .max = limits::kVcpus},
           {"--disk", &given.disks, "TARGET=SIZE or TARGET=+SIZE, such as vda=50GiB (repeatable)"},
           {"--dry-run", &given.dry_run, "Only show the changes and their consequences"},
           {"--no-wait", &given.no_wait, "Return as soon as the change is stored"}},
          [](const Options& options) { return resize_vm(options, given); }};
}

}  // namespace clusterd::ctl
