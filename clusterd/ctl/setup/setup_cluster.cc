// `clusterctl cluster setup` and `cluster set-secret`.
#include <algorithm>

#include "clusterd/base/text.h"
#include "clusterd/ctl/setup/setup.h"
#include "clusterd/ctl/setup/setup_plan.h"
#include "clusterd/ctl/setup/setup_qdevice.h"
#include "clusterd/ctl/setup/setup_watchdog.h"
#include "clusterd/notices/setup.h"

namespace clusterd::ctl::setup {
namespace {

struct ClusterRequest {
  std::string name;
  std::set<std::string> hosts;
  std::optional<std::uint64_t> token_ms;
  std::string qdevice;
  std::string watchdog;
  std::string quorum_node;
};

// Returns whether the file describes the requested cluster. Its other settings may have been tuned.
bool describes(const CorosyncConf& conf, const ClusterRequest& request, const Targets& hosts) {
  const auto is_listed = [&](const Target& host) {
    const auto listed = conf.node(host.node.name);
    return listed && (host.node.addresses.empty() || listed->addresses == host.node.addresses);
  };
  return conf.lists_nodes() && conf.value("totem.cluster_name") == request.name &&
         (!request.token_ms || conf.value("totem.token") == std::to_string(*request.token_ms)) &&
         conf.voters().size() == hosts.size() && std::all_of(hosts.begin(), hosts.end(), is_listed);
}

// The daemon rejects `init` if any node already has a cluster, so a repetition is harmless.
Status initialize(const Target& host, const std::string& cluster) {
  if (has_joined(host)) return ok_status();
  const auto output = run_action(host, {"clusterctl", "init", cluster});
  return output ? ok_status() : output.error();
}

// `source` is a host that an earlier run has configured, or else the one that creates the keys.
void add_cluster_steps(Plan& plan, const Targets& hosts, const Target& source,
                       const CorosyncConf& conf) {
  const bool is_new = source.conf.is_unconfigured();
  const bool certificates = (is_new || source.features.contains("authority")) &&
                            std::none_of(hosts.begin(), hosts.end(), [](const Target& host) {
                              return host.features.contains("other-certificates");
                            });
  const std::string& first = source.node.name;
  std::vector<std::string> keys{"etc/corosync/authkey"};
  if (certificates) keys.emplace_back("etc/clusterd/secrets/migration-certificates");
  if (conf.value("quorum.device.net.tls") == "required") keys.emplace_back(kQdeviceKeys);
  if (!certificates) plan.note(notice::setup_certificates_skipped());
  if (is_new) plan.add(notice::setup_step_create_key(first), source, {"create_key"});
  if (is_new && certificates) {
    plan.add(notice::setup_step_create_authority(first), source, {"create_authority"});
  }
  add_libvirt_filter(plan, hosts, certificates);
  for (const Target& host : hosts) {
    if (!host.conf.is_unconfigured()) continue;
    add_configuration(plan, host, source, keys, certificates, conf);
  }
  add_start(plan, hosts, conf);
  const std::string cluster = conf.value("totem.cluster_name");
  plan.add(notice::setup_step_init(first, cluster),
           [=] { return retry([&] { return initialize(source, cluster); }); });
  std::vector<std::string> names;
  for (const Target& host : hosts) {
    names.push_back(host.node.name);
    plan.add(notice::setup_step_join(host.node.name),
             [=] { return retry([&] { return has_joined(host); }); });
  }
  plan.set_outcome(conf, hosts);
  plan.note(notice::setup_cluster_done(cluster, names));
}

Plan plan_cluster(const Options& options, const ClusterRequest& request) {
  Plan plan;
  if (!is_name(request.name)) plan.reject(notice::setup_invalid_name(request.name));
  Targets hosts;
  for (const std::string& argument : request.hosts) {
    if (auto host = inspect_argument(plan, argument, false)) hosts.push_back(std::move(*host));
  }
  // It comes last, because the first host creates the migration certificates.
  if (!request.quorum_node.empty()) {
    auto host = inspect_argument(plan, request.quorum_node, true);
    if (host) hosts.push_back(std::move(*host));
  }
  const auto lists_satellites = [](const Target& host) { return !host.conf.satellites().empty(); };
  if (const auto host = std::ranges::find_if(hosts, lists_satellites); host != hosts.end()) {
    plan.reject(notice::setup_cluster_has_satellites(host->destination));
  }
  std::optional<Target> server;
  if (!request.qdevice.empty()) server = inspect_qnetd(plan, request.qdevice, request.name);
  if (plan.rejected()) return plan;
  const std::string qnetd = server ? server->node.addresses.front() : "";
  const auto begun = std::find_if(hosts.begin(), hosts.end(), [&](const Target& host) {
    return describes(host.conf, request, hosts) &&
           (!server || host.conf.value("quorum.device.net.host") == qnetd);
  });
  const bool is_new = begun == hosts.end();
  std::vector<CorosyncNode> nodes;
  for (Target& host : hosts) {
    if (!is_new) host.node = *begun->conf.node(host.node.name);
    choose_addresses(plan, host, hosts);
    nodes.push_back(host.node);
  }
  if (!plan.rejected()) check_distinct(plan, hosts);
  const Target& source = is_new ? hosts.front() : *begun;
  const CorosyncConf conf =
      is_new ? CorosyncConf::create(request.name, nodes, request.token_ms, qnetd) : source.conf;
  for (const Target& host : hosts) {
    check_available(plan, host, conf);
    // `init` rejects a host that still protects the VMs of an earlier cluster.
    if (host.conf.is_unconfigured() && host.features.contains("protected")) {
      plan.reject(notice::setup_other_state(host.destination));
    }
    if (host.conf.text() == conf.text() && host.key_digest != source.key_digest) {
      plan.reject(notice::setup_nodes_differ(source.destination, host.destination));
    }
  }
  add_watchdogs(plan, options, hosts, conf, request.watchdog);
  if (server) add_qnetd(plan, *server, hosts, source, request.name);
  add_cluster_steps(plan, hosts, source, conf);
  return plan;
}

Plan plan_secret(const std::string& name, bool replace) {
  Plan plan;
  if (!is_name(name)) plan.reject(notice::setup_invalid_name(name));
  const Targets members = inspect_members(plan);
  if (plan.rejected()) return plan;
  const std::string secret = read_secret("Secret: ");
  if (secret.empty()) {
    plan.reject(notice::setup_secret_invalid());
    return plan;
  }
  std::vector<std::string> names;
  for (const Target& member : members) {
    const std::string& node = names.emplace_back(member.node.name);
    const auto compared = run_action(member, {"compare_secret", name}, secret);
    if (!compared) {
      plan.reject(notice::setup_host_unusable(node, compared.error().message));
    } else if (!compared.value().empty() && !replace) {
      plan.reject(notice::setup_secret_exists(name, node));
    }
    plan.add(notice::setup_step_secret(node, name), member, {"store_secret", name}, secret);
  }
  plan.note(notice::setup_secret_stored(name, names));
  return plan;
}

}  // namespace
}  // namespace clusterd::ctl::setup

