#include "clusterd/model/config/fence_target.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <optional>
#include <string_view>
#include <tuple>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/text.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/notices/config.h"

namespace clusterd {
namespace {

using Options = std::map<std::string, std::string>;

// The following lists are derived from the metadata of ClusterLabs fence-agents 4.12. Agent names
// lack the prefix "fence_".

// These agents control one host for each address. They ignore a plug unless port_as_ip is set.
constexpr std::string_view kBmcAgents =
    "alom amt amt_ws drac idrac ilo ilo2 ilo3 ilo3_ssh ilo4 ilo4_ssh ilo5 ilo5_ssh ilo_mp ilo_ssh "
    "imm ipmilan ipmilanplus redfish rsa rsb";
constexpr std::string_view kPlugAgents =
    "aliyun apc apc_snmp aws azure_arm bladecenter cdu cisco_ucs compute cyberpower_ssh docker "
    "drac5 dummy eaton_snmp ecloud emerson eps gce hds_cb hpblade ibm_powervs ibm_vpc ibmblade "
    "ibmz ilo_moonshot intelmodular ipdu ironic kubevirt ldom lindypdu lpar netio openstack ovh "
    "powerman pve raritan raritan_px3 rhevm skalar tripplite_snmp vbox virsh vmware vmware_rest "
    "vmware_soap vmware_vcloud wti xenapi zvmip";
// These take a plug, but usually reach the BMC of the host.
constexpr std::string_view kBmcProxyAgents = "drac5 ironic powerman";
// With the agents above, only these options select a target in addition to address and plug.
constexpr std::string_view kSelectors =
    "auth_url cloud crn instance kubeconfig managed namespace openrc project project_name region "
    "region_name resourcegroup session_url suborg subscriptionid switch systems_uri tenant_name "
    "vmware_datacenter zone";
// With any other agent, every option can select a target, except for those of the agents' common
// library.
constexpr std::string_view kCommonOptions =
    "cipher cmd_prompt command_prompt debug debug_file delay identity_file inet4_only inet6_only "
    "ip ipport lanplus login method plug plug_separator port_as_ip power_wait privlvl quiet "
    "retry_on secure separator snmp_version ssh ssh_options ssl ssl_insecure ssl_secure "
    "stonith_status_sleep target username verbose verbose_level";
// The default ports of SSH, Telnet, HTTP, SNMP, HTTPS and IPMI, and of the agents for RSB, IBM Z,
// Proxmox VE, PowerMan, Intel AMT and z/VM. They all reach the device that owns the address.
constexpr std::string_view kDefaultPorts = "22 23 80 161 443 623 3172 6794 8006 10101 16994 44444";

bool is_in(std::string_view list, const std::string& item) {
  return fmt::format(" {} ", list).find(" " + item + " ") != std::string::npos;
}

std::vector<std::string> split(std::string_view text, std::string_view separator) {
  std::vector<std::string> parts;
  for (auto end = text.find(separator); end != text.npos; end = text.find(separator)) {
    parts.push_back(trimmed(text.substr(0, end)));
    text.remove_prefix(end + separator.size());
  }
  parts.push_back(trimmed(text));
  return parts;
}

std::optional<std::uint32_t> number(std::string_view text, int base) {
  if (text.starts_with("0x")) {
    text.remove_prefix(2);
    base = 16;
  }
  std::uint32_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value, base);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return value;
}

// Gives "03", "3" and "0x3" the same spelling.
std::string canonical_value(const std::string& text) {
  const auto value = number(text, 10);
  return value ? std::to_string(*value) : text;
}

// Reads the IPv4 forms of inet_aton(3): one to four numbers, the last of which fills the remaining
// bytes. A leading zero selects `padded_base`.
std::optional<std::string> legacy_ipv4(const std::string& text, int padded_base) {
  const std::vector<std::string> parts = split(text, ".");
  if (parts.size() > 4) return std::nullopt;
  std::uint64_t address = 0;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    const std::size_t bits = i + 1 < parts.size() ? 8 : 32 - 8 * i;
    const auto value = number(parts[i], parts[i].starts_with('0') ? padded_base : 10);
    if (!value || std::uint64_t{*value} >> bits != 0) return std::nullopt;
    address = address << bits | *value;
  }
  std::string dotted;
  for (const int shift : {24, 16, 8, 0}) {
    add_to_list(dotted, std::to_string(address >> shift & 0xff), ".");
  }
  return dotted;
}

