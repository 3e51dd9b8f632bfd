// The part of LibvirtHypervisor for the primaries and secondaries of fault-tolerant VMs.
#include "clusterd/domain/pair_domain.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/hypervisor/hypervisor_core.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"

namespace clusterd::libvirt {
namespace {

constexpr Duration kCheckpointQueryInterval{1000};
constexpr const char* kNoPairDriver = "this daemon does not support fault tolerance";

Status create_paused(Session& session, Grants& grants, const StartSecondary& request,
                     const std::string& xml) {
  if (const Status granted = grants.issue(request.vm, request.op); !granted) return granted;
  const Domain domain(session.call("virDomainCreateXML", [&] {
    return virDomainCreateXML(session.connection(), xml.c_str(), VIR_DOMAIN_START_PAUSED);
  }));
  const Status created = domain ? ok_status() : last_error("cannot create the domain");
  const Status revoked = grants.revoke(request.vm, request.op);
  return created ? revoked : created;
}

}  // namespace

PairDriver::Callbacks LibvirtHypervisor::Core::pair_callbacks() {
  const auto core = shared_from_this();
  return {[core](ReportPair report) { core->outbox.post(std::move(report)); },
          [core] { return core->firmware.keys(); }};
}

Result<SecondaryEndpoint> LibvirtHypervisor::Core::run_secondary(Session& session,
                                                                 const StartSecondary& request,
                                                                 Clock::time_point deadline) {
  if (!options.pairs) return Error{kNoPairDriver};
  if (const Status connected = session.ensure(deadline); !connected) return connected.error();
  auto xml = prepare_domain_xml(request.xml, {request.op, request.vm, request.name,
                                              request.generation, request.reports_panics});
  if (xml) xml = domain::primary_domain(xml.value(), request.disk);
  if (!xml) return xml.error();
  const auto create = [&](const std::string& text) {
    return create_paused(session, grants, request, text);
  };
  return options.pairs->start_secondary(session, request, xml.value(), create, pair_callbacks());
}

// Each checkpoint causes two events and two writes of the status file.
void LibvirtHypervisor::Core::post_change(VmId vm) {
  if (pair_role(vm) == PairRole::none) return outbox.post(DomainChanged{vm, StopCause::none});
  const std::lock_guard lock(deferred_mutex);
  if (!deferred.insert(vm).second) return;
  pool.call_at(Clock::now() + kCheckpointQueryInterval, [core = shared_from_this(), vm] {
    const std::lock_guard due(core->deferred_mutex);
    core->deferred.erase(vm);
    core->outbox.post(DomainChanged{vm, StopCause::none});
  });
}

void LibvirtHypervisor::Core::complete_observation(DomainObservation& found) const {
  block_jobs.add_to(found.vm, found.devices);
  if (found.state == DomainState::running && options.pairs &&
      options.pairs->has_panicked(found.vm)) {
    found.state = DomainState::crashed;
  }
}

void LibvirtHypervisor::start_secondary(const StartSecondary& request) {
  const auto deadline = Clock::now() + request.timeout;
  const auto reply = [core = core_, request](const Result<SecondaryEndpoint>& endpoint) {
    core->outbox.post(
        endpoint
            ? ReportPair{request.vm, request.op, PairStatus::listening, "", endpoint.value()}
            : ReportPair{request.vm, request.op, PairStatus::failed, endpoint.error().message});
  };
  core_->pool.submit({WorkKind::start, request.vm, deadline,
                      [core = core_, request, deadline, reply](Session& session, Ticket& ticket) {
                        const auto endpoint = core->run_secondary(session, request, deadline);
                        if (ticket.claim()) reply(endpoint);
                      },
                      [reply] { reply(Error{"the secondary did not start in time"}); }});
}

void LibvirtHypervisor::control_primary(const ControlPrimary& request) {
  const auto& pairs = core_->options.pairs;
  if (pairs) return pairs->control_primary(request, core_->pair_callbacks());
  core_->outbox.post(ReportPair{request.vm, request.secondary, PairStatus::failed, kNoPairDriver});
}

}  // namespace clusterd::libvirt
