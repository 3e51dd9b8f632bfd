#include "clusterd/ctl/setup/setup_plan.h"

#include <arpa/inet.h>
#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <iostream>
#include <map>
#include <sstream>
#include <thread>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/core/config_errors.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/ssh.h"
#include "clusterd/ctl/setup/setup_watchdog.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/satellites.h"
#include "clusterd/notices/setup.h"

namespace clusterd::ctl::setup {
namespace {

constexpr std::string_view kOutputMarker = "setup-host output:\n";
constexpr Duration kActionTimeout{240000};
constexpr int kCommandNotFound = 127;
constexpr std::size_t kMaxLinks = 8;

Result<SshResult> call_script(const Target& host, std::vector<std::string> action,
                              const std::string& input) {
  action.insert(action.begin(), host.script.begin(), host.script.end());
  auto called = run_over_ssh("root@" + host.destination, action, kActionTimeout,
                             fmt::format("{}\n{}", input.size(), input));
  if (!called) return called;
  SshResult result = std::move(called).value();
  if (const std::size_t at = result.output.find(kOutputMarker); at != std::string::npos) {
    result.output.erase(0, at + kOutputMarker.size());
    return result;
  }
  if (result.status != kCommandNotFound) return Error{last_lines(result.errors, 500)};
  return Error{"the package clusterd is not installed, or is too old"};
}

// Keeps other commands from changing the host while the session exists. Fails if one is already
// running, or has changed corosync.conf or the key since the inspection.
Result<SshSession> lock_host(const Target& host) {
  std::vector<std::string> action = host.script;
  action.insert(action.end(), {"lock", host.conf_digest, host.key_digest});
  return open_ssh_session("root@" + host.destination, action, kActionTimeout, "0\n",
                          std::string(kOutputMarker) + "locked\n");
}

// Returns the address as `ip` prints it, or an empty string if the text is not an IP address.
std::string canonical_address(const std::string& text) {
  const int family = text.find(':') == text.npos ? AF_INET : AF_INET6;
  in6_addr binary{};
  char printed[INET6_ADDRSTRLEN] = {};
  if (::inet_pton(family, text.c_str(), &binary) != 1) return "";
  return ::inet_ntop(family, &binary, printed, sizeof printed);
}

Result<Target> inspect(const std::string& destination) {
  Target host;
  host.destination = destination;
  const auto output = run_action(host, {"inspect"});
  if (!output) return output.error();
  read_inspection(host, output.value());
  if (is_name(host.node.name) && host.node.name != "localhost") return host;
  return Error{fmt::format("its host name \"{}\" cannot name a node. Set one with hostnamectl",
                           sanitize_line(host.node.name))};
}

bool have_matching_links(const CorosyncNode& a, const CorosyncNode& b) {
  const auto same_version = [](const std::string& x, const std::string& y) {
    return (x.find(':') == x.npos) == (y.find(':') == y.npos);
  };
  return std::equal(a.addresses.begin(), a.addresses.end(), b.addresses.begin(), b.addresses.end(),
                    same_version);
}

// Appends the findings of doctor to the reply. A problem of a host fails the command. An alarm of
// the cluster does not, because it may be unrelated, such as a late backup.
void examine(const Targets& hosts, ControlReply& reply) {
  std::map<std::pair<std::string, std::string>, std::vector<std::string>> findings;
  for (const Target& host : hosts) {
    const auto called = call_script(host, {"clusterctl", "doctor", "--json"}, "");
    const Json report = Json::parse(called ? called.value().output : "", nullptr, false);
    if (!report.contains("checks")) {
      reply.code = ReplyCode::rejected;
      reply.notices.push_back(notice::setup_doctor_failed(
          host.node.name,
          called ? last_lines(called.value().errors, 500) : called.error().message));
      continue;
    }
    for (const Json& check : report.at("checks")) {
      const std::string result = field(check, "result");
      if (result != "ok") findings[{result, field(check, "message")}].push_back(host.node.name);
      if (result == "problem" && field(check, "category") != "cluster") {
        reply.code = ReplyCode::rejected;
      }
    }
  }
  for (const auto& [finding, nodes] : findings) {
    reply.notices.push_back(notice::setup_doctor_finding(nodes, finding.first, finding.second));
  }
}

}  // namespace

Result<std::string> run_action(const Target& host, std::vector<std::string> action,
                               const std::string& input) {
  const auto called = call_script(host, std::move(action), input);
  if (!called) return called.error();
  const SshResult& result = called.value();
  if (result.status == 0) return result.output;
  if (result.errors.empty()) return Error{fmt::format("exit status {}", result.status)};
  return Error{last_lines(result.errors, 500)};
}

Status run_step(const Target& host, const std::vector<std::string>& action,
                const std::string& input) {
  const auto output = run_action(host, action, input);
  return output ? ok_status() : output.error();
}

std::string read_secret(const char* question) {
  constexpr std::size_t kMaxSecretSize = 64 * 1024;
  std::string secret(kMaxSecretSize + 1, '\0');
  if (::isatty(STDIN_FILENO) == 1) {
    const char* typed = ::getpass(question);
    secret = std::string(typed == nullptr ? "" : typed) + "\n";
  } else {
    std::cin.read(secret.data(), static_cast<std::streamsize>(secret.size()));
    secret.resize(static_cast<std::size_t>(std::cin.gcount()));
  }
  return secret.size() > kMaxSecretSize || trimmed(secret).empty() ? "" : secret;
}

Status retry(const std::function<Status()>& attempt) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
  while (true) {
    Status status = attempt();
    if (status || std::chrono::steady_clock::now() > deadline) return status;
    std::this_thread::sleep_for(std::chrono::milliseconds(500));
  }
}

