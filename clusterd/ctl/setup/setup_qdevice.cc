#include "clusterd/ctl/setup/setup_qdevice.h"

#include "clusterd/base/ip_address.h"
#include "clusterd/notices/setup.h"

namespace clusterd::ctl::setup {
namespace {

// The server has no package of clusterd, so it receives this substitute for setup-host as an
// argument. The arguments of the script are the action and the name of the cluster.
constexpr const char* kQnetdScript = R"sh(set -eu
export LC_ALL=C PATH=/usr/sbin:/usr/bin:/sbin:/bin
db=/etc/corosync/qnetd/nssdb
echo "setup-host output:"
case $1 in
inspect)
  if ! command -v corosync-qnetd >/dev/null || [ ! -s $db/qnetd-cacert.crt ]; then
    echo "the package corosync-qnetd is not installed, or has no $db/qnetd-cacert.crt" >&2
    exit 1
  fi
  echo "machine $(cat /etc/machine-id)"
  echo "reached $(echo "${SSH_CONNECTION:-}" | cut -d " " -f 3)"
  if systemctl --quiet is-active corosync-qnetd; then
    clusters=$(corosync-qnetd-tool -l)
    case $clusters in *"Cluster \"$2\":"*) echo "has clients" ;; esac
  fi ;;
start) systemctl --quiet enable --now corosync-qnetd ;;
authority) cat $db/qnetd-cacert.crt ;;
sign)
  request=$(mktemp)
  trap "rm -f $request" EXIT
  tail -n +2 >"$request"
  # corosync-qnetd-certutil ignores a failure to sign, which must not yield an older certificate.
  rm -f "$db/cluster-$2.crt"
  corosync-qnetd-certutil -s -G -c "$request" -n "$2" >&2
  cat "$db/cluster-$2.crt" ;;
esac
)sh";

// Each call receives the output of the previous one. The private key stays on the nodes.
Status certify_cluster(const Target& server, const Target& source, const std::string& cluster) {
  std::string data;
  for (const auto& [host, action] :
       {std::pair{&server, "authority"}, std::pair{&source, "request_qdevice_certificate"},
        std::pair{&server, "sign"}, std::pair{&source, "import_qdevice_certificate"}}) {
    const auto output = run_action(*host, {action, cluster}, data);
    if (!output) return output.error();
    data = output.value();
  }
  return ok_status();
}

}  // namespace

std::optional<Target> inspect_qnetd(Plan& plan, const std::string& argument,
                                    const std::string& cluster) {
  auto server = parse_argument(argument);
  if (!server || server->node.addresses.size() > 1) {
    plan.reject(notice::setup_invalid_qdevice(argument));
    return std::nullopt;
  }
  server->script = {"sh", "-c", kQnetdScript, "sh"};
  const auto output = run_action(*server, {"inspect", cluster});
  if (!output) {
    plan.reject(notice::setup_host_unusable(server->destination, output.error().message));
    return std::nullopt;
  }
  read_inspection(*server, output.value());
  if (!server->node.addresses.empty()) return server;
  const std::string& reached = server->reached_at;
  const auto address = IpAddress::parse(reached);
  const std::string plain = address ? address->str() : "";  // IPv4 also if it is mapped to IPv6
  if (!address || plain.starts_with("127.") || plain == "::1" || plain == "0.0.0.0" ||
      plain == "::") {
    plan.reject(notice::setup_address_unknown(server->destination));
    return std::nullopt;
  }
  server->node.addresses = {reached};
  return server;
}

void add_qnetd(Plan& plan, const Target& server, const Targets& hosts, const Target& source,
               const std::string& cluster) {
  if (hosts.size() % 2 != 0) plan.reject(notice::setup_qdevice_odd_nodes(hosts.size()));
  for (const Target& host : hosts) {
    if (host.machine_id != server.machine_id) continue;
    plan.reject(notice::setup_same_host(host.destination, server.destination));
  }
  plan.add(notice::setup_step_start(server.destination, "corosync-qnetd"), server, {"start"});
  if (!source.conf.is_unconfigured()) return;
  // The server identifies a cluster only by its name.
  if (server.features.contains("clients")) {
    plan.reject(notice::setup_qdevice_name_taken(server.destination, cluster));
  }
  plan.add(notice::setup_step_qdevice_certificate(source.node.name, server.destination),
           [=] { return certify_cluster(server, source, cluster); });
}

void check_qdevice(Plan& plan, const Targets& members) {
  const CorosyncConf& conf = members.front().conf;
  if (!conf.has_qdevice()) return;
  // With lms, the votes of the device depend on the number of nodes.
  const std::string algorithm = conf.value("quorum.device.net.algorithm");
  if (conf.value("quorum.device.votes") != "1" || (!algorithm.empty() && algorithm != "ffsplit")) {
    return plan.reject(notice::setup_custom_qdevice());
  }
  for (const Target& member : members) {
    if (member.features.contains("qdevice-vote")) continue;
    plan.reject(notice::setup_qdevice_no_vote(member.node.name));
  }
}

}  // namespace clusterd::ctl::setup
