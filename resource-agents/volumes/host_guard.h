// HostGuard keeps this host's udev rules for the block devices of guests current (V18). Any thread
// may call it.
#pragma once

#include <chrono>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "clusterd/model/vm/guest_devices.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::volumes {

class HostGuard {
 public:
  // Replaces the devices. Does not block.
  void set_devices(std::set<std::string> devices);

  // Installs the rules for the latest devices, and finds the host's use of them. A device that the
  // host may need to boot gets no rule. Changes nothing before the first set_devices(), or on a
  // host without systemd and udev. Blocks.
  [[nodiscard]] DevicesGuarded enforce(libvirt::Session& session);

  // Rebuilds the initramfs if its copy of the rules is outdated, which can take minutes. Returns at
  // once while another thread or dpkg is busy. The next enforce() reports a failure.
  void refresh_initramfs();

 private:
  [[nodiscard]] std::string path_of(libvirt::Session& session, const std::string& name);

  std::mutex mutex_;  // for the next two, and never held for long
  std::optional<std::set<std::string>> devices_;
  std::string initramfs_problem_;

  std::mutex rules_mutex_;
  std::map<std::string, std::string> file_volumes_;  // the paths of those that are no devices

  std::mutex initramfs_mutex_;
  std::chrono::steady_clock::time_point retry_at_;
};

}  // namespace clusterd::volumes
