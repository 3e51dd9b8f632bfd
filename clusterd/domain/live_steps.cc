#include "clusterd/domain/live_steps.h"

#include <algorithm>
#include <map>
#include <set>
#include <sstream>

#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/source.h"
#include "clusterd/domain/values.h"

namespace clusterd::domain {
namespace {

using LiveSteps = std::vector<LiveStep>;

LiveStep device_step(LiveStep::Kind kind, const pugi::xml_node& element) {
  std::ostringstream xml;
  element.print(xml, "", pugi::format_raw);
  return {kind, xml.str()};
}

// Returns the bytes of each NUMA cell, with its added modules.
std::map<std::uint64_t, std::uint64_t> cell_sizes(const pugi::xml_node& domain) {
  std::map<std::uint64_t, std::uint64_t> sizes;
  for (const auto& cell : domain.child("cpu").child("numa").children("cell")) {
    const std::uint64_t id = cell.attribute("id").as_ullong(sizes.size());
    sizes[id] =
        cell.attribute("memory").as_ullong() * unit_bytes(attribute_of(cell, "unit")).value_or(1);
  }
  for (const auto& module : domain.child("devices").children()) {
    if (!is_added_memory(module)) continue;
    sizes[module.child("target").child("node").text().as_ullong()] += memory_module_size(module);
  }
  return sizes;
}

// Gives each cell the whole steps that it lacks, and the first cell the remainder.
LiveSteps add_memory(const pugi::xml_node& live, const pugi::xml_node& declared,
                     std::uint64_t bytes, std::uint64_t step) {
  auto wanted = cell_sizes(declared);
  std::map<std::uint64_t, std::uint64_t> shares;
  for (const auto& [cell, size] : cell_sizes(live)) {
    const std::uint64_t lacking = wanted[cell] - std::min(wanted[cell], size);
    shares[cell] = std::min(bytes, lacking / step * step);
    bytes -= shares[cell];
  }
  shares[0] += bytes;
  std::set<std::string> aliases;
  for (const auto& module : live.child("devices").children("memory")) {
    aliases.insert(attribute_of(module.child("alias"), "name"));
  }
  LiveSteps steps;
  std::size_t number = 0;
  for (const auto& [cell, share] : shares) {
    if (share == 0) continue;
    while (aliases.contains(std::string(kAddedMemoryAlias) + std::to_string(number))) ++number;
    steps.push_back({LiveStep::Kind::attach, added_memory_xml(share, cell, number++)});
  }
  return steps;
}

// The newest modules go first, so that every earlier size can be reached.
Result<LiveSteps> remove_memory(const pugi::xml_node& live, std::uint64_t bytes) {
  LiveSteps steps;
  for (auto module = live.child("devices").last_child(); module;
       module = module.previous_sibling()) {
    if (!is_added_memory(module) || memory_module_size(module) > bytes) continue;
    bytes -= memory_module_size(module);
    steps.push_back(device_step(LiveStep::Kind::detach, module));
  }
  if (bytes != 0) return Error{"memory can only be removed in the amounts in which it was added"};
  return steps;
}

// libvirt would add a missing controller, but not of the declared model.
LiveSteps attach_steps(const pugi::xml_node& live, const pugi::xml_node& device) {
  LiveSteps steps;
  const pugi::xml_node controller = scsi_controller(device.parent(), device);
  const pugi::xml_node target = device.child("target");
  const bool scsi = target.attribute("bus") ? attribute_of(target, "bus") == "scsi"
                                            : attribute_of(target, "dev").starts_with("sd");
  if (scsi && controller && !scsi_controller(live.child("devices"), device)) {
    steps.push_back(device_step(LiveStep::Kind::attach, controller));
  }
  steps.push_back(device_step(LiveStep::Kind::attach, device));
  return steps;
}

}  // namespace

Result<std::vector<LiveStep>> live_steps(const std::string& live, const std::string& declared,
                                         const std::string& key, const DeclaredChange& change) {
  using Kind = LiveStep::Kind;
  pugi::xml_document live_document;
  pugi::xml_document declared_document;
  if (!live_document.load_string(live.c_str()) ||
      !declared_document.load_string(declared.c_str())) {
    return Error{"the domain XML is malformed"};
  }
  const pugi::xml_node now = live_document.child("domain");
  const pugi::xml_node next = declared_document.child("domain");
  const std::string device = device_of_change(key);
  const Signatures signatures = read_signatures(now);
  const DeviceSignature* found = find_device(signatures, device);
  if (change.disk_size == 0 && is_same_device(found, device_or_null(change.to))) return LiveSteps{};
  const bool omitted =
      change.from && change.from->optional && found != nullptr && found->source.empty();
  if (!omitted && !is_same_device(found, device_or_null(change.from))) {
    return Error{"another program has changed " + device};
  }
  const pugi::xml_node current = followed_elements(now)[device];
  if (change.disk_size != 0) {
    const bool raw =
        attribute_of(current.child("driver"), "type") == "raw" && !encryption_of(current);
    return LiveSteps{{raw ? Kind::grow_raw_disk : Kind::grow_disk, device.substr(kDiskKey.size()),
                      change.disk_size}};
  }
  if (!change.to) return LiveSteps{device_step(Kind::detach, current)};
  if (key == kVcpuKey) return LiveSteps{{Kind::set_vcpus, "", change.to->vcpus}};
  if (key == kMemoryKey && found != nullptr) {
    if (found->memory > change.to->memory)
      return remove_memory(now, found->memory - change.to->memory);
    return add_memory(now, next, change.to->memory - found->memory,
                      memory_growth_step(found->minimum));
  }
  const pugi::xml_node wanted = followed_elements(next)[device];
  if (!wanted) return Error{"the declared XML lacks " + device};
  return found == nullptr ? attach_steps(now, wanted)
                          : LiveSteps{device_step(Kind::update, wanted)};
}

}  // namespace clusterd::domain
