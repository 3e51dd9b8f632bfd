#include "clusterd/ctl/storage/volume_plan.h"

#include <algorithm>

#include "clusterd/base/serialize.h"
#include "clusterd/config/generate_domains.h"
#include "clusterd/config/volume_orders.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/vm/snapshot.h"
#include "clusterd/model/config/storage_queries.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/snapshots.h"
#include "clusterd/notices/storage_config.h"
#include "clusterd/notices/volumes.h"

namespace clusterd::ctl {

std::variant<StorageReport, ControlReply> fetch_storage(const Options& options) {
  const ControlReply reply = send_request(options, GetStorage{.binary = true});
  if (reply.code != ReplyCode::done) return reply;
  if (auto report = from_bytes<StorageReport>(reply.payload)) return std::move(*report);
  return ControlReply{ReplyCode::rejected, {notice::ctl_reply_unreadable()}};
}

std::variant<VolumePlan, ControlReply> VolumePlan::make(const Options& options,
                                                        ApplyConfiguration& request, bool reuses) {
  VolumePlan plan;
  plan.reuses_ = reuses;
  StorageReport storage;
  if (config::depends_on_stored(request.upsert)) {
    auto stored = fetch_configuration(options);
    if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
    plan.stored_ = std::get<Configuration>(std::move(stored));
    auto fetched = fetch_storage(options);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    storage = std::get<StorageReport>(std::move(fetched));
  }
  const auto has_clone = [](const auto& vm) {
    return std::ranges::any_of(vm.second.hardware.disks,
                               [](const auto& disk) { return !disk.second.from.empty(); });
  };
  if (std::ranges::any_of(request.upsert.vms, has_clone)) {
    auto fetched = fetch_snapshots(options, "");
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    plan.snapshots_ = std::get<SnapshotListReport>(std::move(fetched)).snapshots;
  }
  plan.findings_ = config::generate_domains(request.upsert, plan.stored_.value_or(Configuration{}),
                                            storage.hosts, request.deletions);
  for (const auto& [name, vm] : request.upsert.vms) {
    if (vm.hardware.is_set() && vm.domain.xml != Digest{}) plan.add_volumes(name, vm, storage);
  }
  return plan;
}

void VolumePlan::add_volumes(const std::string& name, const VmDeclaration& vm,
                             const StorageReport& storage) {
  const std::vector<DeclaredVolume> declared = declared_volumes(vm);
  std::vector<VolumeOrder> orders = config::volume_orders(name, vm);
  for (std::size_t i = 0; i < orders.size(); ++i) {
    VolumeOrder& order = orders[i];
    const std::string volume = order.volume.str();
    const auto known =
        std::ranges::lower_bound(storage.volumes, order.volume, {}, &VolumeReport::name);
    const std::string path = "vms." + name + "." + declared[i].path;
    const auto unusable = resolve_snapshot(order.content);
    if (known == storage.volumes.end() || known->name != order.volume) {
      if (unusable && !reuses_) {
        findings_.push_back({path + ".from", *unusable});
        continue;
      }
      // A rebuilt cluster has the volume, but no record of the snapshot.
      if (unusable) order = {.volume = order.volume, .vm = name, .source = order.source};
      const auto size = order.size == 0 ? std::nullopt : std::optional(Bytes{order.size});
      const auto& clone = order.content.clone;
      const std::string content = clone ? clone->vm + "@" + clone->snapshot : order.content.image;
      steps_.push_back(size || !order.content.is_empty()
                           ? notice::volume_will_be_created(volume, size, content)
                           : notice::volume_will_be_reused(volume));
      order.may_exist = reuses_;
      orders_.push_back(std::move(order));
      continue;
    }
    if (const std::optional<Digest>& pristine = known->record.pristine) {
      const bool is_new = order.size != 0 || !order.content.is_empty();
      if (is_new && pristine != digest_of(to_bytes(order.content))) {
        findings_.push_back({path, notice::config_volume_outdated(volume)});
      }
    } else if (known->used_by == name) {
      continue;  // it may have had its own XML, as after a restore
    } else if (order.content.is_empty() || reuses_) {
      steps_.push_back(notice::volume_will_be_reused(volume));
    } else {
      findings_.push_back({path, notice::config_volume_used_before(volume, known->record.vm)});
    }
  }
}

std::optional<Notice> VolumePlan::resolve_snapshot(VolumeContent& content) const {
  if (!content.clone) return std::nullopt;
  ClonedDisk& clone = *content.clone;
  for (const SnapshotReport& one : snapshots_) {
    if (one.vm != clone.vm || one.snapshot.name != clone.snapshot) continue;
    clone.id = one.snapshot.id;
    if (one.reason) return notice::snapshot_not_ready(clone.vm, clone.snapshot, one.reason);
    if (one.snapshot.disks.contains(clone.target)) return std::nullopt;
    return notice::snapshot_lacks_volume(clone.vm, clone.snapshot, clone.target);
  }
  return notice::snapshot_unknown(clone.vm, clone.snapshot);
}

// The nodes of mirrors need their volume groups, and a node needs its fence devices.
Declarations VolumePlan::prerequisites(const Declarations& files) const {
  Declarations first;
  const auto add_changed = [](auto& into, const auto& declared, const auto& stored, auto& name) {
    const auto found = declared.find(name);
    if (found == declared.end() || std::ranges::count(stored, *found) != 0) return;
    into.insert(*found);
  };
  for (const VolumeOrder& order : orders_) {
    const auto& [storage, volume] = order.volume;
    add_changed(first.storage, files.storage, stored_->storage, storage);
    const auto& pools = files.storage.contains(storage) ? files.storage : stored_->storage;
    if (!pools.at(storage).mirrors) continue;
    add_changed(first.mirrors, files.mirrors, stored_->mirrors, volume);
    for (const std::string& node : pools.at(storage).mirrors->nodes) {
      add_changed(first.nodes, files.nodes, stored_->nodes, node);
    }
  }
  for (const auto& [name, node] : first.nodes) {
    for (const auto& level : node.fencing) {
      for (const std::string& device : level) {
        add_changed(first.fence_devices, files.fence_devices, stored_->fence_devices, device);
      }
    }
  }
  return first;
}

std::variant<ConfigVersion, ControlReply> VolumePlan::create(
    const Options& options, const ApplyConfiguration& request) const {
  ApplyConfiguration first{.base = stored_->version, .upsert = prerequisites(request.upsert)};
  first.confirmed_removals = request.confirmed_removals;
  first.existed = true;  // the review has checked the heartbeats of the whole request
  const bool declares = first.upsert != Declarations{};
  if (declares) {
    const ControlReply reply = send_request(options, first);
    if (reply.code != ReplyCode::done) return reply;
  }
  std::vector<std::string> created;
  for (const VolumeOrder& order : orders_) {
    ControlReply reply = run_long_task(options, VolumeCommand{order});
    if (reply.code == ReplyCode::done) {
      for (const Notice& result : reply.notices) {
        if (!options.json) print_text(render(result) + "\n");
      }
      created.push_back(order.volume.str());
      continue;
    }
    // Another command may have completed the volume since the plan was made.
    if (std::ranges::count(reply.notices, notice::volume_recorded(order.volume.str())) != 0)
      continue;
    std::vector<std::string> mirrors;
    for (const auto& [name, mirror] : first.upsert.mirrors) mirrors.push_back(name);
    if (!created.empty() || !mirrors.empty()) {
      reply.notices.push_back(notice::volumes_kept(created, mirrors));
    }
    reply.payload.clear();
    return reply;
  }
  return declares ? stored_->version.next() : stored_->version;
}

}  // namespace clusterd::ctl
