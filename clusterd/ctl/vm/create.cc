#include "clusterd/ctl/vm/create.h"

#include <fmt/core.h>
#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <map>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/ctl/mirror/mirror_commands.h"
#include "clusterd/ctl/mirror/new_mirrors.h"
#include "clusterd/ctl/vm/new_domain.h"
#include "clusterd/model/config/quantity.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/ctl_mirror.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/vm_create.h"
#include "clusterd/os/mounts.h"
#include "clusterd/os/trusted_path.h"

namespace clusterd::ctl {
namespace {

// The default limits for hot-plugging. The caps suit the 39 address bits of small processors, and
// a guest without an IOMMU.
constexpr std::uint64_t kHotplugFactor = 4;
constexpr std::uint64_t kHotplugMemoryCap = 256ULL << 30;
constexpr std::uint64_t kHotplugVcpuCap = 64;
constexpr int kDeclareAttempts = 5;

struct CreateArguments {
  NewDomain domain;  // without its sizes and drives
  std::string memory = "2GiB";
  std::string max_memory;
  std::optional<std::uint64_t> vcpus;
  std::optional<std::uint64_t> max_vcpus;
  std::vector<std::string> images;
  std::string size;
  std::vector<std::string> disks;
  std::vector<std::string> isos;
  std::string storage;
  std::string peer;
  CloudInitFiles cloud_init;
  std::string profile;
  std::string to = ".";
  bool stopped = false;
  bool no_wait = false;
  bool dry_run = false;

  [[nodiscard]] bool has_seed() const {
    return !(cloud_init.user_data + cloud_init.network_config + cloud_init.ssh_keys).empty();
  }
};

// Returns the bytes, or 0 unless the text is a multiple of 1 MiB.
std::uint64_t size_argument(const std::string& text) {
  const std::uint64_t bytes = parse_quantity(text, schema::Kind::size).value_or(0);
  return bytes % (1U << 20) == 0 ? bytes : 0;
}

// Returns whether a value of --disk is meant as a size, and not as a path.
bool is_new_disk_argument(const std::string& text) {
  return text.find_first_of("0123456789") == 0 && text.find('/') == text.npos;
}

std::string absolute_path_in(const std::string& directory, const std::string& name) {
  return (std::filesystem::absolute(directory) / name).lexically_normal();
}

std::optional<Notice> check_create_usage(const CreateArguments& given) {
  for (const std::string& name : {given.domain.name, given.profile}) {
    if (!name.empty() && !is_name(name)) return notice::create_invalid_name(name);
  }
  std::multimap<std::string, std::string> sizes{
      {"--memory", given.memory}, {"--max-memory", given.max_memory}, {"--size", given.size}};
  for (const std::string& disk : given.disks) {
    if (is_new_disk_argument(disk)) sizes.emplace("--disk", disk);
  }
  for (const auto& [option, text] : sizes) {
    if (!text.empty() && size_argument(text) == 0) return notice::create_invalid_size(option, text);
  }
  if (!given.max_memory.empty() && size_argument(given.max_memory) < size_argument(given.memory)) {
    return notice::create_limit_too_low("--max-memory", "--memory");
  }
  if (given.max_vcpus && given.max_vcpus < given.vcpus) {
    return notice::create_limit_too_low("--max-vcpus", "--vcpus");
  }
  if (given.images.empty() && given.disks.empty() && given.isos.empty()) {
    return notice::create_needs_disk();
  }
  if (given.domain.mirrored) {
    const bool has_disk = !given.images.empty() || !given.disks.empty();
    if (has_disk && std::ranges::all_of(given.disks, is_new_disk_argument)) return std::nullopt;
    return notice::create_mirrored_needs_new_disks();
  }
  const bool stores = !given.images.empty() || sizes.contains("--disk") || given.has_seed();
  std::error_code unusable;
  if (stores && !std::filesystem::is_directory(given.storage, unusable)) {
    return notice::create_needs_storage();
  }
  return std::nullopt;
}

// Another user could replace a new disk with a link to any file, which root would then overwrite.
std::optional<Notice> check_storage_trusted(const std::string& storage) {
  if (storage.empty()) return std::nullopt;
  const passwd* qemu = ::getpwnam("libvirt-qemu");
  const auto untrusted =
      check_path(std::filesystem::absolute(storage), qemu != nullptr ? qemu->pw_uid : 0);
  if (untrusted) return notice::create_file_unusable(storage, untrusted->message());
  return std::nullopt;
}

// One run of the command, whose arguments have passed check_create_usage().
class VmCreation {
 public:
  VmCreation(const Options& options, const CreateArguments& given)
      : options_(options), given_(given), name_(given.domain.name), domain_(given.domain) {}