Status reply_status(const ControlReply& reply) {
  if (reply.code == ReplyCode::done) return ok_status();
  std::string text;
  for (const Notice& cause : reply.notices) add_to_list(text, render(cause), "; ");
  return Error{text};
}

void Plan::add(Notice description, std::function<Status()> step) {
  steps_.emplace_back(std::move(description), std::move(step));
}

void Plan::add(Notice description, const Target& host, const std::vector<std::string>& action,
               const std::string& input) {
  add(std::move(description), [=] { return run_step(host, action, input); });
}

void Plan::set_outcome(const CorosyncConf& conf, const Targets& hosts) {
  conf_ = conf.text();
  examined_ = locked_ = hosts;
}

int Plan::run(const Options& options, bool dry_run) const {
  if (rejected()) {
    ControlReply reply{ReplyCode::rejected, rejections_};
    reply.notices.push_back(notice::setup_nothing_changed());
    return finish(options, reply);
  }
  if (dry_run) {
    ControlReply reply{ReplyCode::done, {}};
    for (const auto& step : steps_) reply.notices.push_back(step.first);
    reply.notices.insert(reply.notices.end(), findings_.begin(), findings_.end());
    reply.notices.push_back(notice::setup_nothing_changed());
    if (!options.json) print_text(conf_);
    return finish(options, reply, {{"corosync_conf", conf_.empty() ? Json() : Json(conf_)}});
  }
  std::vector<SshSession> locks;
  for (const Target& host : locked_) {
    auto lock = lock_host(host);
    if (!lock) {
      return finish(options, {ReplyCode::rejected,
                              {notice::setup_lock_failed(host.node.name, lock.error().message),
                               notice::setup_nothing_changed()}});
    }
    locks.push_back(std::move(lock).value());
  }
  for (const auto& [description, step] : steps_) {
    if (options.json) {
      print_json({{"result", "in_progress"}, {"notices", Json::array({notice_json(description)})}});
    } else {
      print_text(render(description) + "\n");
    }
    if (const Status status = step(); !status) {
      // Earlier steps have taken effect, and this one may have.
      return finish(options, {ReplyCode::unknown,
                              {notice::setup_step_failed(description, status.error().message)}});
    }
  }
  ControlReply reply{ReplyCode::done, {}};
  examine(examined_, reply);
  reply.notices.insert(reply.notices.end(), findings_.begin(), findings_.end());
  reply.notices.insert(reply.notices.end(), notes_.begin(), notes_.end());
  return finish(options, reply);
}

