#include "clusterd/codec/json_vm_declaration.h"

#include <nlohmann/json.hpp>

#include "clusterd/codec/json_nullable.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/model/config/resolve.h"

namespace clusterd {
namespace {

using nlohmann::ordered_json;

ordered_json declared_disk_json(const std::string& target, const DeviceFacts& disk) {
  const bool read_only = disk.writes.empty();
  const std::string source = read_only && !disk.reads.empty() ? disk.reads.front() : disk.writes;
  // The query of a URL may contain an access token.
  return {{"target", target},
          {"source", nullable(source.substr(0, source.find('?')))},
          {"read_only", read_only},
          {"shareable", disk.shareable}};
}

ordered_json declared_interface_json(const std::string& mac, const DeviceFacts& interface) {
  std::string network;
  for (const Need& need : interface.needs) {
    if (need.kind == NeedKind::bridge || need.kind == NeedKind::host_interface ||
        need.kind == NeedKind::network) {
      network = need.name;
    }
  }
  return {{"mac", mac}, {"network", nullable(network)}};
}

ordered_json declared_checks_json(const HealthPolicy& health) {
  ordered_json checks = ordered_json::array();
  const auto add = [&](const auto& check, std::string_view name, std::string_view kind,
                       std::uint16_t port) {
    checks.push_back({{"name", name},
                      {"kind", kind},
                      {"port", port == 0 ? ordered_json() : ordered_json(port)},
                      {"interval_ms", check.interval.count()},
                      {"failure_threshold", check.failure_threshold}});
  };
  if (health.guest_agent) add(*health.guest_agent, "guest_agent", "guest_agent", 0);
  for (const Probe& probe : health.probes)
    add(probe, probe.name, yaml_value(probe.kind), probe.port);
  return checks;
}

ordered_json vm_declaration_json(const Configuration& config, const VmDeclaration& vm) {
  ordered_json disks = ordered_json::array();
  ordered_json interfaces = ordered_json::array();
  for (const auto& [key, device] : vm.domain.devices) {
    if (key.starts_with(kDiskKey)) {
      disks.push_back(declared_disk_json(key.substr(kDiskKey.size()), device));
    } else if (key.starts_with(kInterfaceKey)) {
      interfaces.push_back(declared_interface_json(key.substr(kInterfaceKey.size()), device));
    }
  }
  const ResolvedVm resolved = resolve(config, vm);
  const HealthPolicy& health = resolved.health;
  return {{"disks", disks},
          {"interfaces", interfaces},
          {"address", nullable(health.address)},
          {"checks", declared_checks_json(health)},
          {"on_unhealthy", yaml_value(health.on_unhealthy)},
          {"description", nullable(resolved.description.value_or(""))},
          {"labels", resolved.labels}};
}

}  // namespace

std::string explanation_json(const ExplainReport& report, const Configuration& config) {
  ordered_json json = ordered_json::parse(to_json(report));
  const auto vm = config.vms.find(report.vm.name);
  json["declaration"] =
      vm == config.vms.end() ? ordered_json() : vm_declaration_json(config, vm->second);
  return json.dump(-1, ' ', false, ordered_json::error_handler_t::replace);
}

}  // namespace clusterd