  ApplyResult run() {
    if (const auto failed = read_cluster()) return {*failed};
    if (const auto problem = plan()) return {{ReplyCode::rejected, {*problem}}};
    // A copy can take hours, so the cluster reviews the VM first.
    ApplyResult result = review();
    if (result.reply.code != ReplyCode::done) return result;
    if (given_.dry_run) {
      if (!options_.json) print_text("\n" + yaml() + "\n" + generated_.xml + "\n");
      result.details["xml"] = generated_.xml;
      result.reply.notices.push_back(notice::create_dry_run(new_paths()));
    } else if (const auto failed = mirrors_ ? mirrors_->prepare(options_) : std::nullopt) {
      return undo({*failed});
    } else if (const Status written = write_files(); !written) {
      return undo({{ReplyCode::rejected, {notice::create_step_failed(written.error().message)}}});
    } else if (result = declare(); result.reply.code == ReplyCode::rejected) {
      return undo(result);
    } else if (result.reply.code != ReplyCode::done) {
      result.reply.notices.push_back(
          notice::create_outcome_unknown(name_, yaml_path(), new_paths()));
    } else {
      result.reply.notices.push_back(
          notice::create_done(name_, std::vector{yaml_path(), xml_path()}));
      if (!given_.no_wait) wait_for_start(result.reply);
      if (mirrors_) add_mirror_notices(result.reply);
    }
    result.details["files"] = new_paths();
    return result;
  }

 private:
  struct UsedDisk {
    std::string path;
    std::string vm;
    bool changing = false;  // the VM may be writing to it
  };

  std::string xml_name() const { return "domains/" + name_ + ".xml"; }
  std::string xml_path() const { return absolute_path_in(given_.to, xml_name()); }
  std::string yaml_path() const { return absolute_path_in(given_.to, name_ + ".yaml"); }

  std::string yaml() const {
    return fmt::format(
        "# Written by `clusterctl vm create`. The configuration reference describes all keys.\n"
        "vms:\n  {}:\n    domain: {}\n{}{}{}",
        name_, xml_name(), given_.profile.empty() ? "" : "    profile: " + given_.profile + "\n",
        given_.stopped ? "    state: stopped\n" : "",
        mirrors_ ? mirrors_yaml(mirrors_->planned()) : "");
  }

  std::vector<std::string> new_paths() const {
    std::vector<std::string> paths{yaml_path(), xml_path()};
    if (mirrors_) return paths;
    for (const auto& [disk, source] : new_disks_) paths.push_back(disk.path);
    if (given_.has_seed()) paths.push_back(domain_.disks.back().path);
    return paths;
  }

  // Notes the disks of the declared VMs, and chooses the nodes of any mirrors. Fails if the name is
  // in use.
  std::optional<ControlReply> read_cluster() {
    const auto fetched = fetch_status(options_);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    const auto& status = std::get<StatusReport>(fetched);
    const auto has_name = [&](const auto& vm) { return vm.name == name_; };
    if (std::ranges::any_of(status.vms, has_name) ||
        std::ranges::any_of(status.undeclared, has_name)) {
      return ControlReply{ReplyCode::rejected, {notice::create_name_in_use(name_)}};
    }
    const auto stored = fetch_configuration(options_);
    if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
    const auto& declared = std::get<Configuration>(stored).vms;
    for (const VmReport& vm : status.vms) {
      if (!declared.contains(vm.name)) continue;
      for (const auto& [key, device] : declared.at(vm.name).domain.devices) {
        used_.push_back({device.writes, vm.name, !vm.node.empty()});
        for (const std::string& path : device.reads) used_.push_back({path, vm.name, false});
      }
    }
    if (!domain_.mirrored) return std::nullopt;
    const auto local = corosync::read_corosync_settings();
    mirrors_.emplace(std::get<Configuration>(stored), name_);
    const std::optional<Notice> problem =
        local ? mirrors_->choose_nodes(status, local.value().self, given_.peer)
              : notice::create_step_failed(local.error().message);
    if (problem) return ControlReply{ReplyCode::rejected, {*problem}};
    return std::nullopt;
  }