void read_inspection(Target& host, const std::string& output) {
  std::istringstream lines(output);
  for (std::string line; std::getline(lines, line) && !line.empty();) {
    const std::string key = line.substr(0, line.find(' '));
    const std::string value = trimmed(line.substr(key.size()));
    if (key == "name") host.node.name = value;
    if (key == "machine") host.machine_id = value;
    // This value can end up in corosync.conf, and a quorum server is not trusted.
    if (key == "reached") host.reached_at = canonical_address(value);
    if (key == "address") host.addresses.insert(value);
    if (key == "has") host.features.insert(value);
    if (key == "manager") host.manager = value;
    if (key == "conf") host.conf_digest = value;
    if (key == "key") host.key_digest = value;
    if (key == "watchdog" || key == "configured-watchdog") host.watchdog.device = value;
    if (key == "configured-watchdog") host.watchdog.configured = true;
    if (key == "arm-watchdog") host.watchdog.arm = arming_of(value);
    if (key == "watchdog-holder") host.watchdog.holder = sanitize_line(value);
    if (key == "firmware-keys") host.firmware_keys = std::strtoul(value.c_str(), nullptr, 10);
  }
  host.is_quorum_node = host.features.contains("quorum-node");
  host.conf = CorosyncConf(std::string(std::istreambuf_iterator<char>(lines), {}));
}

std::optional<Target> parse_argument(const std::string& argument) {
  const std::size_t equals = argument.find('=');
  std::string destination = argument.substr(0, equals);
  if (destination.starts_with("root@")) destination.erase(0, destination.find('@') + 1);
  std::vector<std::string> links;
  if (equals != argument.npos) {
    std::istringstream list(argument.substr(equals + 1) + ",");
    for (std::string text; std::getline(list, text, ',');) links.push_back(canonical_address(text));
  }
  const std::set<std::string> distinct(links.begin(), links.end());
  if (distinct.contains("") || distinct.size() != links.size() || links.size() > kMaxLinks ||
      destination.empty() || destination.find('@') != destination.npos) {
    return std::nullopt;
  }
  Target host;
  host.destination = destination;
  host.node.addresses = links;
  return host;
}

std::optional<Target> inspect_argument(Plan& plan, const std::string& argument,
                                       bool is_quorum_node) {
  const auto named = parse_argument(argument);
  if (!named) {
    plan.reject(notice::setup_invalid_host(argument));
    return std::nullopt;
  }
  auto inspected = inspect(named->destination);
  if (!inspected) {
    plan.reject(notice::setup_host_unusable(named->destination, inspected.error().message));
    return std::nullopt;
  }
  Target host = std::move(inspected).value();
  host.node.addresses = named->node.addresses;
  const bool has_libvirt = !host.features.contains("no-libvirt");
  if (is_quorum_node && has_libvirt) {
    plan.reject(notice::setup_quorum_node_has_libvirt(host.destination));
  } else if (!is_quorum_node && (!has_libvirt || host.is_quorum_node)) {
    plan.reject(notice::setup_libvirt_missing(host.destination));
  }
  host.is_quorum_node = is_quorum_node;
  return host;
}

Targets vm_hosts(Targets nodes) {
  std::erase_if(nodes, [](const Target& node) { return node.is_quorum_node; });
  return nodes;
}

Targets of_kind(Targets nodes, NodeKind kind) {
  std::erase_if(nodes, [&](const Target& host) { return host.node.kind != kind; });
  return nodes;
}

Targets satellites_first(Targets nodes) {
  std::stable_partition(nodes.begin(), nodes.end(),
                        [](const Target& host) { return host.node.kind == NodeKind::satellite; });
  return nodes;
}

