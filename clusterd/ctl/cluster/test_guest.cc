#include "clusterd/ctl/cluster/test_guest.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <thread>
#include <tuple>

#include "clusterd/adapters/host/virsh.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/drill/canary.h"
#include "clusterd/os/deferred_signals.h"
#include "clusterd/os/file.h"
#include "clusterd/os/memory_file.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/tool.h"

namespace clusterd::ctl {
namespace {

// The daemon ignores a domain with these prefixes (helper_domains.h). Both are the same each time,
// so that the next test removes what a killed one has left.
constexpr const char* kGuestName = "clusterd-test-guest";
constexpr const char* kGuestUuid = "636c7573-7465-7264-0000-746573740000";
// AppArmor denies QEMU the installed image, so it gets a copy.
constexpr const char* kGuestDisk = "/run/clusterd-test-guest.img";
constexpr const char* kGuestLock = "/run/clusterd-test-guest.lock";
constexpr std::uint64_t kGuestDiskSize = 1U << 20U;
constexpr std::chrono::seconds kGuestBootLimit{60};  // nested KVM can need more than ten
constexpr std::chrono::milliseconds kGuestPollInterval{200};
constexpr std::size_t kGuestErrorLength = 250;

#ifdef __x86_64__
constexpr bool kHasCanary = true;
#else
constexpr bool kHasCanary = false;  // the test then only shows that QEMU starts
#endif

std::string test_domain_xml(const std::string& accelerator) {
  const std::string disk = fmt::format(
      "<disk type='file'><driver name='qemu' type='raw'/><source file='{}'/>"
      "<target dev='vda' bus='virtio'/><readonly/></disk>",
      kGuestDisk);
  return fmt::format(
      "<domain type='{}'><name>{}</name><uuid>{}</uuid><memory unit='MiB'>64</memory>"
      "<os><type{}>hvm</type></os><devices>{}<controller type='usb' model='none'/>"
      "<memballoon model='none'/></devices></domain>",
      accelerator, kGuestName, kGuestUuid, kHasCanary ? " arch='x86_64' machine='q35'" : "",
      kHasCanary ? disk : "");
}

Status write_guest_disk() {
  if (!kHasCanary) return ok_status();
  const auto image = read_file(drill::canary_image());
  if (!image) return image.error();
  const std::optional<std::string>& sectors = image.value();
  if (!sectors) return Error{drill::canary_image() + " is missing; reinstall the clusterd package"};
  // libvirt has given the previous copy to QEMU's user.
  if (Status removed = remove_file(kGuestDisk); !removed) return removed;
  const auto opened = File::open(kGuestDisk, O_WRONLY | O_CREAT | O_EXCL);
  if (!opened) return opened.error();
  const File& disk = opened.value();
  if (Status written = disk.write_at(0, *sectors); !written) return written;
  // libvirt may be set to leave the owner of a disk unchanged.
  if (::fchmod(disk.descriptor(), 0444) != 0) return system_error(kGuestDisk, errno);
  return disk.truncate(kGuestDiskSize);
}

// The canary reports that it cannot write to its disk, which proves just as well that it has run.
Status await_guest(const std::string& uri, const DeferredSignals& signals) {
  const auto deadline = std::chrono::steady_clock::now() + kGuestBootLimit;
  while (std::chrono::steady_clock::now() < deadline && !signals.is_pending()) {
    const auto dump = host::run_virsh(
        uri, {"qemu-monitor-command", kGuestUuid, "--hmp", drill::kReadCanaryState});
    if (!dump) return dump.error();
    if (drill::parse_canary_state(dump.value())) return ok_status();
    std::this_thread::sleep_for(kGuestPollInterval);
  }
  return Error{fmt::format("QEMU has started, but the guest has not booted within {} seconds",
                           kGuestBootLimit.count())};
}

Status boot_guest(const std::string& uri, const std::string& accelerator) {
  const DeferredSignals signals;
  std::ignore = host::run_virsh(uri, {"destroy", kGuestUuid});  // normally, there is none
  const Descriptor xml = file_in_memory(test_domain_xml(accelerator));
  const auto created =
      host::run_virsh(uri, {"create", fmt::format("/proc/{}/fd/{}", ::getpid(), xml.get())});
  Status ran = created ? ok_status() : created.error();
  if (ran && kHasCanary) ran = await_guest(uri, signals);
  // After a timeout, the domain may exist although its creation has failed.
  const auto destroyed = host::run_virsh(uri, {"destroy", kGuestUuid});
  if (!ran) return Error{sanitize_line(ran.error().message, kGuestErrorLength)};
  return destroyed ? ok_status() : destroyed.error().in("cannot destroy the guest");
}

}  // namespace

std::set<std::string> accelerators_to_test(const Configuration& config, const StatusReport& status,
                                           const std::string& own_type, bool has_kvm) {
  std::set<std::string> running;
  std::set<std::string> declared;
  const bool only_emulates = own_type == "qemu" && !has_kvm;
  for (const VmReport& vm : status.vms) {
    const auto found = config.vms.find(vm.name);
    if (found == config.vms.end()) continue;
    const bool uses_kvm = found->second.domain.virt_type == "kvm" && !only_emulates;
    (vm.state == VmStatus::running ? running : declared).insert(uses_kvm ? "kvm" : "qemu");
  }
  if (!running.empty()) return running;
  // A VM that does not run may have the wrong type, which must not count against the host.
  const bool all_emulated = !declared.empty() && !declared.contains("kvm");
  return {all_emulated ? "qemu" : own_type};
}

Result<File> prepare_test_guest() {
  const auto virsh = run_tool({"virsh", "--version"}, Duration(15'000), ToolStderr::discarded);
  if (!virsh) return virsh.error();
  auto lock = File::open(kGuestLock, O_RDWR | O_CREAT);
  if (!lock) return lock.error();
  if (::flock(lock.value().descriptor(), LOCK_EX) != 0) return system_error(kGuestLock, errno);
  if (const Status written = write_guest_disk(); !written) return written.error();
  return lock;
}

Status run_test_guest(const std::string& uri, const std::string& accelerator) {
  // A daemon that has just started removes all helper domains, so one failure proves nothing.
  if (boot_guest(uri, accelerator)) return ok_status();
  return boot_guest(uri, accelerator);
}

}  // namespace clusterd::ctl
