// `clusterctl backup restore`: in place, as a copy, or into a cluster that does not declare the VM.
// The cluster writes the disks. This command reads the point's manifest, obtains the operator's
// confirmation, and declares a new VM as stopped before it requests the restore.
#include <fmt/core.h>

#include <algorithm>
#include <tuple>

#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/backup/restored_vm.h"
#include "clusterd/ctl/backup/restored_volumes.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/random_uuid.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/vm/lost_snapshots.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/source.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/definition.h"
#include "clusterd/notices/restore.h"
#include "clusterd/notices/tasks.h"

namespace clusterd::ctl {
namespace {

struct RestoreArguments {
  std::string vm;
  std::string point;
  RepositoryArguments repository;
  std::string copy;
  std::set<std::string> disks;  // each is TARGET=SOURCE
  std::set<std::string> skip;
  std::set<std::string> keep;
  bool with_firmware = false;
  bool instant = false;
  bool overwrite = false;
  bool original_is_off = false;
  bool discard_writes = false;
  bool accept_disks = false;
  bool dry_run = false;
  bool trust_point = false;
  std::set<std::string> bridges;
};

ControlReply refusal(Notice cause) {
  return {ReplyCode::rejected, {std::move(cause)}};
}

struct NextStart {
  std::string xml;
  KnownDisks disks;
};

// Returns how the declared VM would start next.
std::variant<NextStart, ControlReply> fetch_next_start(const Options& options,
                                                       const std::string& vm) {
  const auto fetched = fetch_vm_export(options, vm);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const ExportedDomain& exported = std::get<VmExport>(fetched).domain;
  const auto xml = domain::apply_changes(exported.declared, exported.changes);
  if (!xml) return refusal(notice::ctl_vm_export_failed(vm, xml.error().message));
  return NextStart{xml.value(), exported.disks};
}

// Returns the disk of the point that `order` writes to its disk `target`, or nullptr.
const mover::ManifestDisk* saved_disk(const RestoreOrder& order, const std::string& target,
                                      const mover::Manifest& manifest) {
  const std::string& from = order.disks.at(target).from;
  return manifest.find_disk(from.empty() ? target : from);
}

// Only the node that writes a device knows its size, and the result of the restore names it.
std::vector<Notice> with_device_sizes(std::vector<Notice> notices, const RestoreOrder& order,
                                      const mover::Manifest& manifest) {
  for (const auto& [target, disk] : order.disks) {
    const mover::ManifestDisk* saved = saved_disk(order, target, manifest);
    if (saved == nullptr || !disk.source.starts_with("/dev/")) continue;
    notices.push_back(notice::ctl_restore_device_size(disk.source, Bytes{saved->size}));
  }
  return notices;
}

// Names the sizes before anything is written, although no question is asked.
void announce_device_sizes(const Options& options, const RestoreOrder& order,
                           const mover::Manifest& manifest) {
  if (options.json) return;
  for (const Notice& size : with_device_sizes({}, order, manifest)) {
    print_error(sanitize_line(render(size)));
  }
}

ControlReply describe_order(const std::string& vm, const RestoreOrder& order,
                            std::vector<Notice> notices) {
  for (const auto& [target, disk] : order.disks) {
    notices.push_back(notice::ctl_restore_would_write(target, disk.source));
  }
  notices.push_back(notice::ctl_restore_dry_run(vm, order.point));
  return {ReplyCode::done, std::move(notices)};
}

// Shows everything that the cluster would store. The text comes from the point.
void describe_new_vm(const Options& options, const NewVm& vm, Json& details) {
  Declarations declarations;
  declarations.vms[vm.name] = vm.declaration;
  const std::string yaml = config::write_vm_declaration(declarations);
  details = {{"declaration", yaml}, {"domain", vm.xml}, {"dropped", vm.dropped}};
  if (options.json) return;
  std::string text = sanitize_text(yaml + "\n" + vm.xml + "\n", std::string::npos);
  std::ranges::replace(text, '\r', '?');
  print_text(text);
}

// Returns why the VM must not be declared. A VM adopts an undeclared domain that has its UUID, so a
// forged point could stop any such domain.
std::optional<ControlReply> review_declaration(const Options& options, const NewVm& vm,
                                               const VmDeclaration& stopped, bool dry_run) {
  ApplyConfiguration request;
  request.upsert.vms[vm.name] = stopped;
  request.upsert.domain_xml[stopped.domain.xml] = vm.xml;
  request.dry_run = true;
  request.existed = true;
  const ControlReply reply = send_request(options, request);
  if (reply.code != ReplyCode::done) return reply;
  const Json review = Json::parse(reply.payload);
  for (const Json& step : review.at("consequences")) {
    const Json& reason = step.at("reason");
    if (field(step, "vm") == vm.name && reason.is_object() &&
        reason.at("code") == notice_json(notice::review_vm_adopted()).at("code")) {
      return refusal(notice::ctl_restore_domain_exists(vm.name, field(step, "node")));
    }
  }
  // Without --dry-run, the request that declares the VM reports such an error by its code.
  for (const Finding& finding : read_report<ConfigurationReview>(review).validated.findings) {
    if (!dry_run || finding.severity != Severity::error) continue;
    return refusal(notice::ctl_restore_invalid_domain(vm.name, render(finding.notice)));
  }
  return std::nullopt;
}

bool confirm_overwrite(const Options& options, const std::string& vm, const mover::Point& point,
                       const RestoreOrder& order, const DomainFacts& domain,
                       const std::vector<Notice>& differences) {
  std::string text =
      fmt::format("This replaces the following data of {} with the point {} of {}:\n", vm, point.id,
                  format_time(ClusterTime{point.time_ms}));
  for (const auto& [target, disk] : order.disks) text += fmt::format("  {}\n", disk.source);
  if (domain.firmware_state && !order.keep_firmware) {
    text += "  its UEFI variables and its TPM state\n";
  }
  for (const Notice& difference : differences) text += sanitize_line(render(difference)) + ".\n";
  text += "Everything written since then is lost, and a running guest is powered off.";
  return ask_to_confirm(options, text, vm);
}

void append_notices(ControlReply& reply, const ControlReply& other) {
  reply.notices.insert(reply.notices.end(), other.notices.begin(), other.notices.end());
}

void await_readiness(const Options& options, ControlReply& reply) {
  for (int round = 0; round < kRechecksAfterRestore; ++round) {
    const ControlReply checked = send_request(options, ClusterCommand{ClusterCommandKind::recheck});
    if (checked.code != ReplyCode::done) return append_notices(reply, checked);
  }
}

// Fills `sources` from the values of --disk. Returns a reply if one of them is invalid.
std::optional<ControlReply> parse_sources(const RestoreArguments& arguments,
                                          std::map<std::string, std::string>& sources) {
  for (const std::string& disk : arguments.disks) {
    const std::size_t equals = disk.find('=');
    const bool valid = equals != std::string::npos && equals + 1 < disk.size() &&
                       sources.emplace(disk.substr(0, equals), disk.substr(equals + 1)).second;
    if (!valid) return ControlReply{ReplyCode::usage, {notice::ctl_restore_invalid_disk(disk)}};
  }
  return std::nullopt;
}

ControlReply restore_in_place(const Options& options, const RestoreArguments& arguments,
                              const VmDeclaration& declared, const mover::PointContent& content,
                              RestoreOrder order) {
  const std::string& vm = arguments.vm;
  DiskChoice choice{arguments.skip, arguments.keep};
  if (auto invalid = parse_sources(arguments, choice.named)) return *invalid;
  for (auto& [target, source] : choice.named) {
    if (source.starts_with('/')) source = domain::path_identity(source);
  }
  const auto fetched = fetch_next_start(options, vm);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const NextStart& next = std::get<NextStart>(fetched);
  const DomainFacts domain = domain::read(next.xml).facts;
  if (domain.uuid != order.origin) {
    return refusal(notice::ctl_restore_other_uuid(vm, order.origin.str()));
  }
  auto planned = plan_restore_in_place(vm, saved_disks(content.manifest, content.point.disks),
                                       {next.disks, domain.signatures}, choice);
  if (const auto* problem = std::get_if<Notice>(&planned)) return refusal(*problem);
  InPlacePlan& plan = std::get<InPlacePlan>(planned);
  order.disks = plan.disks;
  // A skipped disk may be the system disk, whose keys and boot entries are in the firmware state.
  order.keep_firmware = plan.skips_disk && !arguments.with_firmware;
  std::vector<Notice>& kept = plan.differences;
  if (order.keep_firmware && domain.firmware_state) {
    kept.push_back(notice::ctl_restore_keeps_firmware(vm));
  }
  for (const auto& [target, size] : declared.disk_sizes) {
    if (!order.disks.contains(target)) continue;
    const mover::ManifestDisk* saved = saved_disk(order, target, content.manifest);
    if (saved == nullptr || saved->size >= size) continue;
    kept.push_back(notice::ctl_restore_disk_grows(target, Bytes{saved->size}, Bytes{size}));
  }
  const auto lost = fetch_lost_snapshots(options, {vm});
  if (const auto* failed = std::get_if<ControlReply>(&lost)) return *failed;
  const auto& snapshots = std::get<std::vector<Notice>>(lost);
  kept.insert(kept.end(), snapshots.begin(), snapshots.end());
  const std::vector<Notice> shown = with_device_sizes(kept, order, content.manifest);
  if (arguments.dry_run) return describe_order(vm, order, shown);
  // An option is given in advance, and so cannot confirm a disk that the operator has not seen.
  const bool in_advance = arguments.overwrite || options.yes;
  const bool confirmed = in_advance
                             ? plan.unconfirmed.empty()
                             : confirm_overwrite(options, vm, content.point, order, domain, shown);
  if (!confirmed) {
    ControlReply refused{ReplyCode::rejected};
    if (!in_advance) refused.notices.push_back(notice::ctl_restore_not_confirmed(vm));
    if (!in_advance) append_notices(refused, {ReplyCode::rejected, snapshots});
    for (const std::string& target : plan.unconfirmed) {
      refused.notices.push_back(notice::ctl_restore_keep_unconfirmed(vm, target));
    }
    refused.notices = with_device_sizes(refused.notices, order, content.manifest);
    return refused;
  }
  if (in_advance) announce_device_sizes(options, order, content.manifest);
  for (auto& [target, disk] : order.disks) disk.overwrite = true;
  order.overwrite_firmware = !order.keep_firmware;
  ControlReply reply =
      follow_backup_job(options, RestoreRequest{vm, order, false, arguments.discard_writes});
  if (reply.code != ReplyCode::done) return reply;
  reply.notices.insert(reply.notices.end(), kept.begin(), kept.end());
  await_readiness(options, reply);
  return reply;
}

// Replaces the declaration `before` of the VM with `after`; nullptr stands for none. Fails if the
// VM is declared differently. Other changes, such as those of parallel restores, cause a retry.
// With `hold`, the same change holds the VM.
ControlReply swap_declaration(const Options& options, const NewVm& vm, const VmDeclaration* before,
                              const VmDeclaration* after, bool hold = false) {
  constexpr int kAttempts = 50;
  ApplyConfiguration request;
  request.from_point = hold;
  request.existed = true;
  // This command has declared the VM itself.
  request.confirmed_removals = {"vms." + vm.name, "vms." + vm.name + ".state"};
  if (after == nullptr) {
    request.deletions.insert({ConfigSection::vms, vm.name});
  } else {
    request.upsert.vms[vm.name] = *after;
    request.upsert.domain_xml[after->domain.xml] = vm.xml;
  }
  for (int attempt = 1;; ++attempt) {
    const auto stored = fetch_configuration_of(options, {vm.name});
    if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
    const auto& config = std::get<Configuration>(stored);
    const auto found = config.vms.find(vm.name);
    const bool expected = found == config.vms.end() ? before == nullptr
                                                    : before != nullptr && found->second == *before;
    if (!expected) return refusal(notice::ctl_restore_redeclared(vm.name));
    request.base = config.version;
    ControlReply reply = send_request(options, request);
    const bool conflict =
        !reply.notices.empty() && reply.notices.front() == notice::config_version_conflict;
    if (!conflict || attempt == kAttempts) return reply;
  }
}

// Deletes the VM of a restore that has changed no disk. If it stayed declared, repeating the
// command would be a restore in place, which may overwrite the paths that came from the point.
void undo_declaration(const Options& options, const NewVm& vm, const VmDeclaration& stopped,
                      bool held, ControlReply& reply) {
  if (held) std::ignore = send_request(options, VmCommand{vm.name, VmCommandKind::release, false});
  const ControlReply deleted = swap_declaration(options, vm, &stopped, nullptr);
  if (deleted.code == ReplyCode::done) return;
  append_notices(reply, deleted);
  reply.notices.push_back(notice::ctl_restore_left_declared(vm.name));
}

// A VM that has once left a recovery plan is held when it is declared again. The confirmation that
// the original is off covers that hold.
ControlReply release_if_left_plan(const Options& options, const std::string& name) {
  const auto status = query_vms(options, {{name}, ""});
  if (const auto* failed = std::get_if<ControlReply>(&status)) return *failed;
  for (const VmReport& vm : std::get<StatusReport>(status).vms) {
    if (vm.name != name || !vm.hold || vm.hold->cause != HoldCause::left_plan) continue;
    return send_request(options, VmCommand{name, VmCommandKind::release, false});
  }
  return {};
}

// A volume that this has created is blank, so the restore may write to it.
ControlReply create_logical_volumes(const Options& options, const StoragePools& pools,
                                    const mover::Manifest& manifest, const NewVm& vm,
                                    RestoreOrder& order) {
  if (logical_volume_orders(manifest, pools, {}, vm).empty()) return {};
  const auto storage = fetch_storage(options);
  if (const auto* failed = std::get_if<ControlReply>(&storage)) return *failed;
  for (const auto& [target, volume] :
       logical_volume_orders(manifest, pools, std::get<StorageReport>(storage), vm)) {
    ControlReply reply = run_long_task(options, VolumeCommand{volume});
    if (reply.code != ReplyCode::done) return reply;
    order.disks.at(target).overwrite = true;
  }
  return {};
}

ControlReply restore_new_vm(const Options& options, const RestoreArguments& arguments,
                            const Configuration& config, const mover::PointContent& content,
                            RestoreOrder order, Json& details) {
  NewVmOptions wanted{.skip = arguments.skip,
                      .overwrite = arguments.overwrite,
                      .trust_point = arguments.trust_point,
                      .bridges = arguments.bridges,
                      .selected = arguments.vm,
                      .point_disks = content.point.disks};
  if (const std::string original = find_original(config, arguments.vm); !original.empty()) {
    const auto fetched = fetch_next_start(options, original);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    wanted.original_xml = std::get<NextStart>(fetched).xml;
    wanted.original_disks = std::get<NextStart>(fetched).disks;
  }
  if (!arguments.copy.empty()) wanted.copy = {arguments.copy, random_uuid()};
  if (auto invalid = parse_sources(arguments, wanted.sources)) return *invalid;
  name_logical_volumes(content.manifest, config.storage, wanted);
  auto planned = plan_new_vm(content.manifest, config, wanted);
  if (const auto* problem = std::get_if<Notice>(&planned)) return refusal(*problem);
  NewVm& vm = std::get<NewVm>(planned);
  const bool hold = !wanted.copy && !arguments.original_is_off;
  if (hold && order.instant) return refusal(notice::restore_instant_while_held(vm.name));
  if (order.instant) vm.declaration.policy.state = DesiredState::running;
  order.disks = vm.disks;
  order.overwrite_firmware = vm.overwrite_firmware;

  VmDeclaration stopped = vm.declaration;
  stopped.policy.state = DesiredState::stopped;
  if (auto refused = review_declaration(options, vm, stopped, arguments.dry_run)) return *refused;
  if (arguments.dry_run) {
    describe_new_vm(options, vm, details);
    return describe_order(vm.name, order, with_device_sizes(vm.omissions, order, content.manifest));
  }
  if (arguments.overwrite) announce_device_sizes(options, order, content.manifest);
  ControlReply reply = create_logical_volumes(options, config.storage, content.manifest, vm, order);
  if (reply.code == ReplyCode::done) reply = swap_declaration(options, vm, nullptr, &stopped, hold);
  if (reply.code != ReplyCode::done) return reply;
  if (arguments.original_is_off) reply = release_if_left_plan(options, vm.name);
  if (reply.code == ReplyCode::done) {
    reply = follow_backup_job(options, RestoreRequest{vm.name, order, hold});
  }
  if (reply.code != ReplyCode::done) {
    const bool may_have_written = reply.code != ReplyCode::rejected || reply.notices.empty() ||
                                  reply.notices.front() == notice::restore_failed_partly ||
                                  reply.notices.front() == notice::restore_merge_failed ||
                                  reply.notices.front() == notice::restore_abandoned ||
                                  reply.notices.front() == notice::task_interrupted ||
                                  reply.notices.front() == notice::progress_restore;
    if (may_have_written) {
      reply.notices.push_back(notice::ctl_restore_left_declared(vm.name));
    } else {
      undo_declaration(options, vm, stopped, hold, reply);
    }
    return reply;
  }
  reply.notices.insert(reply.notices.end(), vm.omissions.begin(), vm.omissions.end());
  await_readiness(options, reply);
  if (vm.declaration != stopped) {
    const ControlReply declared = swap_declaration(options, vm, &stopped, &vm.declaration);
    append_notices(reply, declared);
    reply.code = declared.code;
    if (reply.code != ReplyCode::done) {
      reply.notices.push_back(notice::ctl_restore_left_declared(vm.name));
    }
  }
  if (hold) reply.notices.push_back(notice::ctl_restore_held(vm.name));
  if (wanted.copy && !order.instant) {
    reply.notices.push_back(notice::ctl_restore_copy_stopped(vm.name));
  }
  return reply;
}

// Returns the declared name of the repository, which the operator may have given by its location.
std::optional<std::string> declared_name(const Configuration& config,
                                         const SelectedRepository& selected) {
  if (!selected.name.empty()) return selected.name;
  for (const auto& [name, repository] : config.repositories) {
    if (repository.location == selected.access.location) return name;
  }
  return std::nullopt;
}

ControlReply restore_vm(const Options& options, const RestoreArguments& arguments, Json& details) {
  if (arguments.accept_disks) {
    return send_request(
        options, RestoreRequest{arguments.vm, std::nullopt, false, arguments.discard_writes});
  }
  // A new VM is compared with all others. For a name that is not declared, the result has them.
  const auto stored = arguments.copy.empty() ? fetch_configuration_of(options, {arguments.vm})
                                             : fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
  const auto& config = std::get<Configuration>(stored);
  const auto found = find_repository(options, arguments.repository, arguments.vm);
  if (const auto* failed = std::get_if<ControlReply>(&found)) return *failed;
  const auto& repository = std::get<SelectedRepository>(found);
  const auto name = declared_name(config, repository);
  if (!name) return refusal(notice::ctl_restore_needs_repository());
  const auto read =
      mover::run_mover(repository.access, mover::ReadPoint{repository.vm, arguments.point});
  if (const auto* failure = std::get_if<mover::Failure>(&read)) {
    return report_failure(options, repository, *name, arguments.point, *failure);
  }
  const auto& content = std::get<mover::PointContent>(read);
  const auto origin = Uuid::parse(content.point.vm);
  if (!origin) return refusal(notice::ctl_restore_invalid_name(content.point.vm));
  const std::set<std::string> missing = missing_targets(content.point.disks);
  if (!missing.empty() && arguments.point.empty()) {
    return refusal(notice::ctl_restore_point_incomplete(arguments.vm, content.point.id, missing));
  }
  const RestoreOrder order{.repository = *name,
                           .origin = VmId{*origin},
                           .point = content.point.id,
                           .instant = arguments.instant};
  ControlReply reply =
      arguments.copy.empty() && config.vms.contains(arguments.vm)
          ? restore_in_place(options, arguments, config.vms.at(arguments.vm), content, order)
          : restore_new_vm(options, arguments, config, content, order, details);
  if (!missing.empty())
    reply.notices.push_back(notice::backup_point_incomplete(order.point, missing));
  return reply;
}

}  // namespace

ControlReply overwrite_from_point(const Options& options, const std::string& vm,
                                  const std::string& point) {
  Json details;
  return restore_vm(options, {.vm = vm, .point = point, .overwrite = true}, details);
}

Command backup_restore_command() {
  static RestoreArguments given;
  Command command{
      "restore",
      "Restore a VM in place or as a copy, or declare it from a restore point",
      {{.name = "vm", .target = &given.vm, .help = "Name or UUID of the VM", .required = true},
       {"point", &given.point, "Id or name of the restore point (default: the newest one)"},
       {"--as", &given.copy, "Restore a copy with this name, a new UUID, MAC addresses and disks"},
       {"--instant", &given.instant, "Start the VM from the repository while its disks are copied"},
       {"--overwrite", &given.overwrite, "Confirm that the existing disks may be overwritten"},
       {"--disk", &given.disks, "TARGET=SOURCE: the disk to write for this target (repeatable)"},
       {"--skip", &given.skip, "Do not restore the point's disk with this target (repeatable)"},
       {.name = "--keep",
        .target = &given.keep,
        .help = "Confirm that this disk, which the point lacks, stays as it is (repeatable)",
        .excludes = {"--as"}},
       {"--with-firmware", &given.with_firmware,
        "Replace the UEFI variables and the TPM state even if a disk is skipped"},
       {.name = "--original-is-off",
        .target = &given.original_is_off,
        .help = "Confirm that the VM does not run outside this cluster, so that it is not held",
        .excludes = {"--as"}},
       {"--discard-writes", &given.discard_writes,
        "Give up what the guest has written during an unfinished instant restore"},
       {"--dry-run", &given.dry_run, "Only show what would be declared, dropped and written"},
       {"--allow-bridge", &given.bridges,
        "Let a new VM use this bridge or libvirt network (repeatable)"},
       {"--trust-point", &given.trust_point,
        "Declare a new VM exactly as the point does, which can give its author root on the nodes"},
       {.name = "--accept-disks",
        .target = &given.accept_disks,
        .help = "Restore nothing, and confirm that partly restored disks were repaired otherwise",
        .excludes = {"point", "--as", "--instant", "--disk", "--skip", "--keep", "--dry-run"}}},
      [](const Options& options) {
        Json details = Json::object();
        const ControlReply reply = restore_vm(options, given, details);
        return finish(options, reply, details);
      }};
  add_repository_arguments(command, given.repository);
  return command;
}

}  // namespace clusterd::ctl
