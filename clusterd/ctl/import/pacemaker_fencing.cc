#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/config/agent_options.h"
#include "clusterd/ctl/import/pacemaker_translation.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/notices/import.h"
#include "fencing/agent/agent_metadata.h"

namespace clusterd::ctl::pacemaker {
namespace {

constexpr Duration kStonithTimeout{60000};            // Pacemaker's default
constexpr const char* kIpmiPlugin = "external/ipmi";  // of cluster-glue

// A stonith resource can serve several nodes, and becomes one fence device for each of them.
struct Stonith {
  Element element;
  std::map<std::string, FenceDevice> by_node;
};

class FencingTranslator {
 public:
  FencingTranslator(Cib& cib, Translation& out) : cib_(cib), out_(out) {}

  void run() {
    timeout_ = cib_.properties.take("stonith-timeout", parse_timeout).value_or(kStonithTimeout);
    read_levels();
    for (auto& [id, primitive] : cib_.primitives) {
      if (primitive.standard == "stonith") read_stonith(id, primitive);
    }
    for (const auto& [node, entry] : cib_.nodes) {
      assign_devices(node);
      if (out_.declarations.nodes.at(node).fencing.empty()) {
        cib_.omit(entry.element, notice::import_node_unfenced());
      }
    }
    std::erase_if(out_.secrets, [&](const auto& secret) { return !is_used(secret.first); });
  }

 private:
  static bool is_target(Element level, const std::string& name, const CibNode& node) {
    if (level.attribute("target")) return attribute(level, "target") == name;
    if (level.attribute("target-pattern")) {
      return matches_pattern(attribute(level, "target-pattern"), name);
    }
    const auto value = node.attributes.find(attribute(level, "target-attribute"));
    return value != node.attributes.end() && value->second == attribute(level, "target-value");
  }

  static Ids devices_of(Element level) { return split_at(attribute(level, "devices"), ", "); }

  // Pacemaker uses one topology for a node: by name, or else by pattern, or else by attribute.
  void read_levels() {
    const Element topology = cib_.configuration.child("fencing-topology");
    std::set<Element> used;
    for (const auto& [name, node] : cib_.nodes) {
      for (const char* selector : {"target", "target-pattern", "target-attribute"}) {
        if (levels_.contains(name)) break;
        for (const Element level : topology.children()) {
          if (!level.attribute(selector) || !is_target(level, name, node)) continue;
          levels_[name].emplace(level.attribute("index").as_int(), level);
          used.insert(level);
        }
      }
    }
    for (const Element level : topology.children()) {
      if (!used.contains(level)) cib_.omit(level, notice::import_element(level.name()));
    }
  }

  // Returns the plug of each node that the device fences. It is empty if it is not mapped.
  std::map<std::string, std::string> take_targets(const std::string& id, Primitive& primitive) {
    std::map<std::string, std::string> plugs;
    Settings& parameters = primitive.parameters;
    for (const auto& node : split_at(parameters.take("pcmk_host_list"), " ,;\t")) plugs[node];
    for (const auto& entry : split_at(parameters.take("pcmk_host_map"), " ;\t")) {
      const auto end = entry.find_first_of(":=");
      std::string& plug = plugs[entry.substr(0, end)];
      if (end != entry.npos) plug = entry.substr(end + 1);
      std::erase(plug, '\\');
    }
    if (primitive.type == kIpmiPlugin) {
      for (const auto& node : split_at(parameters.take("hostname"), " ,")) plugs[node];
    }
    parameters.take_if("pcmk_host_check", "static-list");
    if (plugs.empty()) {
      for (const auto& [node, levels] : levels_) {
        for (const auto& [index, level] : levels) {
          if (std::ranges::count(devices_of(level), id) != 0) plugs[node];
        }
      }
    }
    std::erase_if(plugs, [&](const auto& target) {
      if (cib_.nodes.contains(target.first)) return false;
      cib_.omit(primitive.element, notice::import_fence_unknown_node(target.first));
      return true;
    });
    return plugs;
  }

