#include "resource-agents/libvirt/operations/operations.h"

#include <libvirt/libvirt-qemu.h>
#include <libvirt/libvirt.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <string_view>
#include <system_error>

#include "clusterd/domain/pair_domain.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/os/storage_user.h"
#include "resource-agents/libvirt/connection/pool_volumes.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/guest/agent_calls.h"
#include "resource-agents/libvirt/inventory/io_threads.h"
#include "resource-agents/libvirt/inventory/observe.h"
#include "resource-agents/libvirt/inventory/qemu_process.h"
#include "resource-agents/libvirt/operations/classify_error.h"
#include "resource-agents/libvirt/operations/image_stamps.h"
#include "resource-agents/libvirt/operations/instant_disks.h"
#include "resource-agents/libvirt/operations/page_cache.h"

namespace clusterd::libvirt {
namespace {

constexpr Duration kMaxPingTimeout{5000};
constexpr Duration kShutdownCommandTimeout{1000};

// A failed start has had no effect only if the domain is absent after the grant was revoked (R23).
VmOperationEnded resolve_failed_start(Session& session, const OperationContext& context,
                                      const DispatchStart& request, StartError error,
                                      const std::string& why) {
  VmOperationEnded ended{request.op, request.vm, Outcome::unknown, DomainState::absent, why,
                         {},         error};
  const Status revoked = context.grants.revoke(request.vm, request.op);
  if (!revoked) {
    ended.detail += "; " + revoked.error().message;
    return ended;
  }
  const auto queried = query_vm(session, context.agents, request.vm);
  if (!queried) {
    ended.detail += "; " + queried.error().message;
    return ended;
  }
  ended.state = queried.value().observation.state;
  switch (ended.state) {
    case DomainState::absent:
      ended.outcome = Outcome::failed_without_effect;
      break;
    case DomainState::running:
    case DomainState::paused:
    case DomainState::paused_io_error:
    case DomainState::crashed:
      ended.outcome = Outcome::done;
      break;
    // The domain is in transition, possibly because of another client. The outcome stays unknown.
    case DomainState::paused_incoming:
    case DomainState::shutting_down:
    case DomainState::unknown:
      break;
  }
  return ended;
}

// A domain that is already active has its files open, so they must not be replaced.
Status restore_firmware(Session& session, const OperationContext& context,
                        const DispatchStart& request, const std::string& xml) {
  const FirmwarePaths paths = context.firmware.paths(request.vm, request.name, xml);
  if (request.firmware.empty() && !paths.contains(FirmwareKind::uefi)) return ok_status();
  const auto queried = query_vm(session, context.agents, request.vm);
  if (!queried) return queried.error();
  if (queried.value().observation.state != DomainState::absent) {
    return request.firmware.empty() ? ok_status() : Error{"the domain is already active"};
  }
  return context.firmware.restore(request.vm, request.name, xml, request.firmware);
}

// A host that fails leaves the overlays of <transient/> disks behind, and libvirt refuses to start
// the domain while they exist. No other node runs the VM as long as this start is valid (R5).
Status remove_stale_overlays(Session& session, const OperationContext& context, VmId vm,
                             const std::string& xml) {
  const std::vector<std::string> overlays = domain::transient_overlays(xml);
  if (overlays.empty()) return ok_status();
  const auto queried = query_vm(session, context.agents, vm);
  if (!queried) return queried.error();
  if (queried.value().observation.state != DomainState::absent) return ok_status();
  for (const std::string& overlay : overlays) {
    if (context.ticket.claimed()) return Error{"the time limit of the start has expired"};
    const ActingAs acting(stand_in_for_root(overlay));
    const int error = ::unlink(overlay.c_str()) == 0 ? 0 : errno;
    if (error == 0 || error == ENOENT) continue;
    return Error{"cannot remove " + overlay + ": " + std::generic_category().message(error)};
  }
  return ok_status();
}

VmOperationEnded stop_ended(const OperationContext& context, const DispatchStop& request,
                            const Result<DomainDetails>& queried, const std::string& detail) {
  VmOperationEnded ended{request.op, request.vm, Outcome::unknown, DomainState::absent, detail};
  if (!queried) {
    ended.detail += (detail.empty() ? "" : "; ") + queried.error().message;
    return ended;
  }
  ended.state = queried.value().observation.state;
  if (ended.state != DomainState::absent) return ended;
  ended.outcome = Outcome::done;
  if (context.pairs != nullptr) context.pairs->on_stopped(request.vm);
  return ended;
}

// Sends guest-shutdown, and returns false if the agent is unavailable or rejects it. The agent
// replies only on an error. virDomainShutdown is not used, because it would occupy one of
// libvirtd's 20 worker threads for up to a minute.
//
// A ping takes up to three exchanges, and a guest can delay each until just before the timeout.
// With a timeout of a sixth of `shutdown_timeout`, half of that time is left for the power button.
bool shut_down_by_agent(Session& session, VmId vm, Duration shutdown_timeout) {
  const Duration sixth = std::chrono::floor<std::chrono::seconds>(shutdown_timeout / 6);
  const auto alive =
      ping_agent(session, vm, std::clamp(sixth, kShutdownCommandTimeout, kMaxPingTimeout));
  if (std::holds_alternative<AgentFailure>(alive)) return false;
  const auto reply =
      run_agent_command(session, vm, R"({"execute":"guest-shutdown"})", kShutdownCommandTimeout);
  const auto* failed = std::get_if<AgentFailure>(&reply);
  return failed == nullptr || (failed->kind != AgentFailure::Kind::rejected &&
                               failed->kind != AgentFailure::Kind::frozen);
}

// Requests a shutdown through the guest agent, or else with the ACPI power button. With
// `button_only`, the agent is skipped.
void request_shutdown(Session& session, const DispatchStop& request, bool button_only) {
  const Domain domain = find_domain(session, request.vm);
  if (!domain) return;  // the following query reports the error
  // Waiting for a hung monitor would use up the time for the destroy, which needs no monitor.
  if (monitor_hangs(session, domain.get())) return;
  if (!button_only && shut_down_by_agent(session, request.vm, request.shutdown_timeout)) return;
  session.count("virDomainShutdownFlags");
  virDomainShutdownFlags(domain.get(), VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN);
}

// Returns true if the deadline has passed or the daemon is exiting. The guest then keeps running.
bool is_abandoned(const OperationContext& context) {
  return context.ticket.claimed() || context.stops.closed();
}

// Returns true if the VM becomes absent before `until`. Queries it only after a stop event.
bool wait_until_absent(Session& session, const OperationContext& context,
                       const DispatchStop& request, StopWaiter::Sequence& since,
                       Clock::time_point until) {
  while (context.stops.wait(request.vm, request.op, since, until)) {
    since = context.stops.sequence();
    if (!session.ensure(until)) return false;
    const auto queried = query_vm(session, context.agents, request.vm);
    if (queried && queried.value().observation.state == DomainState::absent) return true;
  }
  return false;
}

// Returns true if the guest shuts down within its timeout. The power button is pressed after half
// of that time, in case the agent accepted the command but did nothing.
bool shut_down(Session& session, const OperationContext& context, const DispatchStop& request) {
  if (context.stops.is_skipped(request.vm, request.op)) return false;
  const auto begun = Clock::now();  // the time spent waiting for a thread does not count
  auto since = context.stops.sequence();
  request_shutdown(session, request, false);
  const auto half = begun + request.shutdown_timeout / 2;
  if (wait_until_absent(session, context, request, since, half)) return true;
  if (is_abandoned(context) || context.stops.is_skipped(request.vm, request.op)) return false;
  request_shutdown(session, request, true);
  return wait_until_absent(session, context, request, since, begun + request.shutdown_timeout);
}

// libvirt would send SIGTERM first, and hold the domain's lock for ten seconds while it waits.
Status kill_hung_qemu(virDomainPtr domain) {
  const auto recorded = recorded_domain(virDomainGetName(domain));
  const auto qemu = recorded && recorded->vm == id_of(domain) ? open_qemu(*recorded) : std::nullopt;
  if (!qemu) return ok_status();
  const Result<bool> killed = qemu->kill();
  return killed ? ok_status() : killed.error();
}

}  // namespace

VmOperationEnded perform_start(Session& session, const OperationContext& context,
                               const DispatchStart& request, Clock::time_point deadline) {
  // A `departed` record describes an earlier run. If it stayed and this start failed, the VM would
  // appear to have been migrated away, and no node would start it until `clusterctl vm release`.
  const Status cleared =
      DepartureRecords(session.state_dir(), session.run_dir()).remove(request.vm);
  const Status connected = session.ensure(deadline);
  if (!connected) {
    return {.op = request.op,
            .vm = request.vm,
            .outcome = Outcome::unknown,
            .detail = connected.error().message,
            .start_error = StartError::libvirt_unavailable};
  }
  auto xml = domain::apply_changes(request.xml, request.changes);
  if (xml && request.instant) xml = with_instant_disks(session.run_dir(), request.vm, xml.value());
  if (xml) {
    xml = prepare_domain_xml(xml.value(), {request.op, request.vm, request.name, request.generation,
                                           request.reports_panics, must_drop_io_threads(session),
                                           stamp_images(session.connection(), xml.value()).digest});
  }
  if (xml && !request.replicated_disk.empty()) {
    xml = domain::primary_domain(xml.value(), request.replicated_disk);
  }
  if (!xml) {
    return resolve_failed_start(session, context, request, StartError::invalid_definition,
                                xml.error().message);
  }
  if (request.removes_copies && context.pairs != nullptr) {
    const Status gone = context.pairs->remove_copies(session, request.vm, request.op, xml.value());
    if (!gone) {
      return resolve_failed_start(session, context, request, StartError::storage_unavailable,
                                  gone.error().message);
    }
  }
  const Status restored = restore_firmware(session, context, request, xml.value());
  xml = restored ? context.firmware.select_variables(request.name, xml.value(), request.firmware)
                 : restored.error();
  if (!xml) {
    return resolve_failed_start(session, context, request, StartError::firmware_state,
                                xml.error().message);
  }
  list_volumes_of(session.connection(), xml.value());
  drop_page_caches(xml.value());
  // If the deadline has passed, the operation has been revoked and this fails.
  const Status granted = cleared ? context.grants.issue(request.vm, request.op) : cleared;
  if (!granted) {
    return resolve_failed_start(session, context, request, StartError::unrecognized,
                                granted.error().message);
  }
  // Root may be unable to enter a directory on NFS, so a failure matters only if the start fails.
  const Status removed = remove_stale_overlays(session, context, request.vm, xml.value());
  const Domain domain(session.call("virDomainCreateXML", [&] {
    return virDomainCreateXML(session.connection(), xml.value().c_str(), VIR_DOMAIN_NONE);
  }));
  if (!domain) {
    const std::string why = last_error("cannot create the domain").message;
    const StartError error = classify_start_error(last_error_code(), virGetLastErrorDomain(), why);
    return resolve_failed_start(session, context, request, error,
                                removed ? why : why + "; " + removed.error().message);
  }
  // A remaining grant would allow another start after the VM has stopped.
  const Status revoked = context.grants.revoke(request.vm, request.op);
  VmOperationEnded ended{request.op, request.vm, Outcome::done, DomainState::running, ""};
  if (!revoked) ended.detail = revoked.error().message;
  return ended;
}

Status announce_guest(Session& session, VmId vm, Clock::time_point deadline) {
  // The pauses, in milliseconds, grow from `initial` by `step` up to `max`. The rounds cover the
  // 30 seconds for which a bridge with the spanning tree protocol blocks a new port.
  constexpr const char* kCommand = R"({"execute":"announce-self","arguments":)"
                                   R"({"initial":50,"step":1000,"max":5000,"rounds":12}})";
  if (Status connected = session.ensure(deadline); !connected) return connected;
  const Domain domain = find_domain(session, vm);
  char* raw = nullptr;
  const auto send = [&] { return virDomainQemuMonitorCommand(domain.get(), kCommand, &raw, 0); };
  if (!domain || session.call("virDomainQemuMonitorCommand", send) < 0) {
    if (last_error_code() == VIR_ERR_NO_DOMAIN) return ok_status();
    return last_error("cannot send announce-self");
  }
  const Text reply(raw);
  if (std::string_view(reply.get()).starts_with(R"({"return")")) return ok_status();
  return Error{reply.get()}.in("QEMU rejected announce-self");
}

VmOperationEnded perform_stop(Session& session, const OperationContext& context,
                              const DispatchStop& request, Clock::time_point deadline) {
  const Status connected = session.ensure(deadline);
  if (!connected) {
    return {request.op, request.vm, Outcome::unknown, DomainState::absent,
            connected.error().message};
  }
  if (context.pairs != nullptr && request.shutdown_timeout > Duration(0)) {
    context.pairs->await_disconnection(request.vm);
  }
  const auto first = query_vm(session, context.agents, request.vm);
  if (first && first.value().observation.state == DomainState::absent) {
    return stop_ended(context, request, first, "");
  }
  // A paused or crashed guest cannot shut down, so waiting would only prolong the outage.
  const bool cannot_shut_down = first && first.value().observation.state != DomainState::running;
  if (!cannot_shut_down && request.shutdown_timeout.count() > 0 &&
      shut_down(session, context, request)) {
    return {request.op, request.vm, Outcome::done, DomainState::absent, "shut down"};
  }
  if (is_abandoned(context)) {
    return {request.op, request.vm, Outcome::unknown, DomainState::absent, "the stop timed out"};
  }
  std::string detail = "destroyed";
  const Status still = session.ensure(deadline);
  if (!still) {
    return {request.op, request.vm, Outcome::unknown, DomainState::absent, still.error().message};
  }
  if (const Domain domain = find_domain(session, request.vm)) {
    // A secondary has nothing to save, and may not exit while it waits for its primary.
    const auto pair = first ? domain::read_pair_metadata(first.value().xml) : std::nullopt;
    const Status killed =
        request.kill || (pair && pair->is_secondary) ? kill_hung_qemu(domain.get()) : ok_status();
    if (!killed) detail = killed.error().message;
    const int destroyed = session.call("virDomainDestroyFlags", [&] {
      return virDomainDestroyFlags(domain.get(), VIR_DOMAIN_DESTROY_DEFAULT);
    });
    if (destroyed < 0) detail = last_error("cannot destroy the domain").message;
  }
  return stop_ended(context, request, query_vm(session, context.agents, request.vm), detail);
}

}  // namespace clusterd::libvirt
