#include "clusterd/codec/json_config.h"

#include <algorithm>
#include <array>
#include <functional>
#include <nlohmann/json.hpp>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/serialize.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/config/inherited_keys.h"
#include "clusterd/model/config/quantity.h"
#include "clusterd/model/config/vm_renames.h"

namespace clusterd {
namespace {

// This type sorts its keys, so a comparison does not depend on the order in a file.
using SortedJson = nlohmann::json;

// Marks a value as confidential. It still takes part in comparisons, and dump() replaces it. JSON
// text has no binary type, so no other value can be mistaken for one of these.
SortedJson confidential(const SortedJson& value) {
  return SortedJson::binary(SortedJson::to_cbor(value));
}

void hide_confidential(SortedJson& json) {
  if (json.is_binary()) json = "[hidden]";
  if (!json.is_structured()) return;
  for (SortedJson& member : json) hide_confidential(member);
}

template <class T>
SortedJson config_json(const T& value, schema::Kind kind = schema::Kind::implied);

SortedJson config_json(const DomainFacts& domain, schema::Kind) {
  return {{"uuid", domain.uuid.str()},
          {"memory", format_quantity(domain.size.memory, schema::Kind::size)},
          {"vcpus", domain.size.vcpus},
          {"machine", domain.machine},
          {"macs", macs_of(domain.devices)},
          {"disks", exclusive_disks(domain.devices)},
          {"xml", confidential(domain.xml.value)},
          {"virt_type", domain.virt_type},
          {"cpu",
           {{"mode", yaml_value(domain.cpu.mode)},
            {"model", domain.cpu.model},
            {"vendor", domain.cpu.vendor},
            {"checked", domain.cpu.checked}}}};
}

void put_key(SortedJson& section, const std::string& path, const schema::Format& format,
             SortedJson value) {
  const bool is_unset = value.is_string() ? value.get_ref<const std::string&>().empty()
                                          : value.is_null() && !format.is_nullable;
  if (is_unset) return;
  std::string pointer = "/" + path;
  std::replace(pointer.begin(), pointer.end(), '.', '/');
  const bool hide = format.is_confidential && !value.empty();
  section[SortedJson::json_pointer(pointer)] = hide ? confidential(value) : std::move(value);
}

template <class T>
SortedJson config_json(const T& value, schema::Kind kind) {
  using namespace serialize_detail;
  if constexpr (std::is_enum_v<T>) {
    return yaml_value(value);
  } else if constexpr (std::is_same_v<T, Duration>) {
    return format_quantity(static_cast<std::uint64_t>(value.count()), kind);
  } else if constexpr (std::is_integral_v<T> && !std::is_same_v<T, bool>) {
    if (kind == schema::Kind::count) return value;
    if (kind == schema::Kind::factor) return static_cast<double>(value) / 1000;
    return format_quantity(value, kind);
  } else if constexpr (is_optional<T>::value) {
    return value ? config_json(*value, kind) : SortedJson();
  } else if constexpr (is_map<T>::value) {
    SortedJson json = SortedJson::object();
    for (const auto& [name, element] : value) json[name] = config_json(element, kind);
    return json;
  } else if constexpr (is_container<T>) {
    SortedJson json = SortedJson::array();
    for (const auto& element : value) json.push_back(config_json(element, kind));
    return json;
  } else if constexpr (schema::Section<T>) {
    SortedJson json = SortedJson::object();
    schema::for_each_key(value, [&](const auto& key) {
      put_key(json, key.path(), key.format, config_json(key.value, key.format.kind));
    });
    if constexpr (std::is_same_v<T, VmPolicy>) {
      const SortedJson hardware = config_json(value.hardware);
      for (const auto& key : hardware.items()) {
        if (!key.value().empty()) json[key.key()] = key.value();
      }
    }
    if constexpr (std::is_same_v<T, VmDeclaration>) {
      for (const std::string& path : value.inherited) {
        if (is_from_profile(path)) json["inherited"].push_back(path);
      }
    }
    if constexpr (std::is_same_v<T, RecoveryPlan>) {
      if (value.received) json["received"] = true;
    }
    if constexpr (std::is_same_v<T, FenceDevice>) {
      for (const auto& [name, option] : value.options) {
        if (is_confidential_option(name, option)) json["options"][name] = confidential(option);
      }
    }
    return json;
  } else {
    return value;
  }
}

std::string dump_redacted(SortedJson json) {
  hide_confidential(json);
  return json.dump(-1, ' ', false, SortedJson::error_handler_t::replace);
}

// Like dump_redacted() for an object with the member `key`, but `append` writes the text of its
// value. A tree for all VMs would take twenty times the memory of its text.
std::string dump_with_member(SortedJson object, const std::string& key,
                             const std::function<void(std::string&)>& append) {
  object[key] = nullptr;
  std::string text = "{";
  for (const auto& member : object.items()) {
    if (text.size() > 1) text += ',';
    text += dump_redacted(member.key()) + ":";
    if (member.key() == key) {
      append(text);
    } else {
      text += dump_redacted(std::move(member.value()));
    }
  }
  text += '}';
  return text;
}

// Returns the items of a list of probes by their names, and the members of an object unchanged.
SortedJson members_by_name(const SortedJson& json) {
  if (json.is_object()) return json;
  SortedJson members = SortedJson::object();
  for (const SortedJson& item : json) members[item.at("name").get<std::string>()] = item;
  return members;
}

// Returns whether both are lists of probes, and the probes that both contain have the same order.
bool are_comparable_by_name(const SortedJson& before, const SortedJson& after) {
  const auto has_names = [](const SortedJson& list) {
    return list.is_array() && std::all_of(list.begin(), list.end(), [](const SortedJson& item) {
             return item.contains("name");
           });
  };
  if (!has_names(before) || !has_names(after)) return false;
  const auto common_names = [](const SortedJson& list, const SortedJson& other) {
    std::vector<std::string> names;
    for (const SortedJson& item : list) names.push_back(item.at("name"));
    std::erase_if(names, [&](const std::string& name) { return !other.contains(name); });
    return names;
  };
  return common_names(before, members_by_name(after)) ==
         common_names(after, members_by_name(before));
}

// The paths are those of findings, such as "vms.web1.health.probes[ssh].timeout". Any other list
// changes as a whole.
void append_changes(SortedJson& changes, const std::string& path, const SortedJson& before,
                    const SortedJson& after) {
  if (before == after) return;
  const bool is_object = before.is_object() && after.is_object();
  if (!is_object && !are_comparable_by_name(before, after)) {
    changes.push_back({{"op", "replace"}, {"path", path}, {"before", before}, {"after", after}});
    return;
  }
  const auto path_to = [&](const std::string& name) {
    if (!is_object) return path + "[" + name + "]";
    return path.empty() ? name : path + "." + name;
  };
  const SortedJson old_members = members_by_name(before);
  const SortedJson new_members = members_by_name(after);
  for (const auto& [name, value] : old_members.items()) {
    if (new_members.contains(name)) {
      append_changes(changes, path_to(name), value, new_members.at(name));
    } else {
      changes.push_back({{"op", "remove"}, {"path", path_to(name)}, {"before", value}});
    }
  }
  for (const auto& [name, value] : new_members.items()) {
    if (old_members.contains(name)) continue;
    changes.push_back({{"op", "add"}, {"path", path_to(name)}, {"after", value}});
  }
}

// Removes what follows from the keys of a VM without XML, and returns it. The result's members are
// ordered from the most to the least informative.
std::array<SortedJson, 3> take_derived_members(SortedJson& vm) {
  SortedJson inherited = SortedJson::object();
  for (const SortedJson& path : vm["inherited"]) inherited[path.get<std::string>()] = vm["profile"];
  const SortedJson domain = vm.at("domain");
  SortedJson facts = domain;
  facts.erase("xml");
  for (const char* key : {"inherited", "domain", "disk_sizes"}) vm.erase(key);
  return {SortedJson::object({{"inherited", inherited}}), SortedJson::object({{"domain", facts}}),
          SortedJson::object({{"domain", domain}})};
}

// Leaves the keys of a VM without XML. What follows from them stays only if they are the same,
// because a change that lists nothing is not applied.
void reduce_to_keys(SortedJson& before, SortedJson& after) {
  for (const char* key : {"memory", "vcpus"}) {  // they may come from the profile
    if (before.at("domain").at(key) == after.at("domain").at(key)) continue;
    before[key] = before.at("domain").at(key);
    after[key] = after.at("domain").at(key);
  }
  const auto old_derived = take_derived_members(before);
  const auto new_derived = take_derived_members(after);
  for (std::size_t i = 0; i < old_derived.size() && before == after; ++i) {
    before.update(old_derived.at(i));
    after.update(new_derived.at(i));
  }
}

// Appends the changes of one VM. `old` or `now` is null if it is added or removed.
void append_vm_changes(SortedJson& changes, const std::string& name, const std::string& old_name,
                       const VmDeclaration* old, const VmDeclaration* now) {
  const std::string path = "vms." + name;
  if (old == nullptr) {
    return changes.push_back({{"op", "add"}, {"path", path}, {"after", config_json(*now)}});
  }
  if (now == nullptr) {
    return changes.push_back({{"op", "remove"}, {"path", path}, {"before", config_json(*old)}});
  }
  SortedJson before = config_json(*old);
  SortedJson after = config_json(*now);
  if (old_name != name) {
    before["name"] = old_name;
    after["name"] = name;
  }
  if (old->hardware.is_set() && now->hardware.is_set()) reduce_to_keys(before, after);
  append_changes(changes, path, before, after);
}

// Appends [{"op": "add|remove|replace", "path", "before", "after"}], sorted by path. A rename is a
// change of "vms.NEW.name". `complete`, if set, may add members to each change. Only one VM at a
// time is converted to a tree.
void append_changes_between(std::string& text, Configuration before, Configuration after,
                            const std::function<void(SortedJson&)>& complete = {}) {
  const VmRenames renames = renamed_vms(before.vms, after.vms);
  before = with_renamed_keys(std::move(before), renames);
  const VmDeclarations old_vms = std::exchange(before.vms, {});
  const VmDeclarations new_vms = std::exchange(after.vms, {});
  std::vector<std::pair<std::string, std::string>> dumped;  // paths and changes
  SortedJson changes = SortedJson::array();
  const auto dump_changes = [&] {
    for (SortedJson& change : changes) {
      if (complete) complete(change);
      std::string path = change.at("path").get<std::string>();
      dumped.emplace_back(std::move(path), dump_redacted(std::move(change)));
    }
    changes.clear();
  };
  append_changes(changes, "", config_json(before), config_json(after));
  dump_changes();
  std::set<std::string> renamed;
  for (const auto& [from, to] : renames) {
    renamed.insert(to);
    append_vm_changes(changes, to, from, &old_vms.at(to), &new_vms.at(to));
    dump_changes();
  }
  for_each_difference(old_vms, new_vms, [&](const std::string& name, auto* old, auto* now) {
    if (renamed.contains(name)) return;
    append_vm_changes(changes, name, name, old, now);
    dump_changes();
  });
  std::stable_sort(dumped.begin(), dumped.end(),
                   [](const auto& a, const auto& b) { return a.first < b.first; });
  text += '[';
  for (const auto& [path, change] : dumped) {
    if (text.back() != '[') text += ',';
    text += change;
  }
  text += ']';
}

}  // namespace

std::string configuration_json(const Configuration& config) {
  Configuration others = config;
  others.vms.clear();
  SortedJson json = config_json(others);
  json["version"] = config.version.value;
  return dump_with_member(std::move(json), "vms", [&](std::string& text) {
    text += '{';
    for (const auto& [name, vm] : config.vms) {
      if (text.back() != '{') text += ',';
      text += dump_redacted(name) + ":" + dump_redacted(config_json(vm));
    }
    text += '}';
  });
}

std::string changes_json(const Configuration& before, const Configuration& after,
                         std::string (*xml_diff)(std::string_view, std::string_view)) {
  const auto text_in = [](const Configuration& config, const VmDeclaration& vm) {
    const auto xml = config.domain_xml.find(vm.domain.xml);
    return xml == config.domain_xml.end() ? std::string() : xml->second.text();
  };
  // The two versions of each VM with another XML, by the path of that change.
  std::map<std::string, std::pair<const VmDeclaration*, const VmDeclaration*>> versions;
  const Configuration renamed = with_renamed_keys(before, renamed_vms(before.vms, after.vms));
  for_each_difference(renamed.vms, after.vms, [&](const std::string& name, auto* old, auto* now) {
    if (old == nullptr || now == nullptr || old->domain.xml == now->domain.xml) return;
    versions["vms." + name + ".domain.xml"] = {old, now};
  });
  std::string text;
  append_changes_between(text, before, after, [&](SortedJson& change) {
    const auto found = versions.find(change.at("path").get<std::string>());
    if (found == versions.end()) return;
    const auto [old, now] = found->second;
    change["diff"] = xml_diff(text_in(before, *old), text_in(after, *now));
  });
  return text;
}

std::string review_json(const Configuration& before, const ConfigurationReview& review) {
  SortedJson json = SortedJson::parse(to_json(review));
  json["version"] = before.version.value;
  return dump_with_member(std::move(json), "changes", [&](std::string& text) {
    append_changes_between(text, before, review.validated.next);
  });
}

std::string credentials_json(const CredentialTable& credentials, CredentialKind kind,
                             ClusterTime date, bool synced) {
  SortedJson list = SortedJson::array();
  for (const auto& [name, one] : credentials) {
    if (one.kind != kind) continue;
    SortedJson& json = list.emplace_back(config_json(one.binding));
    json["name"] = name;
    json["created"] = format_time(one.created);
    json["created_by"] = one.created_by;
    json["expires"] = one.expires ? SortedJson(format_time(*one.expires)) : SortedJson();
    json["expired"] = one.is_expired(date);
  }
  return dump_redacted({{"credentials", list}, {"synced", synced}});
}

}  // namespace clusterd
