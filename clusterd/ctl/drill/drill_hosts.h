// What a drill learns from the hosts themselves: through their libvirt, which it reaches as a
// migration does, and from their BMCs.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/ctl/drill/drill_session.h"

namespace clusterd::ctl::drill {

struct HostIdentity {
  std::optional<Uuid> system;  // from SMBIOS, unless libvirtd.conf sets `host_uuid`
  std::string libvirt;         // these two versions are empty if they are unknown
  std::string qemu;
};
using HostTable = std::map<std::string, HostIdentity>;

class DrillHosts {
 public:
  // `config` must outlive this object. `self` is the node of this host.
  DrillHosts(const Configuration& config, std::string self)
      : config_(config), self_(std::move(self)) {}

  // Runs virsh against a node, and returns its output. Fails like host::run_virsh().
  [[nodiscard]] Result<std::string> virsh(const std::string& node,
                                          std::vector<std::string> words) const;
  // Queries these nodes. One that cannot be reached has empty facts.
  [[nodiscard]] HostTable inspect(const std::vector<std::string>& nodes) const;
  // Compares the GUID of a declared device with the hosts, without switching any power.
  [[nodiscard]] StepOutcome identify(const std::string& node, const std::string& device,
                                     const HostTable& hosts) const;

  [[nodiscard]] const Configuration& config() const { return config_; }
  [[nodiscard]] const std::string& self() const { return self_; }

 private:
  const Configuration& config_;
  const std::string self_;
};

}  // namespace clusterd::ctl::drill
