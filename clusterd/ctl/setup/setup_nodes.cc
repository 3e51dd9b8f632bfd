// `clusterctl node add` and `node remove`.
#include <fmt/core.h>

#include <algorithm>
#include <fstream>

#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/known_names.h"
#include "clusterd/ctl/setup/setup.h"
#include "clusterd/ctl/setup/setup_keys.h"
#include "clusterd/ctl/setup/setup_plan.h"
#include "clusterd/ctl/setup/setup_qdevice.h"
#include "clusterd/ctl/setup/setup_satellites.h"
#include "clusterd/ctl/setup/setup_watchdog.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/keys.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/setup.h"

namespace clusterd::ctl::setup {
namespace {

// Like check_online(), but also rejects settings that a change of the nodes cannot maintain.
StatusReport check_members(Plan& plan, const Options& options, const Targets& members) {
  StatusReport status = check_online(plan, options, members);
  for (const char* key : {"quorum.expected_votes", "totem.keyfile"}) {
    if (!members.front().conf.value(key).empty()) plan.reject(notice::setup_custom_quorum(key));
  }
  check_qdevice(plan, of_kind(members, NodeKind::voter));
  return status;
}

// The last voter makes Corosync reload the file on all voters.
void add_reload(Plan& plan, const Targets& members, const CorosyncConf& conf) {
  const Targets ordered = satellites_first(members);
  for (const Target& member : ordered) {
    plan.add(notice::setup_step_write_conf(member.node.name), member,
             {"write_conf", member.conf_digest, &member == &ordered.back() ? "reload" : ""},
             conf.text());
  }
}

struct NodeAddition {
  std::string host;
  std::string watchdog;
  bool is_quorum_node = false;
  bool is_satellite = false;
};

// The node is already listed after an interruption, and if its host was reinstalled.
void adopt_listing(Plan& plan, Target& host, const CorosyncConf& conf) {
  const auto listed = conf.node(host.node.name);
  if (!listed) return;
  if (listed->kind != host.node.kind) {
    plan.reject(notice::setup_node_has_other_kind(listed->name, name_of(listed->kind)));
  }
  if (!host.node.addresses.empty() && host.node.addresses != listed->addresses) {
    plan.reject(notice::setup_node_listed(listed->name, listed->addresses));
  }
  host.node = *listed;
}

// Adds the steps after which the host has the keys of `source`, and `conf`.
void add_host_files(Plan& plan, const Target& host, const Target& source, bool certificates,
                    const CorosyncConf& conf) {
  std::vector<std::string> keys{"etc/clusterd/secrets"};
  if (source.features.contains("qdevice-keys")) keys.emplace_back(kQdeviceKeys);
  // Stopped VMs and pairings may still be encrypted with a key from before a replacement.
  if (source.firmware_keys != 0) keys.emplace_back("var/lib/clusterd/firmware/keys");
  if (is_satellite_of(host, conf)) {
    return add_satellite_update(plan, host, source, keys, certificates, conf);
  }
  if (host.conf.is_unconfigured()) {
    if (!certificates) plan.note(notice::setup_certificates_skipped());
    keys.insert(keys.begin(), "etc/corosync/authkey");
    add_configuration(plan, host, source, keys, certificates, conf);
  } else if (!plan.rejected() && host.key_digest != source.key_digest) {
    plan.reject(notice::setup_nodes_differ(source.node.name, host.node.name));
  }
}

Plan plan_addition(const Options& options, const NodeAddition& request) {
  Plan plan;
  if (const auto rejection = reject_on_satellite()) {
    plan.reject(*rejection);
    return plan;
  }
  auto host = inspect_argument(plan, request.host, request.is_quorum_node);
  if (!host) return plan;
  if (request.is_satellite) host->node.kind = NodeKind::satellite;
  const std::string name = host->node.name;
  const Targets members = inspect_live_members(plan, options, name);
  if (members.empty() && !plan.rejected()) plan.reject(notice::setup_same_host(name, "this node"));
  if (plan.rejected()) return plan;
  const StatusReport status = check_members(plan, options, members);
  if (has_next_key(members)) plan.reject(notice::keys_unfinished("replace-key"));
  if (has_next_authority(members)) plan.reject(notice::keys_unfinished("replace-certificates"));
  const CorosyncConf& current = members.front().conf;
  if (request.is_satellite && !plan.rejected()) {
    for (const Notice& cause : satellite_obstacles(*host, current, status)) plan.reject(cause);
  }
  // A quorum node has no migration certificates to pass on.
  const Target& source = *std::ranges::min_element(members, {}, &Target::is_quorum_node);
  if (host->addresses.contains(current.value("quorum.device.net.host"))) {
    plan.reject(notice::setup_qdevice_as_node(name));
  }
  adopt_listing(plan, *host, current);
  choose_addresses(plan, *host, members);
  if (plan.rejected()) return plan;
  const CorosyncConf conf =
      edit_conf(plan, members, [&](const CorosyncConf& old) { return old.with_node(host->node); });
  host->node.id = conf.node(name)->id;
  Targets all = members;
  all.push_back(*host);
  const Targets listed = with_skipped_satellites(all, conf);
  check_distinct(plan, listed);
  if (!is_satellite_of(*host, conf)) check_available(plan, *host, conf);
  if (!request.is_satellite) add_watchdogs(plan, options, all, conf, request.watchdog);
  const bool certificates =
      source.features.contains("authority") && !host->features.contains("other-certificates");
  add_libvirt_filter(plan, listed, certificates);
  add_host_files(plan, *host, source, certificates, conf);
  // The voters probe a satellite as soon as one of them lists it.
  if (request.is_satellite) {
    plan.add(notice::setup_step_beacon(name), *host, {"start_beacon"});
  }
  add_reload(plan, members, conf);
  if (request.is_satellite) {
    plan.add(notice::setup_step_start(name, "clusterd"), *host, {"start_clusterd"});
  } else {
    add_start(plan, {*host}, conf);
  }
  plan.add(notice::setup_step_join(name), [=] { return retry([&] { return has_joined(*host); }); });
  plan.set_outcome(conf, all);
  plan.note(notice::setup_node_added(name));
  return plan;
}

Status evacuate(const Options& options, const std::string& name) {
  NodeCommand drain;
  drain.kind = NodeCommandKind::drain;
  drain.name = name;
  drain.wait = true;
  drain.reason = "node remove";
  return reply_status(send_request(options, drain));
}

// Once the node counts as dead, other nodes may start an exclusive resource that it has held.
Status wait_for_release(const Options& options, const std::string& name) {
  return retry([&]() -> Status {
    const auto fetched = fetch_status(options);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return reply_status(*failed);
    for (const ResourceReport& resource : std::get<StatusReport>(fetched).resources) {
      for (const ResourceReport::Holder& holder : resource.holders) {
        if (!resource.exclusive || holder.node != name) continue;
        return Error{fmt::format("the node still holds the resource {}", resource.name)};
      }
    }
    return ok_status();
  });
}

// The host is powered on, so this needs `force`. It is safe only after the action `leave`, which
// has verified that the host runs no VM, and has made it unable to rejoin.
Status confirm_departure(const Options& options, const std::string& name) {
  NodeCommand confirm;
  confirm.kind = NodeCommandKind::confirm_dead;
  confirm.name = name;
  confirm.force = true;
  confirm.reason = "node remove";
  return retry([&] {
    const ControlReply reply = send_request(options, confirm);
    const bool is_repeated =
        !reply.notices.empty() && reply.notices.front().contains(notice::confirm_dead_already);
    return is_repeated ? ok_status() : reply_status(reply);
  });
}

// The deletion comes late, so anything else that prevents it must be found before the first step.
void check_deletion(Plan& plan, const Options& options, const std::string& name) {
  const ControlReply reply = review_deletion(options, name);
  if (reply.code != ReplyCode::done) {
    return plan.reject(notice::setup_remove_blocked(name, reply_status(reply).error().message));
  }
  const Json review = Json::parse(reply.payload);
  for (const Json& finding : review.at("findings")) {
    const std::string code = field(finding, "code");
    if (field(finding, "severity") != "error" || code == notice::delete_node_member.name ||
        code == notice::delete_node_not_dead.name) {
      continue;
    }
    plan.reject(notice::setup_remove_blocked(name, field(finding, "message")));
  }
}

// Adds the steps after which the node is confirmed dead.
void add_departure(Plan& plan, const Options& options, const StatusReport& status,
                   const CorosyncNode& node, const CorosyncConf& conf,
                   const std::string& key_digest) {
  const std::string name = node.name;
  const NodeReport* entry = status_of_node(status, name);
  const NodeStatus state = state_of_node(status, name);
  const bool is_gone = entry == nullptr || is_confirmed_dead(options, *entry);
  if (!is_gone && !is_member_state(state) && (state != NodeStatus::offline || entry->vms != 0)) {
    return plan.reject(notice::setup_remove_not_dead(name, name_of(state)));
  }
  const auto inspected = inspect_node(node);
  if (const auto* failure = std::get_if<Notice>(&inspected)) {
    if (!is_gone) return plan.reject(*failure);
    // With ffsplit, the device casts no vote while its clients have different node lists.
    if (conf.has_qdevice()) return plan.reject(notice::setup_qdevice_unreachable_node(name));
    return plan.note(notice::setup_removed_host_unchanged(name));
  }
  const Target& host = std::get<Target>(inspected);
  // The host of a dead node may have been reinstalled for another purpose.
  const bool has_other_key = !host.key_digest.empty() && host.key_digest != key_digest &&
                             !host.features.contains("next-key");
  const bool is_ours = host.conf.value("totem.cluster_name") == conf.value("totem.cluster_name");
  if (is_gone && (!is_ours || has_other_key)) return;
  if (has_other_key) return plan.reject(notice::setup_nodes_differ("This host", name));
  if (!is_ours) check_available(plan, host, conf);
  for (const UndeclaredReport& vm : status.undeclared) {
    if (vm.node == name) plan.reject(notice::setup_remove_undeclared_vm(name, vm.name));
  }
  if (is_member_state(state)) {
    plan.add(notice::setup_step_drain(name), [=] { return evacuate(options, name); });
  }
  if (!is_gone) {
    plan.add(notice::setup_step_release(name), [=] { return wait_for_release(options, name); });
  }
  plan.add(notice::setup_step_leave(name), host, {"leave"});
  if (is_gone) return;
  plan.add(notice::setup_step_confirm(name), [=] { return confirm_departure(options, name); });
}

// Replaces the keys that the removed node may have copied, or notes why that is impossible. If
// `has_new_key`, earlier steps install a key that was created after the node had left.
void add_revocation(Plan& plan, const Targets& members, bool has_new_key) {
  const auto key = key_obstacle(members);
  if (!key && !has_new_key) add_key_replacement(plan, members, false);
  plan.note(key.value_or(notice::keys_key_replaced()));
  const auto certificates = certificate_obstacle(members);
  if (!certificates) add_certificate_replacement(plan, members);
  plan.note(certificates.value_or(notice::keys_certificates_replaced()));
}

void note_known_secrets(Plan& plan, const Options& options, const StatusReport& status,
                        const std::string& name) {
  const auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) {
    return plan.reject(
        notice::setup_host_unusable("this node", reply_status(*failed).error().message));
  }
  for (const auto& [file, users] : secret_users(std::get<Configuration>(stored))) {
    plan.note(notice::keys_known_secret(name, file, users));
  }
  for (const PeerSiteReport& peer : status.disaster_recovery.sites) {
    if (peer.certificate_expires) plan.note(notice::keys_known_site(name, peer.name));
  }
  plan.note(notice::keys_known_other(name));
}

Plan plan_removal(const Options& options, const std::string& name) {
  Plan plan;
  const Targets members = inspect_live_members(plan, options, name);
  std::string own_id;
  std::getline(std::ifstream("/etc/machine-id"), own_id);
  const auto is_self = [&](const Target& member) { return member.machine_id == own_id; };
  if (!plan.rejected() && std::none_of(members.begin(), members.end(), is_self)) {
    plan.reject(notice::setup_remove_self(name));
  }
  if (plan.rejected()) return plan;
  const StatusReport status = check_members(plan, options, members);
  if (plan.rejected() && has_next_key(members)) plan.reject(notice::keys_unfinished("replace-key"));
  if (plan.rejected()) return plan;
  for (const auto& obstacle : {key_obstacle(members), certificate_obstacle(members)}) {
    if (obstacle && !options.yes) plan.reject(notice::keys_stay_valid(name, *obstacle));
  }
  const CorosyncConf conf =
      edit_conf(plan, members, [&](const CorosyncConf& old) { return old.without_node(name); });
  const NodeReport* entry = status_of_node(status, name);
  const Targets voters = of_kind(members, NodeKind::voter);
  if (conf.has_qdevice() && voters.size() < 2) plan.reject(notice::setup_qdevice_last_node(name));
  // The last voter is the last to receive the new file.
  const auto listed = voters.back().conf.node(name);
  if (listed && listed->kind == NodeKind::voter && lacks_voters_for_satellites(conf)) {
    plan.reject(notice::setup_remove_needed_voter(name));
  }
  if (listed) {
    add_departure(plan, options, status, *listed, conf, voters.back().key_digest);
  } else if (const auto unknown = check_known_names(options, "", name)) {
    // The status omits a node whose removal is complete, but the history still has it.
    for (const Notice& cause : unknown->notices) plan.reject(cause);
  }
  // The reload needs equal keys. A node that is still listed knows those of an unfinished
  // replacement, so another replacement follows.
  if (has_next_key(members)) add_key_replacement(plan, members);
  if (listed && has_next_authority(members)) add_certificate_replacement(plan, members);
  add_libvirt_filter(plan, with_skipped_satellites(members, conf), false);
  add_reload(plan, members, conf);
  if (entry != nullptr && entry->declared) {
    check_deletion(plan, options, name);
    plan.add(notice::setup_step_delete(name), members.front(),
             {"clusterctl", "delete", "node", name});
  }
  plan.set_outcome(conf, members);
  plan.note(notice::setup_node_removed(name));
  const auto arms = [](const Target& member) { return member.watchdog.arm > Arming::no; };
  if (voters.size() < 3 && std::ranges::any_of(voters, arms)) {
    plan.inform(notice::setup_watchdog_few_nodes());
  }
  add_revocation(plan, members, !listed && has_next_key(members));
  if (conf.has_qdevice()) plan.note(notice::keys_known_qdevice(name));
  note_known_secrets(plan, options, status, name);
  return plan;
}

}  // namespace
}  // namespace clusterd::ctl::setup

