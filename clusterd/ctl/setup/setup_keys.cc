// `clusterctl cluster replace-key` and `cluster replace-certificates`.
#include "clusterd/ctl/setup/setup_keys.h"

#include <fmt/core.h>

#include <algorithm>
#include <csignal>
#include <filesystem>
#include <memory>

#include "clusterd/base/text.h"
#include "clusterd/ctl/setup/setup.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/notices/keys.h"
#include "clusterd/notices/setup.h"

namespace clusterd::ctl::setup {
namespace {

// Returns the first host that has the feature, or nullptr.
const Target* host_with(const Targets& hosts, const std::string& feature) {
  const auto found = std::ranges::find_if(
      hosts, [&](const Target& host) { return host.features.contains(feature); });
  return found == hosts.end() ? nullptr : &*found;
}

// Adds a step that runs `action` on `source`. Returns where later steps find its output.
std::shared_ptr<std::string> add_fetch(Plan& plan, Notice description, const Target& source,
                                       const std::string& action) {
  auto fetched = std::make_shared<std::string>();
  plan.add(std::move(description), [=]() -> Status {
    const auto output = run_action(source, {action});
    if (!output) return output.error();
    *fetched = output.value();
    return ok_status();
  });
  return fetched;
}

// Runs the action on every host, also after a failure. Returns all errors.
Status run_everywhere(const Targets& hosts, const std::string& action) {
  std::string errors;
  for (const Target& host : hosts) {
    const Status done = run_step(host, {action});
    if (!done) add_to_list(errors, done.error().in(host.node.name).message, "; ");
  }
  return errors.empty() ? ok_status() : Error{errors};
}

// A reload makes every node of the ring read its own file, so it must wait until all files are
// equal. Until then a failure is undone, unless an earlier command may have reloaded already.
// The satellites come first, which keeps that wait as short as without them.
Status switch_corosync_key(const Targets& members, bool may_be_in_use) {
  const Targets voters = of_kind(members, NodeKind::voter);
  Targets touched;
  for (const Target& host : satellites_first(members)) {
    touched.push_back(host);
    const Status switched =
        run_step(host, {"switch_key", may_be_in_use ? "" : std::to_string(voters.size())});
    if (switched) continue;
    Error error = switched.error().in(host.node.name);
    if (may_be_in_use) return error;
    if (const Status undone = run_everywhere(touched, "restore_key"); !undone) {
      error.message += ". Cannot restore the old key on " + undone.error().message;
    }
    return error;
  }
  // One reload would miss a node that is outside the ring.
  return run_everywhere(voters, "reload_key");
}

// Delays Ctrl+C and the loss of the terminal until `work` has returned.
Status without_interruption(const std::function<Status()>& work) {
  sigset_t delayed;
  sigset_t before;
  ::sigemptyset(&delayed);
  for (const int number : {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP})
    ::sigaddset(&delayed, number);
  ::pthread_sigmask(SIG_BLOCK, &delayed, &before);
  Status status = work();
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return status;
}

// Adds a rejection if an addition or a removal is unfinished.
void check_equal_members(Plan& plan, const Targets& members) {
  if (!plan.rejected()) edit_conf(plan, members, [](const CorosyncConf& conf) { return conf; });
}

Plan plan_key(const Options& options) {
  Plan plan;
  const Targets members = inspect_live_members(plan, options);
  check_equal_members(plan, members);
  if (plan.rejected()) return plan;
  if (const auto obstacle = key_obstacle(members)) plan.reject(*obstacle);
  // A node that has restarted with the other key can rejoin only when the switch is complete.
  if (host_with(members, "switched-key") == nullptr) check_online(plan, options, members);
  add_key_replacement(plan, members);
  plan.lock(members);
  plan.note(notice::keys_key_replaced());
  if (has_next_key(members)) plan.note(notice::keys_resumed());
  return plan;
}

Plan plan_certificates() {
  Plan plan;
  const Targets members = inspect_members(plan);
  check_equal_members(plan, members);
  if (plan.rejected()) return plan;
  if (const auto obstacle = certificate_obstacle(members)) plan.reject(*obstacle);
  add_certificate_replacement(plan, members);
  plan.lock(members);
  plan.note(notice::keys_certificates_replaced());
  if (has_next_authority(members)) plan.note(notice::keys_resumed());
  return plan;
}

}  // namespace

bool has_next_key(const Targets& members) {
  return host_with(members, "next-key") != nullptr;
}

bool has_next_authority(const Targets& members) {
  return host_with(members, "next-authority") != nullptr;
}

bool uses_authkey(const CorosyncConf& conf) {
  const std::string hash = conf.value("totem.crypto_hash");
  const bool authenticates = hash.empty() ? conf.value("totem.secauth") == "on" : hash != "none";
  return authenticates && conf.value("totem.key").empty() && conf.value("totem.keyfile").empty();
}

std::optional<Notice> key_obstacle(const Targets& members) {
  if (!uses_authkey(members.front().conf)) return notice::keys_no_authkey();
  if (has_next_key(members)) return std::nullopt;
  for (const Target& host : members) {
    // One place remains for a removal that first completes an unfinished replacement.
    constexpr auto kLimit = static_cast<std::uint32_t>(kFirmwareKeyLimit - 1);
    if (host.firmware_keys >= kLimit) return notice::keys_ring_full(host.node.name, kLimit);
  }
  return std::nullopt;
}

std::optional<Notice> certificate_obstacle(const Targets& members) {
  if (vm_hosts(members).empty()) return notice::keys_other_authority(members.front().node.name);
  for (const Target& host : vm_hosts(members)) {
    if (!host.features.contains("certificates"))
      return notice::keys_other_authority(host.node.name);
  }
  return std::nullopt;
}

void add_key_replacement(Plan& plan, const Targets& members, bool may_resume) {
  const Target* begun = host_with(members, "next-key");
  const Target& source = begun == nullptr ? members.front() : *begun;
  const auto key =
      add_fetch(plan, notice::setup_step_create_key(source.node.name), source, "next_key");
  for (const Target& host : members) {
    plan.add(notice::keys_step_stage_key(host.node.name),
             [=] { return run_step(host, {"stage_key"}, *key); });
  }
  const bool may_be_in_use = may_resume && host_with(members, "switched-key") != nullptr;
  plan.add(notice::keys_step_switch_key(), [=] {
    return without_interruption([&] { return switch_corosync_key(members, may_be_in_use); });
  });
  const std::string voters = std::to_string(of_kind(members, NodeKind::voter).size());
  for (const Target& host : members) {
    plan.add(notice::keys_step_finish_key(host.node.name), host, {"finish_key", voters});
  }
}

// After every step, each host trusts the certificates of all others.
void add_certificate_replacement(Plan& plan, const Targets& nodes) {
  const Targets members = vm_hosts(nodes);
  if (members.empty()) return;
  const Target* begun = host_with(members, "next-authority");
  const Target& source = begun == nullptr ? members.front() : *begun;
  const auto archive = add_fetch(plan, notice::setup_step_create_authority(source.node.name),
                                 source, "next_authority");
  for (const Target& host : members) {
    plan.add(notice::keys_step_trust(host.node.name),
             [=] { return run_step(host, {"stage_authority"}, *archive); });
  }
  for (const Target& host : members) {
    plan.add(notice::keys_step_issue(host.node.name), host, {"switch_certificates"});
  }
  for (const Target& host : members) {
    plan.add(notice::keys_step_distrust(host.node.name), host, {"finish_authority"});
  }
}

std::map<std::string, std::vector<std::string>> secret_users(const Configuration& config) {
  std::map<std::string, std::vector<std::string>> users;
  for_each_section([&]<class Map>(const SectionRow<Map>& row) {
    if constexpr (requires { &Map::mapped_type::secrets; }) {
      for (const auto& [name, object] : config.*row.stored) {
        for (const auto& [key, file] : object.secrets) {
          users[std::filesystem::path(file).lexically_normal()].push_back(
              fmt::format("{}.{}.secrets.{}", row.key, name, key));
        }
      }
    }
  });
  return users;
}

}  // namespace clusterd::ctl::setup

namespace clusterd::ctl {

Command replace_key_command() {
  static bool dry_run = false;
  return {"replace-key",
          "Replace the Corosync key on all nodes while VMs run, over SSH",
          {{"--dry-run", &dry_run, "Only check the hosts, and show the steps"}},
          [](const Options& options) { return setup::plan_key(options).run(options, dry_run); }};
}

Command replace_certificates_command() {
  static bool dry_run = false;
  return {"replace-certificates",
          "Replace the migration certificates and their authorities on all nodes, over SSH",
          {{"--dry-run", &dry_run, "Only check the hosts, and show the steps"}},
          [](const Options& options) { return setup::plan_certificates().run(options, dry_run); }};
}

}  // namespace clusterd::ctl
