#include "resource-agents/libvirt/files/domain_xml.h"

#include <fmt/core.h>

#include <charconv>
#include <cstring>
#include <pugixml.hpp>
#include <sstream>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/panic_device.h"
#include "clusterd/model/limits.h"

namespace clusterd::libvirt {
namespace {

constexpr const char* kAgentChannel = "org.qemu.guest_agent.0";

pugi::xml_node child_or_new(pugi::xml_node parent, const char* name) {
  const auto child = parent.child(name);
  return child ? child : parent.append_child(name);
}

void set_text(pugi::xml_node parent, const char* name, const std::string& text) {
  child_or_new(parent, name).text().set(text.c_str());
}

// Only clusterd may restart a guest, and it first saves the screen with the panic message.
std::string crash_action(const std::string& declared) {
  return declared.starts_with("coredump") ? "coredump-destroy" : "preserve";
}

// Returns true for <PREFIX:operation> in clusterd's namespace. libvirt prints the namespace
// declaration on the element itself.
bool is_operation(const pugi::xml_node& node) {
  const std::string_view name = node.name();
  const auto colon = name.find(':');
  const std::string_view local = colon == std::string_view::npos ? name : name.substr(colon + 1);
  if (local != "operation") return false;
  std::string attribute = "xmlns";
  if (colon != std::string_view::npos) attribute += ":" + std::string(name.substr(0, colon));
  return std::strcmp(node.attribute(attribute.c_str()).value(), kMetadataNamespace) == 0;
}

std::optional<std::uint64_t> parse_number(const pugi::xml_attribute& attribute) {
  const std::string_view text = attribute.value();
  std::uint64_t value = 0;
  const auto [end, problem] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (problem != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return value;
}

pugi::xml_node write_operation(pugi::xml_node domain, OpId op) {
  auto metadata = child_or_new(domain, "metadata");
  for (auto node = metadata.first_child(); node;) {
    const auto next = node.next_sibling();
    if (is_operation(node)) metadata.remove_child(node);
    node = next;
  }
  auto operation = metadata.append_child("clusterd:operation");
  operation.append_attribute("xmlns:clusterd") = kMetadataNamespace;
  operation.append_attribute("epoch") = std::to_string(op.epoch.value).c_str();
  operation.append_attribute("index") = std::to_string(op.index.value).c_str();
  return operation;
}

// Selects the emulated TPMs whose state libvirt deletes when a transient domain stops.
constexpr const char* kVolatileTpms =
    "/domain/devices/tpm/backend[@type='emulator' and not(@persistent_state='yes')]";

void keep_tpm_state(pugi::xml_document& document) {
  for (const auto& found : document.select_nodes(kVolatileTpms)) {
    found.node().remove_attribute("persistent_state");
    found.node().append_attribute("persistent_state") = "yes";
  }
}

// The threads themselves stay, because <cputune> may name them. The guest sees no difference.
void drop_io_threads(const pugi::xml_document& document) {
  for (const auto& found : document.select_nodes("/domain/devices/*/driver")) {
    found.node().remove_attribute("iothread");
    found.node().remove_child("iothreads");
  }
}

constexpr const char* kDiskActivation = "blockdev-set-active";

// Sets whether libvirt must ignore that QEMU can activate the disks of a paused guest. An older
// libvirt would reject the name of that capability. libvirt always prints the prefix `qemu`.
void hide_disk_activation(pugi::xml_node domain, bool hidden) {
  pugi::xml_node list = domain.child("qemu:capabilities");
  list.remove_child(list.find_child_by_attribute("qemu:del", "capability", kDiskActivation));
  if (!list.first_child()) domain.remove_child(list);
  if (!hidden) return;
  if (!domain.attribute("xmlns:qemu")) {
    domain.append_attribute("xmlns:qemu") = "http://libvirt.org/schemas/domain/qemu/1.0";
  }
  list = child_or_new(domain, "qemu:capabilities");
  list.append_child("qemu:del").append_attribute("capability") = kDiskActivation;
}

std::string xml_text(const pugi::xml_document& document) {
  std::ostringstream out;
  document.save(out, "", pugi::format_raw);
  return out.str();
}

// Converts a libosinfo ID such as "http://debian.org/debian/12" to "debian 12".
std::string os_name(const std::string& id) {
  const auto version = id.rfind('/');
  if (version == std::string::npos || version == 0) return id;
  const auto name = id.rfind('/', version - 1);
  if (name == std::string::npos) return id;
  return id.substr(name + 1, version - name - 1) + " " + id.substr(version + 1);
}

// A serial port has either a <log> element or the type "file".
std::string serial_log_of(const pugi::xml_node& devices) {
  for (const auto& serial : devices.children("serial")) {
    const std::string log = serial.child("log").attribute("file").value();
    if (!log.empty()) return log;
    if (std::strcmp(serial.attribute("type").value(), "file") == 0) {
      return serial.child("source").attribute("path").value();
    }
  }
  return {};
}

}  // namespace

Result<std::string> prepare_domain_xml(const std::string& declared, const StartTag& tag) {
  pugi::xml_document document;
  const auto parsed = document.load_buffer(declared.data(), declared.size());
  if (!parsed) {
    return Error{
        fmt::format("invalid domain XML at byte {}: {}", parsed.offset, parsed.description())};
  }
  auto domain = document.child("domain");
  if (!domain) return Error{"invalid domain XML: the root element is not <domain>"};
  const auto uuid = domain.child("uuid");
  if (uuid && Uuid::parse(trimmed(uuid.text().get())) != tag.vm.uuid) {
    return Error{fmt::format("the domain XML has the UUID {} instead of {}", uuid.text().get(),
                             tag.vm.str())};
  }
  set_text(domain, "uuid", tag.vm.str());
  set_text(domain, "name", tag.name);
  const std::string declared_crash = domain.child("on_crash").text().get();
  // The NUMA cells override <memory>. If only they have grown, the balloon must not undo that.
  domain.remove_child(
      domain.select_node("currentMemory[../cpu/numa/cell and . = ../memory]").node());
  set_text(domain, "on_poweroff", "destroy");
  set_text(domain, "on_reboot", "restart");
  set_text(domain, "on_crash", crash_action(declared_crash));
  if (tag.reports_panics) clusterd::domain::add_panic_device(domain);
  for (const auto& disk : domain.child("devices").children("disk")) {
    auto io = disk.child("driver").attribute("io");
    if (std::strcmp(io.value(), "io_uring") == 0) io.set_value("threads");
  }
  keep_tpm_state(document);
  hide_disk_activation(domain, false);
  if (tag.drops_io_threads) drop_io_threads(document);
  auto operation = write_operation(domain, tag.op);
  operation.append_attribute("generation") = std::to_string(tag.generation.value).c_str();
  if (!tag.images.empty()) operation.append_attribute("images") = tag.images.c_str();
  return xml_text(document);
}

std::string prepare_incoming_xml(const std::string& xml, OpId op, bool activates_early,
                                 bool drops_io_threads) {
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size()) || !document.child("domain")) return {};
  keep_tpm_state(document);
  hide_disk_activation(document.child("domain"), activates_early);
  if (drops_io_threads) drop_io_threads(document);
  write_operation(document.child("domain"), op);
  return xml_text(document);
}