  FenceDevice take_device(Primitive& primitive) {
    Settings& parameters = primitive.parameters;
    FenceDevice device{.description = description_of(primitive.element)};
    const auto reboot = parameters.take("pcmk_reboot_timeout", parse_timeout);
    device.timeout =
        parameters.take("pcmk_off_timeout", parse_timeout).value_or(reboot.value_or(timeout_));
    device.secrets = extract_secrets(cib_, primitive, out_);
    for (const auto& [name, pair] : std::map(parameters.pairs)) {
      const std::string value = parameters.peek(name);
      // clusterd chooses the action, and has its own delay against fence races.
      const bool skipped = name.starts_with("pcmk_") || name == "provides" || name == "delay" ||
                           name == "stonith-timeout" || (name == "method" && value == "cycle");
      if (skipped || value.empty() || check_fence_option(name, value)) continue;
      if (!is_confidential_option(name, value)) device.options[name] = parameters.take(name);
    }
    return device;
  }

  static bool has_ipmi_equivalent(const Primitive& primitive) {
    const std::string interface = primitive.parameters.peek("interface");
    return primitive.type == kIpmiPlugin && !primitive.parameters.peek("ipaddr").empty() &&
           (interface.empty() || interface == "lan" || interface == "lanplus");
  }

  // Like take_device(), but returns the options under the names that fence_ipmilan has for them.
  FenceDevice take_ipmi_device(Primitive& primitive) {
    static const std::map<std::string, std::string> kNames{{"ipaddr", "ip"},
                                                           {"userid", "username"},
                                                           {"passwd", "password"},
                                                           {"priv", "privlvl"},
                                                           {"ipmitool", "ipmitool_path"}};
    Settings& parameters = primitive.parameters;
    const bool lanplus = parameters.take("interface") == "lanplus";
    const bool in_file = parameters.take("passwd_method") == "file";
    for (const auto& [from, to] : kNames) {
      if (const auto pair = parameters.pairs.extract(from)) parameters.pairs[to] = pair.mapped();
    }
    FenceDevice device = take_device(primitive);
    if (lanplus) device.options["lanplus"] = "1";
    if (in_file && device.secrets.contains("password")) {
      const std::string& path = device.secrets.at("password");
      out_.secrets.at(path.substr(path.rfind('/') + 1)).clear();
      cib_.omit(primitive.element, notice::import_secret_in_file(path));
    }
    return device;
  }

  // An agent ignores unknown options, and accepts '-' for '_' and a choice in any letter case. A
  // CIB that works can therefore have options that `apply` would reject.
  void normalize_options(FenceDevice& device, Element element, const std::string& metadata) {
    const auto known = config::list_agent_options(metadata);
    if (known.empty()) return;
    for (auto* values : {&device.options, &device.secrets}) {
      for (const auto& [name, value] : std::exchange(*values, {})) {
        std::string spelling = name;
        if (!known.contains(name)) std::ranges::replace(spelling, '-', '_');
        if (const auto option = known.find(spelling); option != known.end()) {
          const std::string lower = lower_ascii(value);
          (*values)[spelling] = option->second.contains(lower) ? lower : value;
        } else {
          cib_.omit(element, notice::import_fence_option(device.agent, name));
        }
      }
    }
  }

  // Returns the option that selects the node, or an empty string if the options already do.
  static std::string plug_option(const FenceDevice& device, const std::string& argument,
                                 const std::string& metadata) {
    const auto has = [&](const std::string& name) { return device.options.contains(name); };
    if (!argument.empty()) return argument == "none" || has(argument) ? "" : argument;
    if (has("plug") || has("port")) return "";
    if (metadata.find("name=\"port_as_ip\"") != metadata.npos) {
      return has("ip") || has("ipaddr") ? "" : "ip";
    }
    return metadata.empty() || metadata.find("name=\"plug\"") != metadata.npos ? "plug" : "";
  }

