#include "clusterd/config/device_findings.h"

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "clusterd/config/node_facts.h"
#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/guest_device_queries.h"
#include "clusterd/notices/mirrors.h"
#include "clusterd/notices/volumes.h"

namespace clusterd::config {
namespace {

struct NewGuestDevice {
  std::string key;  // that declares it
  std::string vm;   // empty for a LUN that no VM uses
};

// A LUN is new again when it gets a VM, because a host may have activated it since its declaration.
std::map<std::string, NewGuestDevice> new_guest_devices(const Configuration& stored,
                                                        const Configuration& next) {
  std::map<std::string, NewGuestDevice> found;
  const std::set<std::string> declared = declared_guest_devices(stored);
  for (const auto& [name, pool] : next.storage) {
    const std::string luns = "storage." + name + ".luns.";
    for (const auto& [lun, path] : pool.luns) {
      if (!declared.contains(path)) found[path] = {luns + lun, ""};
    }
  }
  std::set<std::string> written;
  for (const auto& [name, vm] : stored.vms)
    written.merge(guest_devices_of(stored, vm.domain.devices));
  for (const auto& [name, vm] : next.vms) {
    const std::string key = "vms." + name + (vm.hardware.is_set() ? ".disks" : ".domain");
    for (const std::string& path : guest_devices_of(next, vm.domain.devices)) {
      if (path.starts_with('/') && !written.contains(path)) found[path] = {key, name};
    }
  }
  return found;
}

// By node, the device or else the volume group of each copy.
using CopyPlaces = std::map<std::string, std::string>;

CopyPlaces places_of_copies(const Configuration& config, const std::string& name) {
  CopyPlaces places;
  if (!config.mirrors.contains(name)) return places;
  const auto& mirror = config.mirrors.at(name);
  for (const std::string& node : mirror.nodes) {
    if (mirror.existing.contains(node)) {
      places[node] = mirror.existing.at(node).device;
    } else if (config.nodes.contains(node)) {
      const auto& mirroring = config.nodes.at(node).mirroring;
      if (mirroring) places[node] = mirroring->volume_group;
    }
  }
  return places;
}

// Returns the mirrors that are new, or that get another node or disk.
std::map<std::string, CopyPlaces> new_pairs_of_disks(const Configuration& stored,
                                                     const Configuration& next) {
  std::map<std::string, CopyPlaces> found;
  for (const auto& [name, mirror] : next.mirrors) {
    const CopyPlaces places = places_of_copies(next, name);
    if (places.size() == 2 && places != places_of_copies(stored, name)) found[name] = places;
  }
  return found;
}

DeviceAnswer device_answer(const NodeFacts& facts, const std::string& node,
                           const std::string& device) {
  const auto answers = facts.report.nodes.find(node);
  if (answers == facts.report.nodes.end() || !answers->second.devices.contains(device)) return {};
  return answers->second.devices.at(device);
}

}  // namespace

std::set<std::string> device_questions(const Configuration& stored, const Configuration& next) {
  std::set<std::string> asked;
  for (const auto& [name, places] : new_pairs_of_disks(stored, next)) {
    for (const auto& [node, place] : places) asked.insert(place);
  }
  for (const auto& [path, device] : new_guest_devices(stored, next)) {
    if (asked.size() < kMaxAskedDevices) asked.insert(path);
  }
  return asked;
}

// A node that has not answered checks the same when it follows the change, and raises an alarm.
std::vector<Finding> device_findings(const Configuration& stored, const Configuration& next,
                                     const NodeFacts& facts, bool restores) {
  std::vector<Finding> findings;
  for (const auto& [name, places] : new_pairs_of_disks(stored, next)) {
    const auto& [node, place] = *places.begin();
    const auto& [peer, peer_place] = *places.rbegin();
    const std::uint32_t size = device_answer(facts, node, place).sector_size;
    const std::uint32_t peer_size = device_answer(facts, peer, peer_place).sector_size;
    if (size == 0 || peer_size == 0 || size == peer_size) continue;
    findings.push_back({"mirrors." + name,
                        notice::mirror_sectors_differ(name, node, size, peer, peer_size),
                        restores ? Severity::warning : Severity::error});
  }
  for (const auto& [path, device] : new_guest_devices(stored, next)) {
    const bool has_worked = restores || is_running_domain(facts.report, device.vm);
    for (const auto& [node, answers] : facts.report.nodes) {
      const std::string use = device_answer(facts, node, path).use;
      if (use.empty()) continue;
      findings.push_back({device.key, notice::plan_host_uses_disk(node, path, use),
                          has_worked ? Severity::warning : Severity::error});
    }
  }
  return findings;
}

}  // namespace clusterd::config
