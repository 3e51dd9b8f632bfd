#include "clusterd/ctl/vm/create.h"

#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <filesystem>
#include <sstream>

#include "clusterd/base/text.h"
#include "clusterd/config/cloud_init_data.h"
#include "clusterd/config/config_error.h"
#include "clusterd/config/image_choice.h"
#include "clusterd/config/profile_hardware.h"
#include "clusterd/config/volume_orders.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/config/adoption.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/core/session.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/profiles.h"
#include "clusterd/notices/vm_create.h"
#include "clusterd/notices/volumes.h"

namespace clusterd::ctl {
namespace {

struct CreateArguments {
  std::string name;
  std::string memory;
  std::optional<std::uint64_t> vcpus;
  std::vector<std::string> images;
  std::string format;
  std::string size;
  std::vector<std::string> disks;
  std::vector<std::string> volumes;
  std::vector<std::string> isos;
  std::string storage;
  std::string bus;
  std::vector<std::string> networks;
  std::string cpu;
  std::string os;
  std::string firmware;
  bool tpm = false;
  std::string ssh_keys;
  std::string user_data;
  std::string network_config;
  std::string profile;
  std::string to = ".";
  bool stopped = false;
  bool no_wait = false;
  bool dry_run = false;
  bool reuse_volumes = false;
  config::IdentityChoices identities;
};

std::string absolute_path(const std::filesystem::path& path) {
  return std::filesystem::absolute(path).lexically_normal();
}

// Translates the options. The loader checks their values, as it does for any other file.
class VmFile {
 public:
  explicit VmFile(const CreateArguments& given) : given_(given) {}

  std::variant<std::string, Notice> text() {
    out_ << YAML::BeginMap << YAML::Key << "vms" << YAML::BeginMap << YAML::Key << given_.name
         << YAML::BeginMap;
    put("profile", given_.profile);
    put("memory", given_.memory.empty() && given_.profile.empty() ? "2GiB" : given_.memory);
    put("vcpus", given_.vcpus ? std::to_string(*given_.vcpus) : "");
    put("cpu", given_.cpu);
    put("os", given_.os);
    put("firmware", given_.firmware);
    put("tpm", given_.tpm ? "true" : "");
    put("state", given_.stopped ? "stopped" : "");
    put_disks();
    put_networks();
    put_cloud_init();
    if (problem_) return *problem_;
    out_ << YAML::EndMap << YAML::EndMap << YAML::EndMap;
    return "# Written by `clusterctl vm create`. The configuration reference describes all "
           "keys.\n" +
           std::string(out_.c_str()) + "\n";
  }

 private:
  void put(const std::string& key, const std::string& value) {
    if (!value.empty()) out_ << YAML::Key << key << YAML::Value << value;
  }

  void put_disks() {
    char letter = 'a';
    const auto put_disk = [&](const char* key, const std::string& value, const std::string& size) {
      if (letter == 'a') out_ << YAML::Key << "disks" << YAML::BeginMap;
      out_ << YAML::Key << std::string("vd") + letter++ << YAML::Flow << YAML::BeginMap;
      put(key, value);
      if (std::string_view(key) != "size") put("format", given_.format);
      put("size", size);
      put("storage", given_.storage);
      put("bus", given_.bus);
      out_ << YAML::EndMap;
    };
    for (const std::string& image : given_.images) {
      put_disk("image", config::absolute_image_path(image), letter == 'a' ? given_.size : "");
    }
    for (const std::string& volume : given_.volumes) put_disk("volume", volume, "");
    for (const std::string& size : given_.disks) put_disk("size", size, "");
    if (letter != 'a') out_ << YAML::EndMap;
    if (given_.isos.empty()) return;
    out_ << YAML::Key << "isos" << YAML::BeginSeq;
    for (const std::string& iso : given_.isos) out_ << absolute_path(iso);
    out_ << YAML::EndSeq;
  }

  // Each is BRIDGE or network=NAME, and then [,KEY=VALUE].... A repeated key becomes a list.
  void put_networks() {
    if (given_.networks.empty() || given_.networks == std::vector<std::string>{"none"}) return;
    out_ << YAML::Key << "networks" << YAML::BeginMap;
    for (std::size_t number = 0; number < given_.networks.size(); ++number) {
      std::istringstream parts(given_.networks[number]);
      std::string part;
      std::getline(parts, part, ',');
      out_ << YAML::Key << "eth" + std::to_string(number) << YAML::Flow << YAML::BeginMap;
      constexpr std::string_view kNamed = "network=";
      const bool is_named = part.starts_with(kNamed);
      put(is_named ? "network" : "bridge", is_named ? part.substr(kNamed.size()) : part);
      std::map<std::string, std::vector<std::string>> keys;
      while (std::getline(parts, part, ',')) {
        const std::size_t equals = part.find('=');
        if (equals == part.npos) problem_ = notice::create_invalid_network(given_.networks[number]);
        keys[part.substr(0, equals)].push_back(part.substr(equals + 1));
      }
      for (const auto& [key, values] : keys) {
        out_ << YAML::Key << key << YAML::Value;
        values.size() == 1 ? out_ << values.front() : out_ << values;
      }
      out_ << YAML::EndMap;
    }
    out_ << YAML::EndMap;
  }