namespace clusterd::ctl {

Command node_add_command() {
  static setup::NodeAddition request;
  static bool dry_run = false;
  return {"add",
          "Join a host to this cluster, over SSH",
          {{.name = "host",
            .target = &request.host,
            .help = "The host as HOST, or as HOST=ADDRESS,ADDRESS to choose its Corosync links",
            .required = true},
           {"--quorum-node", &request.is_quorum_node, "The host has no libvirt, and only votes"},
           setup::watchdog_option(&request.watchdog),
           {.name = "--satellite",
            .target = &request.is_satellite,
            .help = "The host runs VMs without Corosync, and does not vote",
            .excludes = {"--quorum-node", "--watchdog"}},
           {"--dry-run", &dry_run, "Only check the hosts, and show corosync.conf and the steps"}},
          [](const Options& options) {
            return setup::plan_addition(setup::for_planning(options, dry_run), request)
                .run(options, dry_run);
          }};
}

Command node_remove_command() {
  static std::string name;
  static bool dry_run = false;
  return {"remove",
          "Drain a node, take it out of this cluster and replace the keys, over SSH",
          {{.name = "name", .target = &name, .help = "Name of the node", .required = true},
           {"--dry-run", &dry_run, "Only check the hosts, and show corosync.conf and the steps"}},
          [](const Options& options) {
            return setup::plan_removal(options, name).run(options, dry_run);
          }};
}

}  // namespace clusterd::ctl