std::string adoptable_xml(const std::string& xml) {
  pugi::xml_document document;
  if (xml.find(kDiskActivation) == std::string::npos || !document.load_string(xml.c_str())) {
    return xml;
  }
  hide_disk_activation(document.child("domain"), false);
  std::ostringstream out;
  document.save(
      out, "  ",
      pugi::format_indent | pugi::format_no_declaration | pugi::format_attribute_single_quote);
  return out.str();
}

bool dumps_core_after(GuestFailure failure, std::string_view xml) {
  const char* query = failure == GuestFailure::panic
                          ? "/domain/on_crash[starts-with(., 'coredump')]"
                          : "/domain/devices/watchdog[@action='dump']";
  pugi::xml_document document;
  return document.load_buffer(xml.data(), xml.size()) && document.select_node(query);
}

bool has_volatile_tpm(std::string_view xml) {
  pugi::xml_document document;
  return document.load_buffer(xml.data(), xml.size()) && document.select_node(kVolatileTpms);
}

DomainFacts read_domain_facts(const std::string& xml) {
  DomainFacts facts;
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return facts;
  const auto domain = document.child("domain");
  facts.emulated = std::strcmp(domain.attribute("type").value(), "qemu") == 0;
  facts.machine =
      sanitize_line(domain.child("os").child("type").attribute("machine").value(), limits::kName);
  if (const auto cpu =
          domain
              .select_node("cpu[@check='full'][topology[@cores > 1 or @threads > 1 or @dies > 1]]")
              .node()) {
    const bool has_flag = !cpu.select_nodes("feature[@name='ht' and @policy='require']").empty();
    facts.core_flag = has_flag ? CoreFlag::present : CoreFlag::absent;
  }
  for (const auto& node : domain.child("metadata").children()) {
    if (!is_operation(node)) continue;
    const auto epoch = parse_number(node.attribute("epoch"));
    const auto index = parse_number(node.attribute("index"));
    if (epoch && index) facts.started_by = OpId{Epoch(*epoch), LogIndex(*index)};
    facts.images = node.attribute("images").value();
  }
  for (const auto& channel : domain.child("devices").children("channel")) {
    const auto target = channel.child("target");
    if (std::strcmp(target.attribute("name").value(), kAgentChannel) != 0) continue;
    facts.agent_connected = std::strcmp(target.attribute("state").value(), "connected") == 0;
  }
  for (const auto& interface : domain.child("devices").children("interface")) {
    const std::string mac = interface.child("mac").attribute("address").value();
    if (!mac.empty()) facts.macs.insert(lower_ascii(mac));
  }
  for (const auto& disk : domain.child("devices").children("disk")) {
    const std::string name = disk.child("target").attribute("dev").value();
    if (!name.empty()) facts.disks.push_back(name);
  }
  facts.serial_log = serial_log_of(domain.child("devices"));
  return facts;
}

UndeclaredDomain read_undeclared_domain(const std::string& xml) {
  UndeclaredDomain found;
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return found;
  const auto domain = document.child("domain");
  found.name = domain.child("name").text().get();
  found.size = clusterd::domain::read(xml).facts.size;
  const auto is_os = [](const pugi::xml_node& node) {
    return std::string_view(node.name()).ends_with(":os");
  };
  found.os = os_name(domain.child("metadata").find_node(is_os).attribute("id").value());
  return found;
}

}  // namespace clusterd::libvirt
