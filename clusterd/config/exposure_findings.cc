#include "clusterd/config/exposure_findings.h"

#include <algorithm>
#include <map>
#include <optional>
#include <pugixml.hpp>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/config/node_facts.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/fence_exposure.h"
#include "clusterd/model/config/labels.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/ids.h"
#include "clusterd/notices/fence_exposure.h"
#include "clusterd/notices/mirror_guard.h"

namespace clusterd::config {
namespace {

// ---- Fence devices ----

const FenceDevice* stored_fence_device(const Configuration& stored, const std::string& name) {
  const auto found = stored.fence_devices.find(name);
  return found == stored.fence_devices.end() ? nullptr : &found->second;
}

// Each node has its own copy of the key, so the worst one counts.
std::optional<Notice> answered_exposure(const FenceDevice& device, const NodeFacts& facts) {
  KgInput key = KgInput::any;
  for (const auto& [node, answers] : facts.report.nodes) {
    const auto found = answers.kg_files.find(kg_file_of(device));
    if (found != answers.kg_files.end()) key = std::max(key, found->second);
  }
  return exposed_secret(device, key);
}

// A device that was exposed before stays editable, because fencing may depend on the edit.
void add_fence_findings(const Configuration& stored, const Configuration& next,
                        const NodeFacts& facts, bool restores, std::vector<Finding>& findings) {
  for (const auto& [name, device] : next.fence_devices) {
    const FenceDevice* before = stored_fence_device(stored, name);
    if (before != nullptr && *before == device) continue;
    const auto reason = answered_exposure(device, facts);
    if (!reason) continue;
    const bool has_existed = restores || (before != nullptr && answered_exposure(*before, facts));
    findings.push_back({"fence_devices." + name, notice::config_fence_secret_exposed(*reason),
                        has_existed ? Severity::warning : Severity::error});
  }
}

// ---- Mirrors ----

struct DeclaredInterface {
  std::string source;  // a libvirt network, a bridge, the device below a macvtap, or a tap
  bool is_network = false;
  bool is_filterable = false;  // on a Linux bridge, it would be a tap with libvirt's own name
  bool has_vlan = false;
};

DeclaredInterface read_declared_interface(const pugi::xml_node& element) {
  const pugi::xml_node source = element.child("source");
  const std::string_view type = element.attribute("type").value();
  const std::string target = element.child("target").attribute("dev").value();
  DeclaredInterface interface{.is_network = type == "network",
                              .has_vlan = !element.child("vlan").empty()};
  if (type == "network" || type == "bridge") {
    interface.source = source.attribute(interface.is_network ? "network" : "bridge").value();
    interface.is_filterable = target.empty() || target.starts_with("vnet");
  } else if (type == "direct") {
    interface.source = source.attribute("dev").value();
  } else if (type == "ethernet") {
    interface.source = target;
  }
  return interface;
}

std::vector<DeclaredInterface> declared_interfaces(const Configuration& config,
                                                   const VmDeclaration& vm) {
  std::vector<DeclaredInterface> interfaces;
  const auto xml = config.domain_xml.find(vm.domain.xml);
  pugi::xml_document document;
  // The loader reports invalid XML.
  if (xml == config.domain_xml.end() || !document.load_string(xml->second.text().c_str())) {
    return interfaces;
  }
  for (const auto& element : document.child("domain").child("devices").children("interface")) {
    interfaces.push_back(read_declared_interface(element));
  }
  return interfaces;
}

bool escapes_filter(const DeclaredInterface& interface, const LinkAnswer& link) {
  if (interface.is_network && link.macvtap_networks.contains(interface.source)) return true;
  const auto& attached = interface.is_network ? link.bridge_networks : link.devices;
  return attached.contains(interface.source) && !(interface.is_filterable && link.is_bridged);
}

// By address, the name of one mirror that uses it.
using MirrorAddresses = std::map<std::string, std::string>;

MirrorAddresses addresses_of_mirrors(const Configuration& config) {
  MirrorAddresses addresses;
  for (const auto& [name, mirror] : config.mirrors) {
    for (const std::string& node : mirror.nodes) {
      addresses.emplace(mirror_address(config, mirror, node), name);
    }
  }
  addresses.erase("");
  return addresses;
}

// The interfaces that a change may newly put on the network of a mirror.
class MirrorReview {
 public:
  MirrorReview(const Configuration& stored, const Configuration& next)
      : stored_(stored),
        next_(next),
        before_(addresses_of_mirrors(stored)),
        after_(addresses_of_mirrors(next)) {
    if (after_.empty()) return;
    for (const auto& [name, vm] : stored.vms) stored_vms_[vm.domain.uuid] = &vm;
    const bool has_new_address =
        std::ranges::any_of(after_, [&](const auto& one) { return !before_.contains(one.first); });
    for (const auto& [name, vm] : next.vms) {
      const VmDeclaration* old = stored_vm(vm);
      if (has_new_address || old == nullptr || old->domain.xml != vm.domain.xml) {
        suspects_.push_back(name);
      }
    }
  }