  // The cluster's review compares only names, and a block device has several. Its lock is not
  // visible on other nodes either.
  std::variant<ImageFile, Notice> examine(const std::string& argument, ImageAccess access) const {
    auto examined = examine_image(argument, access);
    const auto* image = std::get_if<ImageFile>(&examined);
    if (image == nullptr) return examined;
    for (const UsedDisk& disk : used_) {
      if ((access == ImageAccess::write || disk.changing) &&
          is_same_image(disk.path, image->path)) {
        return notice::create_file_unusable(image->path,
                                            notice::config_duplicate_disk(disk.path, disk.vm));
      }
    }
    return examined;
  }

  // Prepares everything in memory.
  std::optional<Notice> plan() {
    const auto settings = config::load_node_settings(config::kNodeSettingsFile);
    if (const auto* errors = std::get_if<config::ConfigErrors>(&settings)) {
      return notice::create_file_unusable(config::kNodeSettingsFile, errors->front().message);
    }
    const auto& node = std::get<config::NodeSettings>(settings);
    plan_sizes();
    if (auto problem = plan_drives(node)) return problem;
    for (const std::string& path : new_paths()) {
      std::error_code missing;
      if (std::filesystem::exists(std::filesystem::symlink_status(path, missing))) {
        return notice::create_file_exists(path);
      }
      if (const Status mounted = check_mounted(path); !mounted) {
        return notice::create_file_unusable(path, mounted.error().message);
      }
    }
    const auto generated = generate_domain(node, domain_);
    if (!generated) return notice::create_step_failed(generated.error().message);
    generated_ = generated.value();
    if (!given_.has_seed()) return std::nullopt;
    const auto seed = make_cloud_init_seed(given_.cloud_init, name_, generated_.uuid);
    if (const auto* problem = std::get_if<Notice>(&seed)) return *problem;
    seed_ = std::get<std::string>(seed);
    if (mirrors_ && seed_.size() > kSmallestNewMirror) {
      return notice::create_seed_too_large(Bytes{kSmallestNewMirror});
    }
    return std::nullopt;
  }

  void plan_sizes() {
    const auto with_room = [](std::uint64_t amount, std::uint64_t cap) {
      return std::max(amount, std::min(amount * kHotplugFactor, cap));
    };
    domain_.memory = size_argument(given_.memory);
    domain_.max_memory = given_.max_memory.empty() ? with_room(domain_.memory, kHotplugMemoryCap)
                                                   : size_argument(given_.max_memory);
    domain_.vcpus = given_.vcpus.value_or(1);
    domain_.max_vcpus = given_.max_vcpus.value_or(with_room(domain_.vcpus, kHotplugVcpuCap));
  }

  ImageFile plan_disk(const std::string& suffix, std::uint64_t size) {
    if (mirrors_) return mirrors_->add(suffix, size);
    return {.path = absolute_path_in(given_.storage, name_ + "-" + suffix + ".qcow2"),
            .size = size};
  }

  std::optional<Notice> plan_drives(const config::NodeSettings& node) {
    const auto add_new = [&](std::uint64_t size, const std::optional<ImageFile>& source) {
      domain_.disks.push_back(plan_disk(fmt::format("disk{}", domain_.disks.size() + 1), size));
      new_disks_.emplace_back(domain_.disks.back(), source);
    };
    for (const std::string& argument : given_.images) {
      const auto examined = examine(argument, ImageAccess::read);
      if (const auto* problem = std::get_if<Notice>(&examined)) return *problem;
      const auto& image = std::get<ImageFile>(examined);
      const bool grows = domain_.disks.empty() && !given_.size.empty();
      const std::uint64_t size = grows ? size_argument(given_.size) : image.size;
      if (size < image.size) return notice::create_image_too_large(image.path, Bytes{image.size});
      add_new(size, image);
    }
    for (const std::string& argument : given_.disks) {
      if (is_new_disk_argument(argument)) {
        add_new(size_argument(argument), std::nullopt);
        continue;
      }
      const auto examined = examine(argument, ImageAccess::write);
      if (const auto* problem = std::get_if<Notice>(&examined)) return *problem;
      domain_.disks.push_back(std::get<ImageFile>(examined));
      if (auto problem = check_no_domain_uses(node, domain_.disks.back().path)) return problem;
    }
    for (const std::string& argument : given_.isos) {
      const auto examined = examine("raw:" + argument, ImageAccess::read);
      if (const auto* problem = std::get_if<Notice>(&examined)) return *problem;
      domain_.isos.push_back(std::get<ImageFile>(examined));
    }
    // Unlike a CD-ROM, a disk is backed up and replicated. A guest that boots without this data can
    // reset its host keys and its network.
    if (given_.has_seed()) domain_.disks.push_back(plan_disk("cloud-init", 0));
    return mirrors_ ? mirrors_->check_names() : std::nullopt;
  }

