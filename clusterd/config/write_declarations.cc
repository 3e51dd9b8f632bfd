#include "clusterd/config/write_declarations.h"

#include <yaml-cpp/yaml.h>

#include <array>

#include "clusterd/base/archive.h"

namespace clusterd {
namespace {

using std::array;
using YAML::Node;

// The loader's words for enumerators, in their order.
struct Words {
  static auto of(Admission) { return array{"enforce", "warn"}; }
  static auto of(OnQuorumLoss) { return array{"freeze", "self_fence"}; }
  static auto of(OnDaemonDeath) { return array{"alarm", "fence"}; }
  static auto of(AfterFence) { return array{"power_on", "stay_off"}; }
  static auto of(NodeRole) { return array{"worker", "backup"}; }
  static auto of(DesiredState) { return array{"running", "stopped", "ignored"}; }
  static auto of(Failback) { return array{"never", "auto"}; }
  static auto of(MigrationPolicy) { return array{"live", "never", "restart"}; }
  static auto of(MigrationTransport) { return array{"tls", "ssh", "tcp"}; }
  static auto of(BalanceMode) { return array{"advice", "auto"}; }
  static auto of(OnUnhealthy) { return array{"restart", "relocate", "alert"}; }
  static auto of(OnIoError) { return array{"wait", "relocate", "alert"}; }
  static auto of(ProbeKind) { return array{"tcp", "http", "exec", "script", "heartbeat"}; }
};

template <class E>
std::string word(E value) {
  const auto words = Words::of(value);
  static_assert(words.size() == static_cast<std::size_t>(enum_last(E{})) + 1);
  return words[static_cast<std::size_t>(value)];
}

// The loader's keys for members, in the order of fields(): without one a new member does not
// compile. "a.b" is b in the mapping a; "" is written by cluster_yaml(), or is part of other keys.
struct Keys {
  static auto of(const Timers&) {
    return array{"hello_timeout",        "ack_timeout",         "start_timeout",
                 "destroy_timeout",      "restart_backoff",     "restart_backoff_max",
                 "failed_retry",         "fence_retries",       "fence_backoff",
                 "fence_backoff_max",    "fence_settle",        "leave_grace",
                 "calibration_interval", "start_after_timeout", "preempt_timeout",
                 "unhealthy_timeout",    "io_error_timeout"};
  }
  static auto of(const Overcommit&) { return array{"", "", ""}; }
  static auto of(const MigrationSettings&) {
    return array{"transport", "bandwidth", "auto_converge", "timeout"};
  }
  static auto of(const BalanceSettings&) { return array{"mode", "hold"}; }
  static auto of(const WatchdogSettings&) { return array{"lease", "timeout", "wait", ""}; }
  static auto of(const ClusterSettings&) {
    return array{"name",
                 "reserve.host_failures",
                 "admission",
                 "on_quorum_loss",
                 "on_daemon_death",
                 "",
                 "limits.parallel_starts_per_node",
                 "limits.parallel_migrations_per_node",
                 "",
                 "fencing.startup_wait",
                 "fencing.after_fence",
                 "timers",
                 "fencing.per_hour",
                 "fencing.priority_delay",
                 "migration",
                 "fencing.watchdog",
                 "storage_heartbeats",
                 "balance"};
  }
  static auto of(const FenceDevice&) {
    return array{"agent", "options", "secrets", "timeout", "retries", "parallel_calls"};
  }
  static auto of(const Resources&) { return array{"memory", "vcpus"}; }
  static auto of(const NodeDeclaration&) {
    return array{"role",     "provides", "labels",    "host_reserved",
                 "capacity", "fencing",  "exclusive", "address"};
  }
  static auto of(const Preference&) { return array{"nodes", "away_from", "together_with"}; }
  static auto of(const PlacementRules&) {
    return array{"allow", "avoid", "away_from", "together_with", "prefer"};
  }
  static auto of(const RestartPolicy&) { return array{"attempts", "window", "relocations"}; }
  static auto of(const GuestAgentCheck&) {
    return array{"interval", "timeout", "failures", "required"};
  }
  static auto of(const Probe& probe) {
    const std::string kind = word(probe.kind);
    return array<std::string, 11>{
        "name",     "",        kind + ".port", kind + ".path", kind + ".expect", kind + ".command",
        "interval", "timeout", "failures",     kind + ".body", "required"};
  }
  static auto of(const HealthPolicy&) {
    return array{"boot_grace",     "guest_agent",    "probes",   "on_unhealthy", "address",
                 "repair.command", "repair.timeout", "networks", "memory_dump"};
  }
  static auto of(const VmPolicy&) {
    return array{"priority",  "requires",    "state",       "placement",
                 "failback",  "start_after", "restart",     "shutdown_timeout",
                 "migration", "health",      "rto",         "preemptible",
                 "memory",    "vcpus",       "on_io_error", "group"};
  }
};

// The largest unit that leaves no rest; each is `factor` of the one before it.
struct Unit {
  const char* name;
  unsigned factor;
};
constexpr array kTimeUnits{Unit{"ms", 1}, Unit{"s", 1000}, Unit{"m", 60}, Unit{"h", 60}};
constexpr array kSizeUnits{Unit{"B", 1}, Unit{"KiB", 1024}, Unit{"MiB", 1024}, Unit{"GiB", 1024},
                           Unit{"TiB", 1024}};

template <class Units>
std::string with_unit(std::uint64_t value, const Units& units) {
  const char* name = "";
  for (const Unit& unit : units) {
    if (value % unit.factor != 0 || (value == 0 && unit.factor > 1)) break;
    value /= unit.factor;
    name = unit.name;
  }
  return std::to_string(value) + name;
}

// `into` is a mapping already: the copy of a Node that is nothing yet would become another one.
template <class T>
void put_members(Node into, const T& value);

template <class T>
Node yaml(const T& value) {
  using namespace archive_detail;
  if constexpr (std::is_same_v<T, Duration>) {
    return Node(with_unit(static_cast<std::uint64_t>(value.count()), kTimeUnits));
  } else if constexpr (std::is_same_v<T, std::uint64_t>) {  // here always memory
    return Node(with_unit(value, kSizeUnits));
  } else if constexpr (std::is_integral_v<T> || std::is_same_v<T, std::string>) {
    return Node(value);
  } else if constexpr (std::is_enum_v<T>) {
    return Node(word(value));
  } else if constexpr (std::is_same_v<T, Node>) {
    return value;
  } else if constexpr (is_optional<T>::value) {
    return value ? yaml(*value) : Node(YAML::Null);
  } else if constexpr (is_list<T>::value || is_set<T>::value) {
    Node list(YAML::NodeType::Sequence);
    if (!std::is_same_v<T, std::vector<Probe>>) list.SetStyle(YAML::EmitterStyle::Flow);
    for (const auto& element : value) list.push_back(yaml(element));
    return list;
  } else {
    Node map(YAML::NodeType::Map);
    if constexpr (is_map<T>::value) {
      // operator[] would look through all that are there.
      for (const auto& [name, element] : value) map.force_insert(name, yaml(element));
    } else {
      put_members(map, value);
    }
    if (map.size() == 0) map.SetStyle(YAML::EmitterStyle::Flow);
    return map;
  }
}

void put(Node into, const std::string& key, const Node& value) {
  const std::size_t dot = key.find('.');
  if (dot == std::string::npos) {
    into[key] = value;
  } else {
    put(into[key.substr(0, dot)], key.substr(dot + 1), value);
  }
}

// Those that differ from their defaults, which the loader gives back. An optional that is set does.
template <class T>
void put_members(Node into, const T& value) {
  const auto keys = Keys::of(value);
  const T usual;
  T::fields(value, [&](const auto&... members) {
    static_assert(keys.size() == sizeof...(members));
    T::fields(usual, [&](const auto&... defaults) {
      auto next = keys.begin();
      const auto add = [&](const std::string& key, const auto& member, const auto& unsaid) {
        if (!key.empty() && member != unsaid) put(into, key, yaml(member));
      };
      (add(*next++, members, defaults), ...);
    });
  });
}

Node factor(std::uint32_t thousandths) {
  const std::string fraction = std::to_string(1000 + thousandths % 1000).substr(1);
  return Node(std::to_string(thousandths / 1000) + "." + fraction);
}

Node cluster_yaml(const ClusterSettings& settings) {
  const ClusterSettings usual;
  Node cluster(YAML::NodeType::Map);
  put_members(cluster, settings);
  if (const Overcommit& wanted = settings.overcommit; wanted != usual.overcommit) {
    put(cluster, "overcommit.memory", factor(wanted.memory));
    put(cluster, "overcommit.vcpus", factor(wanted.vcpus));
    put(cluster, "overcommit.degraded_memory", factor(wanted.degraded_memory));
  }
  if (settings.min_healthy_percent != usual.min_healthy_percent) {
    put(cluster, "fencing.min_healthy", Node(std::to_string(settings.min_healthy_percent) + "%"));
  }
  if (settings.watchdog.allow_unsafe) put(cluster, "fencing.allow_unsafe_watchdog", Node(true));
  return cluster;
}

std::string text_of(const Node& all, YAML::EMITTER_MANIP strings) {
  YAML::Emitter out;
  out.SetNullFormat(YAML::LowerNull);
  out.SetStringFormat(strings);
  out << all;
  return std::string(out.c_str()) + "\n";
}

}  // namespace

std::map<std::string, std::string> write_declarations(const Configuration& config) {
  std::map<std::string, std::string> files;
  std::map<std::string, Node> vms;
  for (const auto& [name, vm] : config.vms) {
    Node node(YAML::NodeType::Map);
    if (!vm.profile.empty()) node["profile"] = vm.profile;
    if (const auto xml = config.domain_xml.find(vm.domain.xml); xml != config.domain_xml.end()) {
      const std::string file = "domains/" + name + ".xml";
      node["domain"] = file;
      files[file] = xml->second;
    }
    put_members(node, vm.policy);
    vms.emplace(name, node);
  }
  Node all;
  all["cluster"] = cluster_yaml(config.cluster);
  all["fence_devices"] = yaml(config.fence_devices);
  all["nodes"] = yaml(config.nodes);
  all["profiles"] = yaml(config.profiles);
  all["vms"] = yaml(vms);
  std::string& text = files["cluster.yaml"] = text_of(all, YAML::Auto);
  // yaml-cpp 0.7 leaves a carriage return as it is, where nobody reads it, unless all is quoted.
  if (text.find('\r') != std::string::npos) text = text_of(all, YAML::DoubleQuoted);
  return files;
}

}  // namespace clusterd
