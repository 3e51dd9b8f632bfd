#include "clusterd/ctl/drill/canary.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdlib>
#include <sstream>

#include "clusterd/adapters/host/migration_check.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/model/vm/canary_mirror.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_drill.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/status.h"
#include "clusterd/notices/volumes.h"
#include "clusterd/os/helper/sandbox.h"

namespace clusterd::ctl::drill {
namespace {

// These agree with canary.s.
constexpr std::uint32_t kMagic = 0x4c4c5244;
constexpr const char* kDiskSize = "16MiB";

}  // namespace

std::string canary_image() {
  return helper::sibling_library("canary.img");
}

std::optional<CanaryState> parse_canary_state(const std::string& dump) {
  std::vector<std::uint32_t> words;
  std::istringstream text(dump);
  for (std::string word; text >> word;) {
    if (!word.starts_with("0x") || word.ends_with(':')) continue;  // a line begins with its address
    words.push_back(static_cast<std::uint32_t>(std::strtoul(word.c_str(), nullptr, 16)));
  }
  if (words.size() != 7 || words[0] != kMagic) return std::nullopt;
  const auto fault = std::min(static_cast<CanaryState::Fault>(words[6]), CanaryState::Fault::full);
  return CanaryState{words[1], words[2], words[3], words[4], words[5], fault};
}

Failure check_records(const CanaryState& before, const CanaryState& now, const std::string& node) {
  switch (now.fault) {
    case CanaryState::Fault::none:
      break;
    case CanaryState::Fault::io:
      return notice::drill_canary_io_error(node);
    case CanaryState::Fault::records:
      // After a boot, the first write fills a gap, and the records behind it become visible.
      return now.verified > now.written
                 ? notice::drill_records_lost(node, now.found, now.verified)
                 : notice::drill_records_lost(node, now.verified, now.written);
    case CanaryState::Fault::full:
      return notice::drill_canary_full();
  }
  if (before.boot == 0 || before.boot == now.boot) return std::nullopt;
  const std::uint32_t found = now.disk == before.disk ? now.found : 0;
  if (found >= before.written) return std::nullopt;
  return notice::drill_records_lost(node, found, before.written);
}

std::string Canary::mac(std::size_t network) const {
  const auto& id = session_.canary().uuid.bytes;
  return fmt::format("52:{:02x}:{:02x}:{:02x}:{:02x}:{:02x}", id[0], id[1], id[2], id[3], network);
}

Json Canary::disk() const {
  Json disk{{"image", canary_image()}, {"size", kDiskSize}, {"storage", plan_.storage}};
  if (!plan_.lun.empty()) disk["volume"] = plan_.lun;
  if (hosts_.config().storage.at(plan_.storage).mirrors) {
    disk["volume"] = canary_mirror(session_.canary());
  }
  return disk;
}

bool Canary::is_own_volume(const std::string& volume) const {
  return plan_.lun.empty() ? volume.starts_with(VolumeName{plan_.storage, name()}.str() + "-")
                           : volume == VolumeName{plan_.storage, plan_.lun}.str();
}

// A preemptible VM needs no reserve, and gives way to every other VM. Within the short window, each
// crash is the first one, and is followed at once by a start on the same node.
Failure Canary::declare(bool stays, const std::string& only) {
  const std::vector<std::string> nodes = only.empty() ? plan_.nodes : std::vector{only};
  Json vm{{"description", "The canary of `clusterctl drill`, which deletes it at its end"},
          {"uuid", session_.canary().str()},
          {"memory", "64MiB"},
          {"priority", 0},
          {"preemptible", true},
          {"migration", stays ? "never" : "live"},
          {"shutdown_timeout", "100ms"},
          {"restart", {{"window", "100ms"}}},
          {"placement", {{"allow", nodes}, {"prefer", Json::array({nodes.front()})}}}};
  vm["disks"]["vda"] = disk();
  if (plan_.fault_tolerance) vm["fault_tolerant"] = is_fault_tolerant_;
  const std::string path = "vms." + name() + ".";
  std::set<std::string> removals{path + "backup", path + "fault_tolerant"};
  for (std::size_t number = 0; number < plan_.networks.size(); ++number) {
    removals.insert(path + std::string(kInterfaceKey) + mac(number));
    if (is_fault_tolerant_ && number > 0) continue;
    const DeclaredNetwork& network = plan_.networks[number];
    Json& nic = vm["networks"]["eth" + std::to_string(number)];
    nic = {{"bridge", network.bridge}, {"openvswitch", network.openvswitch}, {"mac", mac(number)}};
    if (network.vlan) nic["vlan"] = *network.vlan;
  }
  vm["backup"] = Json::object();
  if (!plan_.repository.empty() && !is_fault_tolerant_) {
    vm["backup"] = {{"repository", plan_.repository}, {"every", "0s"}, {"quiesce", "never"}};
  }
  Json file;
  file["vms"][name()] = vm;
  TemporaryDirectory directory;
  const Status written = directory.add("canary.yaml", file.dump(1));
  if (!written) return notice::external_message(written.error().message);
  // The operator cannot act on a warning about the canary, such as that it has only one node.
  const ApplyMode mode{
      .allowed_removals = removals, .new_vm = node_.empty() ? name() : "", .hides_warnings = true};
  const auto creates_disk = [&](const Task& task) {
    return task.kind == TaskKind::create_volume && is_own_volume(task.subject);
  };
  return session_.run_task(creates_disk, {}, [&] {
    ApplyResult result = apply_file(session_.options(), directory.path() + "/canary.yaml", mode);
    for (const Json& finding : result.details.value("findings", Json::array())) {
      if (field(finding, "severity") != "error") continue;
      result.reply.notices.push_back(read_report<Finding>(finding).notice);
    }
    const Failure failure = failure_of(result.reply);
    // The advice of that notice is an option of `apply`.
    if (plan_.lun.empty() || !failure || !failure->contains(notice::volume_unexpected)) {
      return failure;
    }
    return Failure(notice::drill_lun_has_data(VolumeName{plan_.storage, plan_.lun}.str()));
  });
}

Failure Canary::restart_as(bool fault_tolerant) {
  const auto command = [&](VmCommandKind kind) {
    return session_.request(VmCommand{.name = name(), .kind = kind});
  };
  if (Failure failure = command(VmCommandKind::force_stop)) return failure;
  is_usable_ = false;
  is_fault_tolerant_ = fault_tolerant;
  if (Failure failure = declare(false)) return failure;
  if (Failure failure = command(VmCommandKind::start)) return failure;
  return await_records(Boot::next);
}

Result<std::string> Canary::monitor(const std::string& command) const {
  return hosts_.virsh(node_, {"qemu-monitor-command", session_.canary().str(), "--hmp", command});
}

// `first` is the first state of the expected boot, after which the guest must write again.
Poll Canary::observe(const StatusReport& status, Boot boot, std::optional<CanaryState>& first) {
  const auto vm = std::ranges::find(status.vms, name(), &VmReport::name);
  if (vm == status.vms.end()) return {notice::unknown_vm(name()), true};
  if (vm->state != VmStatus::running) {
    return {notice::drill_canary_state(text_of(vm->state), vm->reason),
            vm->state == VmStatus::failed || vm->desired != DesiredState::running};
  }
  node_ = vm->node;
  const auto dump = monitor(kReadCanaryState);
  if (!dump) return {notice::drill_canary_unreadable(node_, dump.error().message)};
  const auto now = parse_canary_state(dump.value());
  if (!now || (boot == Boot::next && now->boot == state_.boot)) {
    return {notice::drill_canary_silent(node_)};
  }
  if (Failure lost = check_records(state_, *now, node_)) return {lost, true};
  if (boot == Boot::same && now->boot != state_.boot) {
    return {notice::drill_canary_rebooted(node_), true};
  }
  if (!first || first->boot != now->boot) first = now;
  if (now->verified <= first->written) return {notice::drill_canary_silent(node_)};
  state_ = *now;
  return {};
}

Failure Canary::await_records(Boot boot, Duration limit) {
  std::optional<CanaryState> first;
  const Failure failure = session_.wait_for_status(
      "writing", limit, [&](const StatusReport& status) { return observe(status, boot, first); });
  is_usable_ = !failure;
  return failure;
}

Failure Canary::await_copies() const {
  const std::string own = canary_mirror(session_.canary());
  return session_.await_mirrors([&](const MirrorReport& mirror) { return mirror.name == own; });
}

Failure Canary::migrate(const std::string& target) {
  if (Failure unequal = await_copies()) return unequal;
  const std::string source = node_;
  const Failure failure =
      session_.request(VmCommand{.name = name(), .kind = VmCommandKind::migrate, .to = target});
  if (Failure lost = await_records(Boot::same); lost && !failure) return lost;
  if (!failure) return std::nullopt;
  // The rehearsal of `doctor` names a closed port or a missing certificate. Its last argument is
  // that cause, which the failure may have already.
  std::vector<Notice> causes{*failure};
  for (const Notice& problem :
       host::check_migration_paths(hosts_.config(), hosts_.self(), source, {target}).problems) {
    const std::string_view cause = problem.parts.back().text;
    if (render(*failure).find(cause) == std::string::npos) causes.push_back(problem);
  }
  return causes.size() == 1 ? *failure : notice::several_reasons(causes);
}

Failure Canary::destroy() const {
  const auto ended = hosts_.virsh(node_, {"destroy", session_.canary().str()});
  if (ended) return std::nullopt;
  return notice::drill_canary_unreadable(node_, ended.error().message);
}

Failure Canary::announce() const {
  const auto sent = monitor("announce_self");
  if (sent) return std::nullopt;
  return notice::drill_canary_unreadable(node_, sent.error().message);
}

}  // namespace clusterd::ctl::drill
