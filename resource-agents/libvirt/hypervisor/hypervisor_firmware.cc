// The calls of LibvirtHypervisor that concern UEFI variables, TPM state and snapshot metadata.
#include <fmt/core.h>

#include "resource-agents/libvirt/hypervisor/hypervisor_core.h"

namespace clusterd::libvirt {
namespace {

// The report that a VM has stopped waits for a capture, so this time can delay a restart.
constexpr Duration kCaptureTimeout{3000};
// Nothing waits for the capture that defines snapshots, in which libvirt may wait 30 s for a job.
constexpr Duration kDefineSnapshotsTimeout{120000};

// Returns the live XML of the domain, which names the files that libvirt has chosen. Returns an
// empty text if the domain has just been removed.
Result<std::string> live_firmware_xml(Session& session, VmId vm, Clock::time_point deadline) {
  if (const Status connected = session.ensure(deadline); !connected) return connected.error();
  if (const Domain domain = find_domain(session, vm)) {
    const Text xml(
        session.call("virDomainGetXMLDesc", [&] { return virDomainGetXMLDesc(domain.get(), 0); }));
    if (xml) return std::string(xml.get());
  }
  if (last_error_code() == VIR_ERR_NO_DOMAIN) return std::string();
  return last_error("cannot read the XML of the domain");
}

}  // namespace

FirmwareCaptured LibvirtHypervisor::Core::run_capture(Session& session, CaptureFirmware request,
                                                      Clock::time_point deadline) {
  if (request.set == FileSet::snapshots) return snapshots.capture(session, request, deadline);
  if (request.paths.empty() && request.active) {
    const auto live = live_firmware_xml(session, request.vm, deadline);
    if (!live) return {request.vm, request.query_id, {}, live.error().message};
    if (!live.value().empty()) request.xml = live.value();
  }
  if (request.paths.empty()) request.paths = firmware.paths(request.vm, request.name, request.xml);
  firmware_watch.arm(request.vm);
  FirmwareCaptured captured = firmware.capture(request);
  firmware_watch.set_paths(request.vm, request.active ? request.paths : FirmwarePaths{});
  return captured;
}

// The migration does not wait for this. QEMU and swtpm write the files only when it completes.
void LibvirtHypervisor::Core::save_displaced_firmware(const AdmitMigration& request) {
  if (request.firmware.empty()) return;
  const auto core = shared_from_this();
  const auto failed = [core, vm = request.vm](const std::string& why) {
    core->log(fmt::format("Cannot save the old firmware state of {}: {}", vm.str(), why));
  };
  pool.submit({WorkKind::firmware, request.vm, Clock::now() + kCaptureTimeout,
               [core, request, failed](Session&, Ticket& ticket) {
                 const Status saved = core->firmware.save_displaced(request.vm, request.firmware);
                 if (ticket.claim() && !saved) failed(saved.error().message);
               },
               [failed] { failed("the storage did not respond in time"); }});
}

void LibvirtHypervisor::capture_firmware(const CaptureFirmware& request) {
  const auto core = core_;
  // A final capture must not queue behind calls to libvirt.
  const bool defines = request.set == FileSet::snapshots && request.active;
  const auto deadline = Clock::now() + (defines ? kDefineSnapshotsTimeout : kCaptureTimeout);
  core->pool.submit({defines ? WorkKind::snapshots : WorkKind::firmware, request.vm, deadline,
                     [core, request, deadline](Session& session, Ticket& ticket) {
                       FirmwareCaptured captured = core->run_capture(session, request, deadline);
                       if (ticket.claim()) core->outbox.post(std::move(captured));
                     },
                     [core, vm = request.vm, id = request.query_id, set = request.set] {
                       core->outbox.post(FirmwareCaptured{
                           vm, id, {}, "libvirt or the storage did not respond in time", set});
                     }});
}

// This runs in the lane of the starts, so that it precedes a start after a new declaration.
void LibvirtHypervisor::forget_firmware(const ForgetFirmware& request) {
  const auto core = core_;
  const auto deadline = Clock::now() + core->options.list_timeout;
  const auto failed = [core, vm = request.vm](const std::string& why) {
    core->log(fmt::format("Cannot remove the firmware state of {}: {}", vm.str(), why));
  };
  core->pool.submit({WorkKind::start, request.vm, deadline,
                     [core, request, deadline, failed](Session& session, Ticket& ticket) {
                       core->firmware_watch.set_paths(request.vm, {});
                       // An operator may have taken the VM over on this node.
                       const auto xml = live_firmware_xml(session, request.vm, deadline);
                       Status done = xml ? ok_status() : xml.error();
                       if (done && xml.value().empty()) {
                         done = core->firmware.forget(request.vm, request.files);
                       }
                       if (ticket.claim() && !done) failed(done.error().message);
                     },
                     [failed] { failed(kLibvirtTimeout); }});
}

}  // namespace clusterd::libvirt
