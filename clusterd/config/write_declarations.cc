#include "clusterd/config/write_declarations.h"

#include <yaml-cpp/yaml.h>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/model/config/quantity.h"
#include "clusterd/model/config/sections.h"

namespace clusterd::config {
namespace {

// `into` must already be a mapping, because a copy of an undefined Node does not alias it.
void put_dotted(YAML::Node into, const std::string& path, const YAML::Node& value) {
  const std::size_t dot = path.find('.');
  if (dot == std::string::npos) {
    into[path] = value;
  } else {
    put_dotted(into[path.substr(0, dot)], path.substr(dot + 1), value);
  }
}

template <class Section>
void put_changed_keys(YAML::Node into, const Section& section);

template <class T>
YAML::Node to_yaml(const T& value, const schema::Format& format = {}) {
  using namespace serialize_detail;
  using YAML::Node;
  if constexpr (std::is_same_v<T, bool> || is_text<T> || std::is_same_v<T, Node>) {
    return Node(value);
  } else if constexpr (std::is_enum_v<T>) {
    return Node(std::string(yaml_value(value)));
  } else if constexpr (std::is_integral_v<T>) {
    return Node(format_quantity(value, format.kind));
  } else if constexpr (std::is_same_v<T, Duration>) {
    return to_yaml(static_cast<std::uint64_t>(value.count()), format);
  } else if constexpr (is_optional<T>::value) {
    return value ? to_yaml(*value, format) : Node(YAML::Null);
  } else if constexpr (is_list<T>::value || is_set<T>::value) {
    if constexpr (is_text<typename T::value_type>) {
      if (format.allows_single && value.size() == 1) return Node(*value.begin());
    }
    Node list(YAML::NodeType::Sequence);
    if (!schema::Section<typename T::value_type>) list.SetStyle(YAML::EmitterStyle::Flow);
    for (const auto& element : value) list.push_back(to_yaml(element, format));
    return list;
  } else {
    Node map(YAML::NodeType::Map);
    if constexpr (is_map<T>::value) {
      // operator[] would search all existing entries.
      for (const auto& [name, element] : value) map.force_insert(name, to_yaml(element, format));
    } else {
      put_changed_keys(map, value);
    }
    if (map.size() == 0) map.SetStyle(YAML::EmitterStyle::Flow);
    return map;
  }
}

template <class Section>
void put_changed_keys(YAML::Node into, const Section& section) {
  const Section defaults;
  schema::for_each_key(section, defaults, [&]<class T>(const auto& key, const T& default_value) {
    if constexpr (!std::is_same_v<T, DomainFacts>) {
      if (key.value == default_value && !key.format.is_required) return;
      put_dotted(into, key.path(), to_yaml(key.value, key.format));
    }
  });
}

std::string emit_yaml(const YAML::Node& root, bool escaped) {
  YAML::Emitter out;
  out.SetNullFormat(YAML::LowerNull);
  if (escaped) {
    out.SetStringFormat(YAML::DoubleQuoted);
    out.SetOutputCharset(YAML::EscapeNonAscii);
  }
  out << root;
  return std::string(out.c_str()) + "\n";
}

std::string yaml_text(const YAML::Node& root) {
  const std::string text = emit_yaml(root, false);
  // yaml-cpp 0.7 escapes a carriage return only in double quotes, and would not read it otherwise.
  // It escapes the characters that reorder text only together with all others outside ASCII.
  return needs_escaping(text) ? emit_yaml(root, true) : text;
}

YAML::Node narrowed_to(const ExportScope& scope, const YAML::Node& root) {
  if (scope.section.empty()) return root;
  YAML::Node section(YAML::NodeType::Map);
  for (const auto& entry : root[scope.section]) {
    if (!scope.names.empty() && !scope.names.contains(entry.first.Scalar())) continue;
    section.force_insert(entry.first, entry.second);
  }
  YAML::Node part;
  part[scope.section] = section;
  return part;
}

}  // namespace

std::map<std::string, std::string> write_declarations(const Configuration& config,
                                                      const ExportScope& scope) {
  std::map<std::string, std::string> files;
  std::map<std::string, YAML::Node> vms;
  // A received plan and its VMs are declared at the other site.
  Configuration own = config;
  std::set<std::string> received;
  for (const auto& [name, plan] : config.recovery_plans) {
    if (!plan.received) continue;
    received.insert(plan.vms.begin(), plan.vms.end());
    own.recovery_plans.erase(name);
  }
  for (const auto& [name, vm] : config.vms) {
    if (received.contains(name)) continue;
    YAML::Node node(YAML::NodeType::Map);
    const auto xml = config.domain_xml.find(vm.domain.xml);
    VmDeclaration written = vm;
    if (vm.hardware.is_set()) {
      written.disk_sizes.clear();
    } else if (xml != config.domain_xml.end()) {
      const std::string file = "domains/" + name + ".xml";
      node["domain"] = file;
      files[file] = xml->second.text();
    }
    put_changed_keys(node, written);
    vms.emplace(name, node);
  }
  YAML::Node root;
  root["cluster"] = to_yaml(config.cluster);
  std::vector<std::pair<std::string, YAML::Node>> last;
  const auto put = [&](const SectionTraits& section, const YAML::Node& objects) {
    if (objects.size() == 0 && section.in_export != InExport::always) return;
    if (section.in_export == InExport::last_if_any) {
      last.emplace_back(section.key, objects);
    } else {
      root[std::string(section.key)] = objects;
    }
  };
  for_each_section([&]<class Map>(const SectionRow<Map>& row) {
    if constexpr (std::is_same_v<Map, VmDeclarations>) {
      put(row, to_yaml(vms));
    } else {
      put(row, to_yaml(own.*row.stored));
    }
  });
  for (const auto& [key, objects] : last) root[key] = objects;
  files["cluster.yaml"] = yaml_text(narrowed_to(scope, root));
  return files;
}

std::string write_vm_declaration(const Declarations& declarations) {
  YAML::Node root;
  root["repositories"] = to_yaml(declarations.repositories);
  root["resources"] = to_yaml(declarations.resources);
  root["profiles"] = to_yaml(declarations.profiles);
  for (const auto& [name, declared] : declarations.vms) {
    VmDeclaration vm = declared;
    // The point has the XML that the guest was running with, whatever its source was.
    if (vm.hardware.is_set()) {
      vm.hardware = {};
      vm.policy.memory.reset();
      vm.policy.vcpus.reset();
    }
    root["vms"][name]["domain"] = "domain.xml";
    put_changed_keys(root["vms"][name], vm);
  }
  return yaml_text(root);
}

}  // namespace clusterd::config