  std::string read(const std::string& path) {
    config::ConfigErrors errors;
    const auto text = config::read_text_file(path, limits::kText, errors);
    if (!text) problem_ = notice::create_file_unusable(path, errors.front().message);
    VmHardware guest;
    if (given_.os == "windows") guest.os = GuestSystem::windows;
    return config::clean_guest_text(text.value_or(""), guest);
  }

  // A private key must not reach the file.
  void put_ssh_keys() {
    std::vector<std::string> keys;
    const std::string text = read(given_.ssh_keys);
    std::istringstream lines(text.find("PRIVATE KEY") == text.npos ? text : "");
    for (std::string line; std::getline(lines, line);) {
      if (config::is_public_ssh_key(line = trimmed(line))) keys.push_back(line);
    }
    if (keys.empty() && !problem_) problem_ = notice::create_not_public_key(given_.ssh_keys);
    out_ << YAML::Key << "ssh_keys" << YAML::Value << keys;
  }

  void put_cloud_init() {
    if ((given_.ssh_keys + given_.user_data + given_.network_config).empty()) return;
    out_ << YAML::Key << "cloud_init" << YAML::BeginMap;
    if (!given_.ssh_keys.empty()) put_ssh_keys();
    for (const auto& [key, path] : {std::pair("user_data", given_.user_data),
                                    std::pair("network_config", given_.network_config)}) {
      if (path.empty()) continue;
      std::string text = read(path);
      // A literal block keeps one final line break, and cannot begin with white space.
      const bool is_plain = text.find_first_not_of(" \t\n") == 0 && text.find('\r') == text.npos;
      if (is_plain && text.ends_with('\n')) text.pop_back();
      out_ << YAML::Key << key << YAML::Value << (is_plain ? YAML::Literal : YAML::DoubleQuoted)
           << text;
    }
    out_ << YAML::EndMap;
  }

  const CreateArguments& given_;
  YAML::Emitter out_;
  std::optional<Notice> problem_;
};

// Adds the result of any start to `reply`, and the nodes that could not take the VM over.
void wait_for_first_start(const Options& options, const std::string& name, ControlReply& reply) {
  const auto add = [&](const ControlReply& later) {
    if (reply.code == ReplyCode::done) reply.code = later.code;
    reply.notices.insert(reply.notices.end(), later.notices.begin(), later.notices.end());
  };
  const NameSelection selection{{name}, ""};
  auto selected = query_vms(options, selection);
  const auto* status = std::get_if<StatusReport>(&selected);
  if (status != nullptr && status->vms.at(0).desired != DesiredState::running) return;
  add(wait_for_state(options, Selectable::vms, selection, "running"));
  selected = query_selected(options, Selectable::vms, selection);
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return add(*failed);
  const auto& readiness = std::get<StatusReport>(selected).vms.at(0).readiness;
  if (!readiness) return;
  for (const auto& problem : readiness->problems) {
    reply.notices.push_back(
        notice::create_node_not_ready(name, problem.node, problem.count_others(), problem.reason));
  }
}

// A VM cannot remove an interface of its profile.
std::optional<ControlReply> check_no_network(const Options& options, const CreateArguments& given) {
  if (given.profile.empty() || given.networks != std::vector<std::string>{"none"}) {
    return std::nullopt;
  }
  const auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
  VmDeclaration vm;
  vm.profile = given.profile;
  const VmHardware* shared = config::hardware_of_profile(std::get<Configuration>(stored), vm);
  if (shared == nullptr || shared->networks.empty()) return std::nullopt;
  return ControlReply{ReplyCode::rejected, {notice::profile_has_networks(given.profile)}};
}

int create_vm(const Options& options, const CreateArguments& given) {
  if (!is_name(given.name)) {
    return finish(options, {ReplyCode::usage, {notice::create_invalid_name(given.name)}});
  }
  if (given.profile.empty() && given.networks.empty()) {
    return finish(options, {ReplyCode::usage, {notice::create_needs_network()}});
  }
  if (given.profile.empty() && given.images.empty() && given.disks.empty() &&
      given.volumes.empty() && given.isos.empty()) {
    return finish(options, {ReplyCode::usage, {notice::create_needs_disk()}});
  }
  const auto file = VmFile(given).text();
  if (const auto* problem = std::get_if<Notice>(&file)) {
    return finish(options, {ReplyCode::usage, {*problem}});
  }
  const auto& yaml = std::get<std::string>(file);
  if (given.dry_run) {
    options.json ? print_json({{"yaml", yaml}}) : print_text(yaml);
    return 0;
  }
  if (const auto failed = check_vm_name_free(options, given.name)) return finish(options, *failed);
  if (const auto failed = check_no_network(options, given)) return finish(options, *failed);
  const NewVmFile vm{given.name, given.to, given.no_wait, given.reuse_volumes, given.identities};
  return finish_apply(options, write_and_apply_vm(options, vm, yaml));
}

}  // namespace

std::optional<ControlReply> check_vm_name_free(const Options& options, const std::string& name) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const auto& status = std::get<StatusReport>(fetched);
  const auto has_name = [&](const auto& vm) { return vm.name == name; };
  if (std::ranges::none_of(status.vms, has_name) &&
      std::ranges::none_of(status.undeclared, has_name)) {
    return std::nullopt;
  }
  return ControlReply{ReplyCode::rejected, {notice::create_name_in_use(name)}};
}

