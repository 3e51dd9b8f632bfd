// DiskWatcher implements the Disks port with libvirt and clusterd-rbd. It has its own threads, so a
// hung QEMU or Ceph cluster delays no start, stop or query.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <system_error>

#include "clusterd/ports/disks.h"
#include "clusterd/ports/sink.h"
#include "resource-agents/nfs/nfs_adapter.h"

namespace clusterd::disks {

// Returns the path of clusterd-rbd, which is installed beside the program of this process.
[[nodiscard]] inline std::string installed_rbd_program() {
  std::error_code error;
  const auto program = std::filesystem::read_symlink("/proc/self/exe", error);
  return error ? "/usr/sbin/clusterd-rbd" : (program.parent_path() / "clusterd-rbd").string();
}

struct DiskWatcherOptions {
  std::string uri = "qemu:///system";
  std::string rbd_program = installed_rbd_program();
  std::string secrets = "/etc/libvirt/secrets";
  bool detect_hung_io = true;
  bool exports_local_files = false;  // qemu.conf has shared_filesystems, so no disk counts as local
  std::function<void(const char* function)> called;  // before each libvirt call, on any thread
  nfs::NfsOptions nfs;
};

class DiskWatcher final : public Disks {
 public:
  // Makes no libvirt call before the first request. libvirt's event loop must be running by then.
  DiskWatcher(DiskWatcherOptions options, Sink<DisksEvent>& sink);
  // Posts no event after it returns. Abandons the threads that are blocked.
  ~DiskWatcher() override;
  DiskWatcher(const DiskWatcher&) = delete;
  DiskWatcher& operator=(const DiskWatcher&) = delete;

  void watch(const WatchDisks& request) override;
  void unwatch(const UnwatchDisks& request) override;
  void release(const ReleaseLocks& request) override;
  void watch_nfs(const WatchNfsClient& request) override { nfs_.watch(request); }
  void release_nfs(const ReleaseNfsOwner& request) override { nfs_.release(request); }

  // Records that QEMU has returned an error to the guest for the device `alias`. Any thread may
  // call it, and it does not block.
  void on_io_error(VmId vm, const std::string& alias);
  // Records that the VM has a new QEMU process. Has the same contract.
  void on_domain_started(VmId vm);
  // Records that the XML of the running domain may have changed. Has the same contract.
  void on_domain_changed(VmId vm);

 private:
  class Core;
  nfs::NfsAdapter nfs_;
  std::shared_ptr<Core> core_;
};

}  // namespace clusterd::disks