  void ask(std::set<std::string>& addresses) const {
    if (suspects_.empty()) return;
    for (const MirrorAddresses* some : {&after_, &before_}) {
      for (const auto& [address, mirror] : *some) {
        if (addresses.size() < kMaxAskedAddresses) addresses.insert(address);
      }
    }
  }

  void add_findings(const NodeFacts& facts, bool restores, std::vector<Finding>& findings) const {
    for (const std::string& name : suspects_) {
      const VmDeclaration& vm = next_.vms.at(name);
      const VmDeclaration* old = stored_vm(vm);
      const Exposures known =
          old != nullptr ? exposures(stored_, before_, *old, facts) : Exposures();
      const bool has_worked = restores || (old == nullptr && is_running_domain(facts.report, name));
      for (const auto& [source, found] : exposures(next_, after_, vm, facts)) {
        if (known.contains(source)) continue;
        // Only the switch knows whether a VLAN leads to the mirror.
        findings.push_back(
            {"vms." + name + (vm.hardware.is_set() ? ".networks" : ".domain"),
             notice::config_mirror_exposed(found.mirror, found.node,
                                           notice::mirror_guest_unfiltered(name, source)),
             has_worked || found.has_vlan ? Severity::warning : Severity::error});
      }
    }
  }

 private:
  struct Exposure {
    std::string mirror;
    std::string node;
    bool has_vlan = false;
  };
  using Exposures = std::map<std::string, Exposure>;  // by DeclaredInterface::source

  [[nodiscard]] const VmDeclaration* stored_vm(const VmDeclaration& vm) const {
    const auto found = stored_vms_.find(vm.domain.uuid);
    return found == stored_vms_.end() ? nullptr : found->second;
  }

  static Exposures exposures(const Configuration& config, const MirrorAddresses& addresses,
                             const VmDeclaration& vm, const NodeFacts& facts) {
    Exposures found;
    const std::vector<DeclaredInterface> interfaces = declared_interfaces(config, vm);
    const ResolvedVm rules = resolve(config, vm);
    for (const auto& [node, answers] : facts.report.nodes) {
      const auto* declared = config.nodes.contains(node) ? &config.nodes.at(node) : nullptr;
      if (!rules_permit(rules.placement, node, declared)) continue;
      for (const auto& [address, link] : answers.links) {
        for (const DeclaredInterface& interface : interfaces) {
          if (!addresses.contains(address) || !escapes_filter(interface, link)) continue;
          Exposure first{addresses.at(address), node, true};
          Exposure& one = found.try_emplace(interface.source, std::move(first)).first->second;
          one.has_vlan = one.has_vlan && interface.has_vlan;
        }
      }
    }
    return found;
  }

  const Configuration& stored_;
  const Configuration& next_;
  const MirrorAddresses before_;
  const MirrorAddresses after_;
  std::map<VmId, const VmDeclaration*> stored_vms_;  // by UUID, so that a renamed VM is not new
  std::vector<std::string> suspects_;
};

}  // namespace

void add_exposure_questions(const Configuration& stored, const Configuration& next,
                            Questions& questions) {
  MirrorReview(stored, next).ask(questions.addresses);
  for (const auto& [name, device] : next.fence_devices) {
    const FenceDevice* before = stored_fence_device(stored, name);
    if (before != nullptr && *before == device) continue;
    for (const FenceDevice* one : {&device, before}) {
      const std::string file = one != nullptr ? kg_file_of(*one) : "";
      if (!file.empty() && questions.kg_files.size() < kMaxAskedKeys) {
        questions.kg_files.insert(file);
      }
    }
  }
}

std::vector<Finding> exposure_findings(const Configuration& stored, const Configuration& next,
                                       const NodeFacts& facts, bool restores) {
  std::vector<Finding> findings;
  add_fence_findings(stored, next, facts, restores, findings);
  if (!facts.asked.addresses.empty()) {
    MirrorReview(stored, next).add_findings(facts, restores, findings);
  }
  return findings;
}

}  // namespace clusterd::config
