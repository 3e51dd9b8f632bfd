#include "clusterd/model/config/resources.h"

#include <algorithm>
#include <map>
#include <set>

#include "clusterd/base/text.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/notices/resources.h"

namespace clusterd {
namespace {

// Returns whether `text` consists of letters, digits and the characters in `others`.
bool is_identifier(std::string_view text, std::string_view others) {
  return !text.empty() && text.front() != '.' && is_plain_text(text, others);
}

PathActivation provides(const OcfResource& resource, std::string_view path) {
  using enum PathActivation;
  if (resource.agent == "ocf:heartbeat:LVM-activate" || resource.agent == "ocf:heartbeat:iscsi") {
    return path.starts_with("/dev/") ? yes : no;
  }
  const auto directory = resource.parameters.find("directory");
  if (resource.agent != "ocf:heartbeat:Filesystem" || directory == resource.parameters.end()) {
    return maybe;
  }
  const std::string& mount = directory->second;
  return path == mount || path.starts_with(mount.ends_with('/') ? mount : mount + "/") ? yes : no;
}

void check_resource(const std::string& path, const OcfResource& resource,
                    std::vector<Finding>& findings) {
  if (!parse_ocf_agent(resource.agent)) {
    findings.push_back({path + ".agent", notice::resource_agent_invalid(resource.agent)});
  }
  for (const auto& [name, value] : resource.parameters) {
    const std::string key = path + ".parameters." + name;
    if (!is_identifier(name, "_")) findings.push_back({key, notice::resource_parameter_invalid()});
    if (is_secret_option(name, value) || resource.secrets.contains(name)) {
      findings.push_back({key, notice::resource_parameter_secret(name)});
    }
  }
  for (const auto& [name, file] : resource.secrets) {
    if (is_identifier(name, "_")) continue;
    findings.push_back({path + ".secrets." + name, notice::resource_parameter_invalid()});
  }
}

void check_resource_list(const Configuration& config, const std::string& path,
                         const VmPolicy& policy, std::vector<Finding>& findings) {
  if (!policy.resources) return;
  std::set<std::string> seen;
  for (const std::string& name : *policy.resources) {
    const std::string key = path + ".resources[" + name + "]";
    if (!config.resources.contains(name)) findings.push_back({key, notice::resource_unknown(name)});
    if (!seen.insert(name).second) findings.push_back({key, notice::resource_repeated(name)});
  }
}

}  // namespace

std::string OcfAgent::path(std::string_view root) const {
  return std::string(root) + "/resource.d/" + provider + "/" + type;
}

std::optional<OcfAgent> parse_ocf_agent(std::string_view name) {
  constexpr std::string_view kClass = "ocf:";
  if (!name.starts_with(kClass)) return std::nullopt;
  name.remove_prefix(kClass.size());
  const std::size_t colon = name.find(':');
  if (colon == name.npos) return std::nullopt;
  OcfAgent agent{std::string(name.substr(0, colon)), std::string(name.substr(colon + 1))};
  if (!is_identifier(agent.provider, "_-.") || !is_identifier(agent.type, "_-."))
    return std::nullopt;
  return agent;
}

const std::vector<std::string>& resources_of(const Configuration& config, const VmDeclaration& vm) {
  static const std::vector<std::string> kNone;
  const auto* names = effective_value(config, vm, &VmPolicy::resources);
  return names == nullptr ? kNone : *names;
}

bool has_exclusive(const Configuration& config, const std::vector<std::string>& names) {
  return std::ranges::any_of(names, [&](const std::string& name) {
    const auto found = config.resources.find(name);
    return found != config.resources.end() && found->second.exclusive;
  });
}

PathActivation path_activation(const Configuration& config, const VmDeclaration& vm,
                               std::string_view path) {
  PathActivation result = PathActivation::no;
  for (const std::string& name : resources_of(config, vm)) {
    const auto found = config.resources.find(name);
    if (found != config.resources.end()) result = std::max(result, provides(found->second, path));
  }
  return result;
}

std::vector<std::pair<std::string, std::string>> resource_partners(const Configuration& config) {
  std::vector<std::pair<std::string, std::string>> pairs;
  if (config.resources.empty()) return pairs;
  std::map<std::string_view, std::string_view> first_users;
  for (const auto& [vm, declaration] : config.vms) {
    for (const std::string& name : resources_of(config, declaration)) {
      const auto resource = config.resources.find(name);
      if (resource == config.resources.end() || !resource->second.exclusive) continue;
      const std::string_view first = first_users.emplace(name, vm).first->second;
      if (first != vm) pairs.emplace_back(vm, first);
    }
  }
  return pairs;
}

bool is_same_resource(const OcfResource& a, const OcfResource& b) {
  return a.agent == b.agent && a.parameters == b.parameters && a.exclusive == b.exclusive;
}

std::vector<Finding> check_resources(const Configuration& config) {
  std::vector<Finding> findings;
  // Two names for one storage would each have their own holder, on different nodes.
  std::map<std::pair<std::string, std::map<std::string, std::string>>, std::string> names;
  for (const auto& [name, resource] : config.resources) {
    check_resource("resources." + name, resource, findings);
    if (resource.parameters.empty()) continue;
    const std::string& first =
        names.emplace(std::pair(resource.agent, resource.parameters), name).first->second;
    if (first != name) findings.push_back({"resources." + name, notice::resource_same_as(first)});
  }
  for (const auto& [name, profile] : config.profiles) {
    check_resource_list(config, "profiles." + name, profile, findings);
  }
  for (const auto& [name, vm] : config.vms) {
    if (vm.policy.resources) check_resource_list(config, "vms." + name, vm.policy, findings);
  }
  return findings;
}

}  // namespace clusterd