  ApplyResult review() const {
    TemporaryDirectory draft;
    Status written = draft.add(name_ + ".yaml", yaml());
    if (written) written = draft.add(xml_name(), generated_.xml);
    if (!written) {
      return {{ReplyCode::rejected, {notice::create_step_failed(written.error().message)}}};
    }
    Options silent = options_;
    silent.json = true;
    return apply_file(given_.dry_run ? options_ : silent, draft.path() + "/" + name_ + ".yaml",
                      {.dry_run = true});
  }

  // The YAML comes last, so that it cannot be applied while a disk is incomplete.
  Status write_files() {
    Status done = created_.write(xml_path(), generated_.xml);
    for (const auto& [disk, source] : new_disks_) {
      if (done) done = created_.create_disk(options_, disk, source);
    }
    if (done && given_.has_seed()) done = write_seed();
    if (mirrors_) mirrors_->release();
    return done ? created_.write(yaml_path(), yaml()) : done;
  }

  Status write_seed() {
    TemporaryDirectory directory;
    if (Status added = directory.add("seed.iso", seed_); !added) return added;
    ImageFile disk = domain_.disks.back();
    disk.size = ((seed_.size() >> 20) + 1) << 20;  // whole mebibytes
    return created_.create_disk(options_, disk,
                                ImageFile{directory.path() + "/seed.iso", "raw", seed_.size()});
  }

  // `apply` would replace a VM that has taken the name during the copy, so the change is bound to a
  // version in which the name is free. Another command may also have applied our own files.
  ApplyResult declare() const {
    for (int attempt = 1;; ++attempt) {
      const auto fetched = fetch_configuration(options_);
      if (const auto* failed = std::get_if<ControlReply>(&fetched)) return {*failed};
      const auto& stored = std::get<Configuration>(fetched);
      if (stored.vms.contains(name_)) {
        if (stored.vms.at(name_).domain.xml == digest_of(generated_.xml)) return {};
        return {{ReplyCode::rejected, {notice::create_name_in_use(name_)}}};
      }
      if (mirrors_ && !mirrors_->are_declared_in(stored)) {
        return {{ReplyCode::rejected, {notice::create_mirrors_changed()}}};
      }
      ApplyResult result = apply_file(options_, yaml_path(), {.base = stored.version});
      const bool overtaken = std::ranges::any_of(result.reply.notices, [](const Notice& cause) {
        return cause == notice::ctl_edit_conflict ||
               cause.contains(notice::config_version_conflict);
      });
      if (!overtaken) return result;
      if (attempt == kDeclareAttempts) return {{ReplyCode::unknown}};
    }
  }

  ApplyResult undo(ApplyResult result) {
    for (const Notice& failure : created_.remove_all()) result.reply.notices.push_back(failure);
    if (const auto kept = mirrors_ ? mirrors_->kept_notice() : std::nullopt) {
      result.reply.notices.push_back(*kept);
    }
    return result;
  }

  void add_mirror_notices(ControlReply& reply) const {
    for (const ImageFile& iso : domain_.isos) {
      reply.notices.push_back(notice::create_iso_not_mirrored(iso.path));
    }
    reply.notices.push_back(notice::create_mirrors_syncing(name_));
  }

  // Adds the result of any start to `reply`, and the nodes that could not take the VM over.
  void wait_for_start(ControlReply& reply) const {
    const auto add = [&](const ControlReply& later) {
      if (reply.code == ReplyCode::done) reply.code = later.code;
      reply.notices.insert(reply.notices.end(), later.notices.begin(), later.notices.end());
    };
    const NameSelection selection{{name_}, ""};
    auto selected = query_selected(options_, Selectable::vms, selection);
    const auto* status = std::get_if<StatusReport>(&selected);
    if (status != nullptr && status->vms.at(0).desired != DesiredState::running) return;
    add(wait_for_state(options_, Selectable::vms, selection, "running"));
    selected = query_selected(options_, Selectable::vms, selection);
    if (const auto* failed = std::get_if<ControlReply>(&selected)) return add(*failed);
    const auto& readiness = std::get<StatusReport>(selected).vms.at(0).readiness;
    if (!readiness) return;
    for (const auto& problem : readiness->problems) {
      reply.notices.push_back(notice::create_node_not_ready(name_, problem.node, problem.reason));
    }
  }

