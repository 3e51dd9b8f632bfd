#include "clusterd/ctl/drill/canary.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdlib>
#include <sstream>

#include "clusterd/adapters/host/migration_check.h"
#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_drill.h"
#include "clusterd/notices/status.h"
#include "clusterd/os/helper/sandbox.h"

namespace clusterd::ctl::drill {
namespace {

// These agree with canary.s.
constexpr const char* kReadState = "xp /7wx 0x1000";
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

// A preemptible VM needs no reserve, and gives way to every other VM. Within the short window, each
// crash is the first one, and is followed at once by a start on the same node.
Failure Canary::declare(bool stays) {
  Json vm{{"description", "The canary of `clusterctl drill`, which deletes it at its end"},
          {"uuid", session_.canary().str()},
          {"memory", "64MiB"},
          {"priority", 0},
          {"preemptible", true},
          {"migration", stays ? "never" : "live"},
          {"shutdown_timeout", "100ms"},
          {"restart", {{"window", "100ms"}}},
          {"placement", {{"allow", plan_.nodes}, {"prefer", Json::array({plan_.nodes.front()})}}}};
  vm["disks"]["vda"] = {{"image", canary_image()}, {"size", kDiskSize}, {"storage", plan_.storage}};
  for (std::size_t number = 0; number < plan_.networks.size(); ++number) {
    const DeclaredNetwork& network = plan_.networks[number];
    Json& nic = vm["networks"]["eth" + std::to_string(number)];
    nic = {{"bridge", network.bridge}, {"openvswitch", network.openvswitch}, {"mac", mac(number)}};
    if (network.vlan) nic["vlan"] = *network.vlan;
  }
  vm["backup"] = Json::object();
  if (!plan_.repository.empty()) {
    vm["backup"] = {{"repository", plan_.repository}, {"every", "0s"}, {"quiesce", "never"}};
  }
  Json file;
  file["vms"][name()] = vm;
  TemporaryDirectory directory;
  const Status written = directory.add("canary.yaml", file.dump(1));
  if (!written) return notice::external_message(written.error().message);
  const ApplyMode mode{.new_vm = node_.empty() ? name() : ""};
  ApplyResult result = apply_file(session_.options(), directory.path() + "/canary.yaml", mode);
  for (const Json& finding : result.details.value("findings", Json::array())) {
    if (field(finding, "severity") != "error") continue;
    result.reply.notices.push_back(read_report<Finding>(finding).notice);
  }
  return failure_of(result.reply);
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
  const auto dump = monitor(kReadState);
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

Failure Canary::migrate(const std::string& target) {
  const std::string source = node_;
  const Failure failure =
      session_.request(VmCommand{.name = name(), .kind = VmCommandKind::migrate, .to = target});
  if (Failure lost = await_records(Boot::same); lost && !failure) return lost;
  if (!failure) return std::nullopt;
  // The rehearsal of `doctor` names a closed port or a missing certificate.
  std::vector<Notice> causes =
      host::check_migration_paths(hosts_.config(), hosts_.self(), source, {target}).problems;
  causes.push_back(*failure);
  return notice::drill_migration_failed(source, target, causes);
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