ApplyResult write_and_apply_vm(const Options& options, const NewVmFile& given,
                               const std::string& yaml) {
  const std::string path =
      absolute_path(std::filesystem::path(given.directory) / (given.name + ".yaml"));
  Status written = create_private_directory(given.directory);
  if (written) written = write_new_file(path, yaml);
  if (!written) return {{ReplyCode::rejected, {notice::ctl_write_failed(written.error().message)}}};
  ApplyMode mode{.reuse_volumes = given.reuse_volumes, .new_vm = given.name};
  mode.identity = given.identities;
  ApplyResult result = apply_file(options, path, mode);
  ControlReply& reply = result.reply;
  const auto keeps_volumes = [](const Notice& one) { return one == notice::volumes_kept; };
  if (reply.code == ReplyCode::done) {
    reply.notices.push_back(notice::create_done(given.name, path));
    if (!given.no_wait) wait_for_first_start(options, given.name, reply);
  } else if (reply.code != ReplyCode::rejected ||
             std::ranges::any_of(reply.notices, keeps_volumes)) {
    reply.notices.push_back(notice::create_unfinished(given.name, path));
  } else if (std::error_code error; !std::filesystem::remove(path, error)) {
    reply.notices.push_back(notice::create_cleanup_failed(path, error.message()));
  } else {
    return result;
  }
  result.details["file"] = path;
  return result;
}

Command vm_create_command() {
  static CreateArguments given;
  return {
      "create",
      "Write the YAML of a new VM, and apply it",
      {{.name = "name", .target = &given.name, .help = "Name of the VM", .required = true},
       {"--image", &given.images, "Copy this qcow2 or raw file of a node to a disk (repeatable)"},
       {.name = "--size",
        .target = &given.size,
        .help = "Size of the disk for the first image",
        .needs = "--image"},
       {"--volume", &given.volumes, "Use this existing volume of the storage (repeatable)"},
       {.name = "--format",
        .target = &given.format,
        .help = "Format of each --image and --volume (default: it must be recognizable)",
        .choices = {"raw", "qcow2"}},
       {"--disk", &given.disks, "Add an empty disk of this size (repeatable)"},
       {"--iso", &given.isos, "CD-ROM image, on shared storage unless the disks are mirrors"},
       {"--storage", &given.storage, "Declared storage for the disks (default: the `default` one)"},
       {.name = "--bus",
        .target = &given.bus,
        .help = "Bus of the disks (default: virtio)",
        .choices = {"virtio", "scsi", "sata"}},
       {.name = "--network",
        .target = &given.networks,
        .help = "network=NAME or BRIDGE, each with [,KEY=VALUE]..., or `none` (repeatable)"},
       {"--memory", &given.memory, "Memory size (default: that of the profile, or else 2GiB)"},
       {.name = "--vcpus",
        .target = &given.vcpus,
        .help = "Number of vCPUs (default: 1)",
        .max = limits::kVcpus},
       {"--cpu", &given.cpu, "CPU model (default: one that all nodes provide)"},
       {.name = "--os",
        .target = &given.os,
        .help = "Guest system (default: linux)",
        .choices = {"linux", "windows"}},
       {.name = "--firmware",
        .target = &given.firmware,
        .help = "Firmware (default: bios)",
        .choices = {"bios", "uefi", "secure_boot"}},
       {"--tpm", &given.tpm, "Add an emulated TPM"},
       {"--ssh-key", &given.ssh_keys, "cloud-init: file with public SSH keys"},
       {"--user-data", &given.user_data, "cloud-init: file with user data"},
       {"--network-config", &given.network_config,
        "cloud-init: file with the network configuration"},
       {"--profile", &given.profile, "Declared profile with the VM's policies and hardware"},
       {"--to", &given.to, "Directory for the YAML file (default: the current directory)"},
       {"--stopped", &given.stopped, "Declare the VM without starting it"},
       reuse_volumes_argument(given.reuse_volumes),
       adopt_argument(given.identities.adopt),
       new_argument(given.identities.fresh),
       {"--no-wait", &given.no_wait, "Return as soon as the VM is declared"},
       {"--dry-run", &given.dry_run, "Only print the YAML"}},
      [](const Options& options) { return create_vm(options, given); }};
}

}  // namespace clusterd::ctl