// Returns every address that `host` can stand for. The C library reads "010" as octal while an
// operator usually means ten, so both count.
std::set<std::string> addresses_of(const std::string& host, const ResolvedHosts& resolved) {
  const std::size_t zone = std::min(host.find('%'), host.size());
  if (const auto ip = IpAddress::parse(host.substr(0, zone))) {
    return {ip->str() + host.substr(zone)};
  }
  const auto known = resolved.find(host);
  std::set<std::string> addresses{host};
  if (known != resolved.end()) addresses.insert(known->second.begin(), known->second.end());
  for (const int base : {8, 10}) {
    if (const auto dotted = legacy_ipv4(host, base)) addresses.insert(*dotted);
  }
  return addresses;
}

std::string short_name(const FenceDevice& device) {
  return device.agent.substr(device.agent.starts_with("fence_") ? 6 : 0);
}

// Returns the options as the agent understands them, in lower case. Of two aliases the one that is
// passed last wins, and secrets are passed after options. A secret is represented by its file.
Options effective_options(const FenceDevice& device) {
  Options options;
  for (const auto* declared : {&device.options, &device.secrets}) {
    for (const auto& [name, value] : *declared) {
      std::string key = canonical_option_name(name);
      if (key == "ipaddr") key = "ip";
      if (key == "port" || key == "uuid" || key == "status_file") key = "plug";
      options[key] = lower_ascii(trimmed(value));
    }
  }
  const bool is_bmc = is_in(kBmcAgents, short_name(device));
  // The agents only test whether port_as_ip is present, so the value 0 also turns it on.
  const bool plug_is_host = options.contains("port_as_ip") || (is_bmc && !options.contains("ip"));
  if (plug_is_host && options.contains("plug")) options["ip"] = options["plug"];
  if (plug_is_host || is_bmc) options.erase("plug");
  std::erase_if(options, [](const auto& option) { return option.second.empty(); });
  return options;
}

std::string value_of(const Options& options, const std::string& key) {
  const auto found = options.find(key);
  return found == options.end() ? std::string() : found->second;
}

std::string host_of(const Options& options) {
  std::string host = value_of(options, "ip");
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  if (host.ends_with('.')) host.pop_back();
  return host;
}

Options selectors_of(const std::string& agent, const Options& options) {
  const bool known = is_in(kBmcAgents, agent) || is_in(kPlugAgents, agent);
  Options selectors;
  for (const auto& [key, value] : options) {
    const bool common = is_in(kCommonOptions, key) || key.ends_with("_timeout") ||
                        is_secret_option(key, "") || is_command_option(key);
    if (known ? !is_in(kSelectors, key) : common) continue;
    std::vector<std::string> segments = split(value, "/");
    std::erase(segments, "");
    selectors[key] = canonical_value(joined(segments, "/"));
  }
  return selectors;
}

// A BMC, PDU, hypervisor or cloud API.
struct Endpoint {
  std::string address;  // the agent's name if it takes no address
  std::string port;     // empty: a default port
  std::string bridge;   // the IPMB address of a bridged IPMI target; empty: the BMC itself

  friend auto operator<=>(const Endpoint&, const Endpoint&) = default;
};

struct PowerTarget {
  Endpoint endpoint;
  std::string plug;  // empty: everything at the endpoint
  Options selectors;
};

std::vector<PowerTarget> targets_of(const FenceDevice& device, const ResolvedHosts& resolved) {
  const std::string agent = short_name(device);
  const Options options = effective_options(device);
  const std::string host = host_of(options);
  const std::string plugs = value_of(options, "plug");
  const Options selectors = selectors_of(agent, options);
  // Nothing is known about such a device. Its agent may select the target by the node name.
  if (host.empty() && plugs.empty() && selectors.empty()) return {};
  std::string port = canonical_value(value_of(options, "ipport"));
  if (is_in(kDefaultPorts, port)) port.clear();
  std::string bridge = canonical_value(value_of(options, "target"));
  if (bridge == "0" || bridge == "32") bridge.clear();  // 0x20 is the BMC (IPMI 2.0, section 7.2)
  const std::string separator = value_of(options, "plug_separator");
  const std::set<std::string> addresses =
      host.empty() ? std::set{"agent " + agent} : addresses_of(host, resolved);
  std::vector<PowerTarget> targets;
  for (const std::string& plug : split(plugs, separator.empty() ? "," : separator)) {
    if (plug.empty() && !plugs.empty()) continue;
    PowerTarget target{{{}, port, bridge}, canonical_value(plug), selectors};
    if (const auto parts = split(plug, ":"); agent == "apc" && parts.size() == 2) {
      target.selectors["switch"] = canonical_value(parts[0]);
      target.plug = canonical_value(parts[1]);
    }
    for (const std::string& address : addresses) {
      target.endpoint.address = address;
      targets.push_back(target);
    }
  }
  return targets;
}