namespace clusterd::ctl {

Command cluster_setup_command() {
  static setup::ClusterRequest request;
  static bool dry_run = false;
  return {
      "setup",
      "Form a new cluster from hosts that root can reach over SSH",
      {{.name = "name", .target = &request.name, .help = "Name of the cluster", .required = true},
       {.name = "hosts",
        .target = &request.hosts,
        .help = "Each host as HOST, or as HOST=ADDRESS,ADDRESS to choose its Corosync links",
        .required = true},
       {.name = "--token",
        .target = &request.token_ms,
        .help = "Corosync's token setting in milliseconds",
        .max = 60000},
       {"--quorum-node", &request.quorum_node,
        "Add HOST or HOST=ADDRESS,ADDRESS, which has no libvirt, as a node that only votes"},
       {"--qdevice", &request.qdevice,
        "Use HOST or HOST=ADDRESS, which has corosync-qnetd, as a quorum device"},
       setup::watchdog_option(&request.watchdog),
       {"--dry-run", &dry_run, "Only check the hosts, and show corosync.conf and the steps"}},
      [](const Options& options) {
        return setup::plan_cluster(setup::for_planning(options, dry_run), request)
            .run(options, dry_run);
      }};
}

Command set_secret_command() {
  static std::string name;
  static bool replace = false;
  return {
      "set-secret",
      "Store a password from standard input or a prompt on all nodes, over SSH",
      {{.name = "name",
        .target = &name,
        .help = "Name of the file in /etc/clusterd/secrets",
        .required = true},
       {"--replace", &replace, "Overwrite a secret that has another value"}},
      [](const Options& options) { return setup::plan_secret(name, replace).run(options, false); }};
}

}  // namespace clusterd::ctl