Targets with_skipped_satellites(Targets nodes, const CorosyncConf& conf) {
  for (const CorosyncNode& listed : conf.satellites()) {
    const auto is_it = [&](const Target& host) { return host.node.name == listed.name; };
    if (std::ranges::any_of(nodes, is_it)) continue;
    Target& skipped = nodes.emplace_back();
    skipped.destination = skipped.machine_id = listed.name;
    skipped.node = listed;
    skipped.addresses.insert(listed.addresses.begin(), listed.addresses.end());
    skipped.conf = conf;
  }
  return nodes;
}

std::optional<Notice> reject_on_satellite() {
  const auto id = corosync::read_satellite_id();
  if (!id) return notice::setup_host_unusable("this host", id.error().message);
  if (id.value()) return notice::satellite_takes_no_commands();
  return std::nullopt;
}

std::variant<Target, Notice> inspect_node(const CorosyncNode& node) {
  const std::string& first = node.addresses.front();
  auto inspected = inspect(node.name);
  if (!inspected) {
    auto by_address = inspect(first);
    if (!by_address) return notice::setup_host_unusable(node.name, inspected.error().message);
    inspected = std::move(by_address);
  }
  Target host = std::move(inspected).value();
  // A file that was written by hand may contain host names instead of addresses.
  const std::string address = canonical_address(first);
  if (address.empty() ? host.node.name != node.name : !host.addresses.contains(address)) {
    return notice::setup_wrong_host(node.name, host.node.name);
  }
  host.node = node;
  return host;
}

Targets inspect_members(Plan& plan, const std::set<std::string>& except) {
  if (const auto rejection = reject_on_satellite()) {
    plan.reject(*rejection);
    return {};
  }
  const CorosyncConf conf = CorosyncConf::of_this_host();
  if (!conf.lists_nodes()) {
    plan.reject(notice::setup_no_cluster());
    return {};
  }
  Targets members;
  for (const CorosyncNode& node : conf.all_nodes()) {
    if (except.contains(node.name)) continue;
    const auto inspected = inspect_node(node);
    if (const auto* failure = std::get_if<Notice>(&inspected)) {
      plan.reject(*failure);
      continue;
    }
    const Target& member = members.emplace_back(std::get<Target>(inspected));
    if (!member.conf.lists_nodes() ||
        member.conf.value("totem.cluster_name") != conf.value("totem.cluster_name")) {
      plan.reject(notice::setup_nodes_differ("This host", node.name));
    }
  }
  return members;
}

// A dead satellite runs no VM. If it returns after the key was replaced, it cannot attach.
Targets inspect_live_members(Plan& plan, const Options& options, const std::string& except) {
  std::set<std::string> skipped{except};
  const auto satellites = CorosyncConf::of_this_host().satellites();
  if (satellites.empty()) return inspect_members(plan, skipped);
  // Without a current status, every satellite must be reachable.
  const auto fetched = fetch_status(options);
  const auto* status = std::get_if<StatusReport>(&fetched);
  if (status == nullptr || !status->synced) return inspect_members(plan, skipped);
  for (const CorosyncNode& satellite : satellites) {
    const NodeReport* node = status_of_node(*status, satellite.name);
    if (satellite.name == except || node == nullptr) continue;
    // Only the review of a declaration reveals whether an offline node is dead.
    if (!node->declared && node->state != NodeStatus::dead) continue;
    if (!is_confirmed_dead(options, *node)) continue;
    skipped.insert(satellite.name);
    plan.inform(notice::setup_satellite_skipped(satellite.name));
  }
  return inspect_members(plan, skipped);
}

ControlReply review_deletion(const Options& options, const std::string& name) {
  ApplyConfiguration request;
  request.deletions.insert({ConfigSection::nodes, name});
  request.dry_run = true;
  return send_request(options, request);
}

