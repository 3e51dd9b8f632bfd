// Implements PairDriver with QEMU's COLO in its periodic mode
// (docs/design/fault-tolerance.md#colo).
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "resource-agents/libvirt/operations/pair_driver.h"

namespace clusterd::colo {

struct ColoOptions {
  std::string uri;      // of libvirt
  std::string run_dir;  // a private directory on a tmpfs
  // Receives the failures that no request reports. Any thread calls it, but none after close().
  std::function<void(const std::string&)> log;
};

// Each connected primary has a thread, which may outlive the driver if a storage blocks it.
[[nodiscard]] std::shared_ptr<libvirt::PairDriver> make_driver(ColoOptions options);

}  // namespace clusterd::colo
