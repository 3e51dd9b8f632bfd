#include "clusterd/config/write_declarations.h"

#include "clusterd/base/serialize.h"
#include "clusterd/config/hardware_defaults.h"
#include "clusterd/config/profile_hardware.h"
#include "clusterd/config/write_yaml.h"
#include "clusterd/model/config/quantity.h"
#include "clusterd/model/config/sections.h"

namespace clusterd::config {
namespace {

YamlNode yaml_node(YamlNode::Kind kind, std::string_view text = {}) {
  YamlNode node;
  node.kind = kind;
  node.text = text;
  return node;
}

YamlNode yaml_map() {
  return yaml_node(YamlNode::Kind::map);
}

YamlNode yaml_scalar(std::string_view text) {
  return yaml_node(YamlNode::Kind::scalar, text);
}

void put_entry(YamlNode& map, std::string_view key, YamlNode value) {
  map.children.push_back(yaml_scalar(key));
  map.children.push_back(std::move(value));
}

void put_dotted(YamlNode& map, std::string_view path, YamlNode value) {
  const std::size_t dot = path.find('.');
  if (dot == path.npos) return put_entry(map, path, std::move(value));
  std::size_t at = 0;
  while (at < map.children.size() && map.children[at].text != path.substr(0, dot)) at += 2;
  if (at == map.children.size()) put_entry(map, path.substr(0, dot), yaml_map());
  put_dotted(map.children[at + 1], path.substr(dot + 1), std::move(value));
}

template <class Section>
void put_changed_keys(YamlNode& map, const Section& section);

template <class T>
YamlNode to_yaml(const T& value, const schema::Format& format = {}) {
  using namespace serialize_detail;
  if constexpr (std::is_same_v<T, bool>) {
    return yaml_scalar(value ? "true" : "false");
  } else if constexpr (is_text<T>) {
    return yaml_scalar(value);
  } else if constexpr (std::is_enum_v<T>) {
    return yaml_scalar(yaml_value(value));
  } else if constexpr (std::is_integral_v<T>) {
    return yaml_scalar(format_quantity(value, format.kind));
  } else if constexpr (std::is_same_v<T, Duration>) {
    return to_yaml(static_cast<std::uint64_t>(value.count()), format);
  } else if constexpr (is_optional<T>::value) {
    return value ? to_yaml(*value, format) : YamlNode();
  } else if constexpr (is_list<T>::value || is_set<T>::value) {
    if constexpr (is_text<typename T::value_type>) {
      if (format.allows_single && value.size() == 1) return yaml_scalar(*value.begin());
    }
    YamlNode list = yaml_node(YamlNode::Kind::list);
    for (const auto& element : value) list.children.push_back(to_yaml(element, format));
    return list;
  } else {
    YamlNode map = yaml_map();
    if constexpr (is_map<T>::value) {
      for (const auto& [name, element] : value) put_entry(map, name, to_yaml(element, format));
    } else {
      put_changed_keys(map, value);
      if constexpr (std::is_same_v<T, VmPolicy>) {
        if (value.hardware) put_changed_keys(map, *value.hardware);
      }
    }
    return map;
  }
}

template <class Section>
void put_changed_keys(YamlNode& map, const Section& section) {
  static const Section defaults{};
  schema::for_each_key(section, defaults, [&]<class T>(const auto& key, const T& default_value) {
    if constexpr (!std::is_same_v<T, DomainFacts>) {
      if (key.value == default_value && !key.format.is_required) return;
      put_dotted(map, key.path(), to_yaml(key.value, key.format));
    }
  });
}

// Returns the keys of a VM, and adds its XML to `files` unless that is generated.
YamlNode vm_to_yaml(const Configuration& config, const std::string& name, VmDeclaration vm,
                    std::map<std::string, std::string>& files) {
  YamlNode node = yaml_map();
  const auto xml = config.domain_xml.find(vm.domain.xml);
  if (vm.hardware.is_set()) {
    vm.disk_sizes.clear();
    if (xml != config.domain_xml.end()) declare_hardware_version(vm.hardware);
  } else if (xml != config.domain_xml.end()) {
    const std::string file = "domains/" + name + ".xml";
    put_entry(node, "domain", yaml_scalar(file));
    files[file] = xml->second.text();
  }
  const std::vector<std::string> empty_keys = remove_inherited_keys(vm);
  put_changed_keys(node, vm);
  for (const std::string& path : empty_keys) {
    const bool is_flag = path.ends_with(".openvswitch");
    put_dotted(node, path, is_flag ? yaml_scalar("false") : yaml_node(YamlNode::Kind::list));
  }
  return node;
}

YamlNode narrowed_to(const ExportScope& scope, YamlNode root) {
  if (scope.section.empty()) return root;
  YamlNode section = yaml_map();
  for (std::size_t at = 0; at < root.children.size(); at += 2) {
    if (root.children[at].text != scope.section) continue;
    std::vector<YamlNode>& entries = root.children[at + 1].children;
    for (std::size_t i = 0; i < entries.size(); i += 2) {
      if (!scope.names.empty() && !scope.names.contains(entries[i].text)) continue;
      put_entry(section, entries[i].text, std::move(entries[i + 1]));
    }
  }
  YamlNode part = yaml_map();
  put_entry(part, scope.section, std::move(section));
  return part;
}

}  // namespace

std::map<std::string, std::string> write_declarations(const Configuration& config,
                                                      const ExportScope& scope) {
  std::map<std::string, std::string> files;
  // A received plan and its VMs are declared at the other site.
  Configuration own = config;
  std::set<std::string> received;
  for (const auto& [name, plan] : config.recovery_plans) {
    if (!plan.received) continue;
    received.insert(plan.vms.begin(), plan.vms.end());
    own.recovery_plans.erase(name);
  }
  YamlNode vms = yaml_map();
  for (const auto& [name, vm] : config.vms) {
    const bool is_wanted =
        scope.section.empty() ||
        (scope.section == "vms" && (scope.names.empty() || scope.names.contains(name)));
    if (is_wanted && !received.contains(name)) {
      put_entry(vms, name, vm_to_yaml(config, name, vm, files));
    }
  }
  YamlNode root = yaml_map();
  put_entry(root, "cluster", to_yaml(config.cluster));
  YamlNode last = yaml_map();
  const auto put = [&](const SectionTraits& section, YamlNode objects) {
    if (objects.children.empty() && section.in_export != InExport::always) return;
    put_entry(section.in_export == InExport::last_if_any ? last : root, section.key,
              std::move(objects));
  };
  for_each_section([&]<class Map>(const SectionRow<Map>& row) {
    if constexpr (std::is_same_v<Map, VmDeclarations>) {
      put(row, std::move(vms));
    } else {
      put(row, to_yaml(own.*row.stored));
    }
  });
  for (YamlNode& node : last.children) root.children.push_back(std::move(node));
  files["cluster.yaml"] = write_yaml(narrowed_to(scope, std::move(root)));
  return files;
}

std::string write_vm_declaration(const Declarations& declarations) {
  YamlNode root = yaml_map();
  put_entry(root, "repositories", to_yaml(declarations.repositories));
  put_entry(root, "resources", to_yaml(declarations.resources));
  auto profiles = declarations.profiles;
  for (auto& [name, profile] : profiles) profile.hardware.reset();  // the point has the XML
  put_entry(root, "profiles", to_yaml(profiles));
  YamlNode vms = yaml_map();
  for (const auto& [name, declared] : declarations.vms) {
    VmDeclaration vm = declared;
    // The point has the XML that the guest was running with, whatever its source was.
    if (vm.hardware.is_set()) {
      vm.hardware = {};
      vm.policy.memory.reset();
      vm.policy.vcpus.reset();
    }
    YamlNode node = yaml_map();
    put_entry(node, "domain", yaml_scalar("domain.xml"));
    put_changed_keys(node, vm);
    put_entry(vms, name, std::move(node));
  }
  put_entry(root, "vms", std::move(vms));
  return write_yaml(root);
}

}  // namespace clusterd::config