// After a clean shutdown, a node remains `offline` when it is confirmed dead. The daemon allows its
// deletion only after that confirmation.
bool is_confirmed_dead(const Options& options, const NodeReport& node) {
  if (node.state != NodeStatus::offline) return node.state == NodeStatus::dead;
  const ControlReply reply = review_deletion(options, node.name);
  return reply.code == ReplyCode::done &&
         !contains_error(Json::parse(reply.payload).at("findings"));
}

const NodeReport* status_of_node(const StatusReport& status, const std::string& name) {
  const auto node = std::ranges::find(status.nodes, name, &NodeReport::name);
  return node == status.nodes.end() ? nullptr : &*node;
}

NodeStatus state_of_node(const StatusReport& status, const std::string& name) {
  const NodeReport* node = status_of_node(status, name);
  return node == nullptr ? NodeStatus::unknown : node->state;
}

bool is_member_state(NodeStatus state) {
  return state == NodeStatus::online || state == NodeStatus::maintenance;
}

StatusReport check_online(Plan& plan, const Options& options, const Targets& members) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) {
    plan.reject(notice::setup_host_unusable("this node", reply_status(*failed).error().message));
    return {};
  }
  const auto& status = std::get<StatusReport>(fetched);
  if (!status.synced) plan.reject(notice::setup_not_synced());
  for (const Target& member : members) {
    const NodeStatus state = state_of_node(status, member.node.name);
    if (!is_member_state(state)) {
      plan.reject(notice::setup_node_not_online(member.node.name, name_of(state)));
    }
  }
  return status;
}

CorosyncConf edit_conf(Plan& plan, const Targets& members,
                       const std::function<CorosyncConf(const CorosyncConf&)>& edit) {
  const Target& first = members.front();
  CorosyncConf conf = edit(first.conf);
  for (const Target& member : members) {
    // The replacement of the key makes the keys equal when it continues.
    const bool has_key =
        member.key_digest == first.key_digest ||
        (member.features.contains("next-key") && first.features.contains("next-key"));
    if (member.node.kind == NodeKind::satellite) {
      if (!has_key) plan.reject(notice::setup_satellite_outdated(member.node.name));
    } else if (!has_key || edit(member.conf).text() != conf.text()) {
      plan.reject(notice::setup_nodes_differ(first.node.name, member.node.name));
    }
  }
  return conf;
}

void choose_addresses(Plan& plan, Target& host, const Targets& peers) {
  std::vector<std::string>& links = host.node.addresses;
  if (links.empty() && host.addresses.contains(host.reached_at)) links = {host.reached_at};
  // Debian resolves a host's own name to a loopback address, so only its peers know the real one.
  for (auto peer = peers.begin(); links.empty() && peer != peers.end(); ++peer) {
    const auto resolved = run_action(*peer, {"resolve", host.node.name});
    if (!resolved) {
      return plan.reject(notice::setup_host_unusable(peer->destination, resolved.error().message));
    }
    if (host.addresses.contains(trimmed(resolved.value()))) links = {trimmed(resolved.value())};
  }
  if (links.empty()) plan.reject(notice::setup_address_unknown(host.destination));
  for (const std::string& address : links) {
    if (host.addresses.contains(address)) continue;
    plan.reject(notice::setup_address_missing(host.destination, address, host.addresses));
  }
}

void check_distinct(Plan& plan, const Targets& hosts) {
  for (auto host = hosts.begin(); host != hosts.end(); ++host) {
    const auto& links = host->node.addresses;
    for (auto other = hosts.begin(); other != host; ++other) {
      const auto& taken = other->node.addresses;
      if (host->node.name == other->node.name || host->machine_id == other->machine_id ||
          std::find_first_of(links.begin(), links.end(), taken.begin(), taken.end()) !=
              links.end()) {
        plan.reject(notice::setup_same_host(other->destination, host->destination));
      }
    }
    if (!have_matching_links(host->node, hosts.front().node)) {
      plan.reject(notice::setup_links_differ(host->destination, hosts.front().destination));
    }
  }
}

