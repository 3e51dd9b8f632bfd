#include "resource-agents/libvirt/inventory/host_capabilities.h"

#include <algorithm>
#include <pugixml.hpp>
#include <sstream>
#include <string_view>
#include <vector>

#include "clusterd/base/text.h"

namespace clusterd::libvirt {
namespace {

std::string trimmed_text(const pugi::xml_node& node) {
  return trimmed(node.text().get());
}

void add_texts(const pugi::xml_node& parent, const char* name, std::set<std::string>& into) {
  for (const auto& node : parent.children(name)) {
    if (std::string text = trimmed_text(node); !text.empty()) into.insert(std::move(text));
  }
}

// Returns a digest that is equal for CPUs between which a guest can migrate without losing a
// feature. The features are sorted, because libvirt's order changes between versions. `maxphysaddr`
// (libvirt 8.7) limits the memory that a guest can address.
Digest features_of(const pugi::xml_node& mode) {
  std::vector<std::string> lines;
  for (const auto& feature : mode.children("feature")) {
    lines.push_back(std::string(feature.attribute("policy").value()) + " " +
                    feature.attribute("name").value());
  }
  const auto address = mode.child("maxphysaddr");
  if (address) {
    lines.push_back(std::string("maxphysaddr ") + address.attribute("mode").value() + " " +
                    address.attribute("bits").value() + " " + address.attribute("limit").value());
  }
  std::sort(lines.begin(), lines.end());
  std::string text;
  for (const std::string& line : lines) text += line + "\n";
  return digest_of(text);
}

void read_host_model(const pugi::xml_node& mode, HostFacts& facts) {
  const std::string model = trimmed_text(mode.child("model"));
  if (model.empty()) return;
  facts.cpu_model = model;
  const std::string vendor = trimmed_text(mode.child("vendor"));
  if (!vendor.empty()) facts.cpu_vendor = vendor;
  facts.cpu_features = features_of(mode);
}

pugi::xml_node host_model_of(const pugi::xml_document& document) {
  return document
      .select_node("/domainCapabilities[arch='x86_64']/cpu/mode[@name='host-model' and model]")
      .node();
}

void apply_features(const pugi::xml_node& cpu, std::set<std::string>& features) {
  for (const auto& feature : cpu.children("feature")) {
    const std::string name = feature.attribute("name").value();
    if (std::string_view(feature.attribute("policy").value()) == "require") {
      features.insert(name);
    } else {
      features.erase(name);
    }
  }
}

}  // namespace

void read_capabilities(const std::string& xml, HostFacts& facts) {
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return;
  const auto capabilities = document.child("capabilities");
  facts.system_uuid =
      Uuid::parse(trimmed_text(capabilities.child("host").child("uuid"))).value_or(Uuid{});
  const auto cpu = capabilities.child("host").child("cpu");
  if (const std::string model = trimmed_text(cpu.child("model")); !model.empty()) {
    facts.cpu_model = model;
  }
  if (const std::string vendor = trimmed_text(cpu.child("vendor")); !vendor.empty()) {
    facts.cpu_vendor = vendor;
  }
  if (const auto signature = cpu.child("signature")) {
    facts.cpu_signature = std::string(signature.attribute("family").value()) + "/" +
                          signature.attribute("model").value();
  }
  facts.address_bits = cpu.child("maxphysaddr").attribute("bits").as_uint(facts.address_bits);
  for (const auto& guest : capabilities.children("guest")) {
    for (const auto& arch : guest.children("arch")) {
      const auto domain = arch.find_child_by_attribute("domain", "type", facts.virt_type.c_str());
      if (!domain) continue;
      add_texts(arch, "machine", facts.machines);
      add_texts(domain, "machine", facts.machines);  // specific to this domain type
    }
  }
}

void read_domain_capabilities(const std::string& xml, HostFacts& facts) {
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return;
  const auto capabilities = document.child("domainCapabilities");
  if (trimmed_text(capabilities.child("domain")) != facts.virt_type) return;
  for (const auto& mode : capabilities.child("cpu").children("mode")) {
    if (std::string_view(mode.attribute("supported").value()) != "yes") continue;
    const std::string_view name = mode.attribute("name").value();
    if (name == "host-model") read_host_model(mode, facts);
    if (name != "custom") continue;
    for (const auto& model : mode.children("model")) {
      if (std::string_view(model.attribute("usable").value()) != "yes") continue;
      if (std::string text = trimmed_text(model); !text.empty()) {
        facts.cpu_models.insert(std::move(text));
      }
    }
  }
}

std::string base_model_query(const std::string& xml) {
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return {};
  const std::string model = trimmed_text(host_model_of(document).child("model"));
  if (model.empty()) return {};
  pugi::xml_document query;
  auto cpu = query.append_child("cpu");
  cpu.append_child("arch").text().set("x86_64");
  cpu.append_child("model").text().set(model.c_str());
  std::ostringstream text;
  cpu.print(text, "", pugi::format_raw);
  return text.str();
}

std::set<std::string> host_model_features(const std::string& xml, const std::string& base_model) {
  pugi::xml_document document;
  pugi::xml_document base;
  if (!document.load_buffer(xml.data(), xml.size()) || !host_model_of(document) ||
      !base.load_buffer(base_model.data(), base_model.size())) {
    return {};
  }
  std::set<std::string> features;
  apply_features(base.child("cpu"), features);
  if (!features.empty()) apply_features(host_model_of(document), features);
  return features;
}

}  // namespace clusterd::libvirt