  void read_stonith(const std::string& id, Primitive& primitive) {
    const Element element = primitive.element;
    const bool replaced = has_ipmi_equivalent(primitive);
    const std::string agent = replaced ? "fence_ipmilan" : primitive.type;
    if (!is_name(agent) || !agent.starts_with("fence_")) {
      return cib_.omit(element, notice::import_fence_agent(agent, ""));
    }
    if (lower_ascii(primitive.meta.peek("target-role")) == "stopped") {
      return cib_.omit(element, notice::import_fence_disabled());
    }
    if (!metadata_.contains(agent)) {
      const auto result = agent::agent_metadata(agent);
      metadata_[agent] = result ? result.value() : "";
    }
    const std::string& metadata = metadata_.at(agent);
    if (metadata.empty()) cib_.omit(element, notice::import_fence_unchecked(agent));
    const auto plugs = take_targets(id, primitive);
    const std::string argument = primitive.parameters.take("pcmk_host_argument");
    FenceDevice common = replaced ? take_ipmi_device(primitive) : take_device(primitive);
    common.agent = agent;
    normalize_options(common, element, metadata);
    const std::string option = replaced ? "" : plug_option(common, argument, metadata);
    Stonith stonith{element};
    for (const auto& [node, plug] : plugs) {
      FenceDevice& device = stonith.by_node[node] = common;
      if (!option.empty()) device.options[option] = plug.empty() ? node : plug;
      config::ConfigErrors errors;
      if (!metadata.empty()) config::check_agent_options(id, device, metadata, {}, errors);
      if (errors.empty()) continue;
      return cib_.omit(element, notice::import_fence_agent(agent, errors.front().message));
    }
    if (plugs.empty() || (plugs.size() > 1 && option.empty())) {
      return cib_.omit(element, notice::import_fence_targets());
    }
    if (replaced) cib_.omit(element, notice::import_fence_replaced(kIpmiPlugin, agent));
    // A fence device does not run on a node, so these have no meaning.
    for (const char* name : {"target-role", "resource-stickiness", "migration-threshold",
                             "priority", "allow-migrate"}) {
      primitive.meta.take(name);
    }
    cib_.omit_remaining(primitive, {"start", "stop", "monitor"});
    stoniths_[id] = std::move(stonith);
  }

  void assign_devices(const std::string& node) {
    const auto serves = [&](const std::string& id) {
      return stoniths_.contains(id) && stoniths_.at(id).by_node.contains(node);
    };
    std::vector<Ids> levels;
    for (const auto& [index, level] : levels_[node]) {
      // A part of a level, such as one of two power supplies, would confirm a running node as off.
      const Ids ids = devices_of(level);
      const auto missing = std::ranges::find_if_not(ids, serves);
      if (missing == ids.end()) levels.push_back(ids);
      if (missing != ids.end()) cib_.omit(level, notice::import_fence_level(node, *missing));
    }
    auto& devices = out_.declarations.fence_devices;
    for (const auto& [id, stonith] : stoniths_) {
      if (!serves(id)) continue;
      if (levels_[node].empty()) levels.push_back({id});
      const std::string name =
          unused_name(stonith.by_node.size() == 1 ? id : id + "-" + node, devices);
      for (Ids& level : levels) {
        if (std::ranges::count(level, id) == 0) continue;
        devices[name] = stonith.by_node.at(node);
        names_[{id, node}] = name;
      }
      if (!devices.contains(name)) {
        cib_.omit(stonith.element, notice::import_fence_not_in_level(node));
      }
    }
    for (Ids& level : levels) {
      for (std::string& id : level) id = names_.at({id, node});
    }
    out_.declarations.nodes.at(node).fencing = levels;
  }

  bool is_used(const std::string& secret) const {
    for (const auto& [name, device] : out_.declarations.fence_devices) {
      for (const auto& [option, path] : device.secrets) {
        if (path.ends_with("/" + secret)) return true;
      }
    }
    return false;
  }

  Cib& cib_;
  Translation& out_;
  Duration timeout_{};
  std::map<std::string, std::multimap<int, Element>> levels_;  // by node and index
  std::map<std::string, std::string> metadata_;                // empty if the agent failed
  std::map<std::string, Stonith> stoniths_;
  std::map<std::pair<std::string, std::string>, std::string> names_;  // by resource and node
};

}  // namespace

std::map<std::string, std::string> extract_secrets(Cib& cib, Primitive& primitive,
                                                   Translation& out) {
  std::map<std::string, std::string> paths;
  for (const auto& [name, pair] : std::map(primitive.parameters.pairs)) {
    const std::string value = primitive.parameters.peek(name);
    const bool external = value == "lrm://";
    // Mount options, for example, can contain a password.
    const bool embedded = primitive.standard != "stonith" &&
                          matches_pattern("(pass(word|wd)?|secret)=", lower_ascii(value));
    if (value.empty() || !(external || embedded || is_secret_option(name, value))) continue;
    const std::string file =
        unused_name(attribute(primitive.element, "id") + "-" + name, out.secrets);
    paths[name] = "/etc/clusterd/secrets/" + file;
    out.secrets[file] = external ? "" : value + "\n";
    if (external) cib.omit(pair, notice::import_secret_external(name, paths[name]));
    primitive.parameters.take(name);
  }
  return paths;
}

void translate_fencing(Cib& cib, Translation& out) {
  FencingTranslator(cib, out).run();
}

}  // namespace clusterd::ctl::pacemaker
