// Checks the needs that libvirt can answer: networks, filters, secrets, volumes and firmware.
#pragma once

#include <libvirt/libvirt.h>

#include <atomic>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "clusterd/model/vm/readiness.h"
#include "resource-agents/readiness/definition_queue.h"
#include "resource-agents/readiness/path_checks.h"

namespace clusterd::readiness {

// Returns why libvirt cannot put a guest into a VLAN of the bridge, or nullopt if it can or need
// not. `devices` is the kernel's directory of interfaces.
[[nodiscard]] std::optional<ResourceResult> check_vlan_support(
    const Need& bridge, const std::string& devices = "/sys/class/net");

// Any thread may call the functions, and they block for as long as libvirt hangs. A process has one
// such object, which it never destroys, because libvirt's event thread refers to it.
class LibvirtChecks {
 public:
  // `changed` is called on another thread after a network, a secret or a pool has changed, and
  // after a reconnection, because events may have been lost.
  LibvirtChecks(std::string uri, std::function<void()> changed);

  // For a volume that is a file or a device, this also stores its path in `volume_path`.
  [[nodiscard]] ResourceResult check(const Need& need, std::string& volume_path);
  // See validate_domain().
  [[nodiscard]] Validation validate(const std::string& name, const DomainDefinition& definition);
  // Returns how often the connection was opened again, as after an upgrade. Does not block.
  [[nodiscard]] std::uint64_t reconnections() const { return reconnections_; }
  // Returns the user that QEMU runs as by default, or nullopt if libvirt does not report it.
  // The user is read once for each connection, and stays valid while libvirtd is down. Calls of
  // this function must not overlap.
  [[nodiscard]] std::optional<QemuUser> qemu_user();

 private:
  // Returns null if libvirt is unavailable.
  [[nodiscard]] std::shared_ptr<virConnect> connection();

  const std::string uri_;
  std::function<void()> changed_;
  std::mutex mutex_;
  std::shared_ptr<virConnect> connection_;
  bool has_tried_ = false;  // to connect
  std::atomic<std::uint64_t> reconnections_ = 0;

  // Only for qemu_user().
  std::weak_ptr<virConnect> user_connection_;
  std::optional<QemuUser> user_;
};

}  // namespace clusterd::readiness