  const Options& options_;
  const CreateArguments& given_;
  const std::string name_;
  NewDomain domain_;
  std::vector<UsedDisk> used_;
  std::vector<std::pair<ImageFile, std::optional<ImageFile>>> new_disks_;  // each with its source
  GeneratedDomain generated_;
  std::string seed_;
  CreatedFiles created_;
  std::optional<NewMirrors> mirrors_;  // with --mirrored
};

}  // namespace

Command vm_create_command() {
  static CreateArguments given;
  return {
      "create",
      "Create a VM from a cloud image, an existing disk or an ISO, and declare it",
      {{.name = "name", .target = &given.domain.name, .help = "Name of the VM", .required = true},
       {"--image", &given.images, "Copy this qcow2 or raw image to a new disk (repeatable)"},
       {.name = "--size",
        .target = &given.size,
        .help = "Grow the copy of the first image to this size",
        .needs = "--image"},
       {"--disk", &given.disks,
        "Size of an empty disk, or path of an existing disk to use in place (repeatable)"},
       {"--iso", &given.isos, "CD-ROM image, on shared storage unless --mirrored (repeatable)"},
       {"--storage", &given.storage, "Shared directory for new disks and cloud-init data"},
       {.name = "--mirrored",
        .target = &given.domain.mirrored,
        .help = "Mirror the new disks between this node and another one",
        .excludes = {"--storage"}},
       {.name = "--peer",
        .target = &given.peer,
        .help = "Node for the second copy (default: the one with the least mirrored data)",
        .needs = "--mirrored"},
       {.name = "--network",
        .target = &given.domain.networks,
        .help = "A bridge, `none`, or a value of virt-install's --network (repeatable)",
        .required = true},
       {"--memory", &given.memory, "Memory size (default: " + given.memory + ")"},
       {"--max-memory", &given.max_memory, "Limit for hot-plugging (default: 4 times --memory)"},
       {.name = "--vcpus",
        .target = &given.vcpus,
        .help = "Number of vCPUs (default: 1)",
        .max = limits::kVcpus},
       {.name = "--max-vcpus",
        .target = &given.max_vcpus,
        .help = "Limit for hot-plugging (default: 4 times --vcpus)",
        .max = limits::kVcpus},
       {"--cpu", &given.domain.cpu, "CPU model (default: " + given.domain.cpu + ")"},
       {"--os", &given.domain.os,
        "Guest system, from `virt-install --osinfo list` (default: " + given.domain.os + ")"},
       {"--uefi", &given.domain.uefi, "Boot with UEFI instead of a BIOS"},
       {"--ssh-key", &given.cloud_init.ssh_keys, "cloud-init: file with public SSH keys"},
       {"--user-data", &given.cloud_init.user_data, "cloud-init: file with user data"},
       {"--network-config", &given.cloud_init.network_config,
        "cloud-init: file with the network configuration"},
       {"--virt-install", &given.domain.extra,
        "Pass OPTION=VALUE on to virt-install, as in machine=pc (repeatable)"},
       {"--profile", &given.profile, "Declared profile with the VM's policies"},
       {"--to", &given.to, "Directory for the YAML and the XML (default: the current directory)"},
       {"--stopped", &given.stopped, "Declare the VM without starting it"},
       {"--no-wait", &given.no_wait, "Return as soon as the VM is declared"},
       {"--dry-run", &given.dry_run, "Only show the files and their consequences"}},
      [](const Options& options) {
        if (const auto problem = check_create_usage(given)) {
          return finish(options, {ReplyCode::usage, {*problem}});
        }
        if (::geteuid() != 0) return reject(options, notice::create_needs_root());
        if (const auto risk = check_storage_trusted(given.storage)) return reject(options, *risk);
        return finish_apply(options, VmCreation(options, given).run());
      }};
}

}  // namespace clusterd::ctl