void check_available(Plan& plan, const Target& host, const CorosyncConf& conf) {
  if (conf.has_qdevice() && !host.features.contains("qdevice")) {
    plan.reject(notice::setup_qdevice_missing(host.destination));
  }
  if (host.node.kind == NodeKind::voter && host.features.contains("satellite")) {
    plan.reject(notice::setup_host_is_satellite(host.destination));
  }
  if (!host.manager.empty()) {
    plan.reject(notice::setup_other_manager(host.destination, host.manager));
  } else if (host.conf.is_unconfigured()) {
    if (host.features.contains("state")) plan.reject(notice::setup_other_state(host.destination));
  } else if (host.conf.text() != conf.text()) {
    plan.reject(
        notice::setup_other_cluster(host.destination, host.conf.value("totem.cluster_name")));
  }
}

void add_libvirt_filter(Plan& plan, const Targets& nodes, bool certificates) {
  // The routes decide from which address a migration connects, so Corosync's links do not suffice.
  std::string clients;
  for (const Target& host : nodes) {
    for (const std::string& address : host.addresses) {
      clients += fmt::format("{} {}\n", host.node.name, address);
    }
  }
  for (const Target& host : vm_hosts(nodes)) {
    const bool opens_port = certificates && host.conf.is_unconfigured();
    if (!opens_port && !host.features.contains("libvirt-port")) continue;
    plan.add(notice::setup_step_admit_nodes(host.node.name), host, {"admit_nodes"}, clients);
  }
}

void add_key_copy(Plan& plan, const Target& host, const Target& source,
                  const std::vector<std::string>& keys) {
  plan.add(notice::setup_step_copy_keys(host.node.name, source.node.name), [=]() -> Status {
    std::vector<std::string> action = keys;
    action.insert(action.begin(), "export_keys");
    const auto archive = run_action(source, action);
    if (!archive) return archive.error();
    return run_step(host, {"import_keys"}, archive.value());
  });
}

void add_configuration(Plan& plan, const Target& host, const Target& source,
                       const std::vector<std::string>& keys, bool certificates,
                       const CorosyncConf& conf) {
  const std::string& name = host.node.name;
  if (name != source.node.name) add_key_copy(plan, host, source, keys);
  if (host.is_quorum_node) {
    plan.add(notice::setup_step_quorum_node(name), host, {"disable_libvirt"});
    plan.note(notice::setup_quorum_node_role(name));
  } else if (certificates) {
    plan.add(notice::setup_step_migration(name), host, {"enable_migration", name});
  }
  if (host.node.kind == NodeKind::satellite) {
    plan.add(notice::setup_step_satellite(name), host,
             {"become_satellite", std::to_string(host.node.id)});
  }
  plan.add(notice::setup_step_write_conf(name), host, {"write_conf", host.conf_digest, "stop"},
           conf.text());
}

void add_start(Plan& plan, const Targets& hosts, const CorosyncConf& conf) {
  for (const Target& host : hosts) {
    plan.add(notice::setup_step_start(host.node.name, "Corosync"), host, {"start_corosync"});
    if (!conf.has_qdevice()) continue;
    plan.add(notice::setup_step_start(host.node.name, "corosync-qdevice"), host, {"start_qdevice"});
  }
  for (const Target& host : hosts) {
    plan.add(notice::setup_step_start(host.node.name, "clusterd"), host,
             {"start_clusterd", std::to_string(conf.voters().size())});
  }
}

Status has_joined(const Target& host) {
  const auto output = run_action(host, {"clusterctl", "status", "--json"});
  if (!output) return output.error();
  const Json status = Json::parse(output.value());
  std::string state = "not a member";
  for (const Json& node : status.at("nodes")) {
    if (field(node, "name") == host.node.name) state = field(node, "state");
  }
  const bool is_up = state == "online" || state == "maintenance";
  if (is_up && status.at("cluster").at("synced").get<bool>()) return ok_status();
  return Error{fmt::format("the node is {}, as `clusterctl status` shows there", state)};
}

}  // namespace clusterd::ctl::setup