// Returns whether an option that both devices set has different values. An option that only one
// sets does not count, because the other device's default may be the same value.
bool selectors_differ(const Options& one, const Options& other) {
  return std::any_of(one.begin(), one.end(), [&](const auto& selector) {
    const auto found = other.find(selector.first);
    return found != other.end() && found->second != selector.second;
  });
}

// The targets of the nodes that have been examined so far.
class Claims {
 public:
  void add(const PowerTarget& target, const FenceUse& use) {
    claims_[target.endpoint][target.plug].push_back({target.selectors, use});
  }

  // Returns the use by a node other than `node` that overlaps `target`, or nullptr.
  [[nodiscard]] const FenceUse* find(const PowerTarget& target, const std::string& node) const {
    const auto plugs = claims_.find(target.endpoint);
    if (plugs == claims_.end()) return nullptr;
    const auto search = [&](const std::string& plug) -> const FenceUse* {
      const auto claims = plugs->second.find(plug);
      if (claims == plugs->second.end()) return nullptr;
      for (const auto& [selectors, use] : claims->second) {
        if (use.node != node && !selectors_differ(selectors, target.selectors)) return &use;
      }
      return nullptr;
    };
    if (const FenceUse* whole = search("")) return whole;
    if (!target.plug.empty()) return search(target.plug);
    for (const auto& [plug, claims] : plugs->second) {
      if (const FenceUse* use = search(plug)) return use;
    }
    return nullptr;
  }

 private:
  std::map<Endpoint, std::map<std::string, std::vector<std::pair<Options, FenceUse>>>> claims_;
};

}  // namespace

std::string path_of(const FenceUse& use) {
  return fmt::format("nodes.{}.fencing[{}][{}]", use.node, use.level, use.device);
}

std::string fence_host(const FenceDevice& device) {
  return host_of(effective_options(device));
}

bool may_use_node_name(const FenceDevice& device) {
  const Options options = effective_options(device);
  const bool is_one_host = is_in(kBmcAgents, short_name(device)) || options.contains("port_as_ip");
  return !options.contains(is_one_host ? "ip" : "plug");
}

bool outlives_its_host(const FenceDevice& device) {
  const std::string agent = short_name(device);
  return device.survives_host.value_or(is_in(kPlugAgents, agent) && !is_in(kBmcProxyAgents, agent));
}

BmcProtocol bmc_protocol(const std::string& agent) {
  // The names under which fence_ipmilan is installed.
  static constexpr std::string_view kIpmiAgents =
      "fence_idrac fence_ilo3 fence_ilo4 fence_ilo5 fence_imm fence_ipmilan fence_ipmilanplus";
  if (agent == "fence_redfish") return BmcProtocol::redfish;
  return is_in(kIpmiAgents, agent) ? BmcProtocol::ipmi : BmcProtocol::none;
}

FenceDevice with_system(FenceDevice device, const std::string& uri) {
  if (!uri.empty()) device.options["systems_uri"] = uri;
  return device;
}

std::vector<SharedTarget> shared_power_targets(const Configuration& config,
                                               const ResolvedHosts& resolved) {
  std::vector<SharedTarget> shared;
  std::map<std::string, FenceUse> first_uses;
  Claims claims;
  const auto examine = [&](const FenceUse& use, const FenceDevice& device) {
    const auto [first, is_first] = first_uses.emplace(use.device, use);
    if (!is_first) {
      if (first->second.node != use.node) shared.push_back({first->second, use});
      return;
    }
    const std::vector<PowerTarget> targets = targets_of(device, resolved);
    for (const PowerTarget& target : targets) {
      const FenceUse* other = claims.find(target, use.node);
      if (other == nullptr) continue;
      shared.push_back({*other, use});
      break;
    }
    for (const PowerTarget& target : targets) claims.add(target, use);
  };
  for (const auto& [name, node] : config.nodes) {
    for (std::size_t level = 0; level < node.fencing.size(); ++level) {
      for (const std::string& device : node.fencing[level]) {
        const auto declared = config.fence_devices.find(device);
        if (declared == config.fence_devices.end()) continue;
        examine({name, level, device}, declared->second);
      }
    }
  }
  return shared;
}

Finding finding_of(const SharedTarget& shared) {
  const auto& [first, second] = shared;
  if (first.device == second.device) {
    return {path_of(second),
            notice::config_fence_device_shared(second.device, second.node, first.node),
            Severity::error,
            {path_of(first)}};
  }
  return {path_of(second),
          notice::config_power_target_shared(second.device, second.node, first.device, first.node),
          Severity::error,
          {path_of(first), "fence_devices." + second.device, "fence_devices." + first.device}};
}

}  // namespace clusterd
