// The part of LibvirtHypervisor that reports whether libvirt is usable.
//
// A libvirtd that has reached its limit of clients still serves the event connection. Every start
// needs a new connection, however, so only an attempt to open one shows that a start would work.
#include "resource-agents/libvirt/hypervisor/hypervisor_core.h"

namespace clusterd::libvirt {
namespace {

constexpr Duration kConnectionCheckTimeout{10000};

}  // namespace

void LibvirtHypervisor::Core::set_event_connection(const HypervisorConnection& state) {
  const std::lock_guard lock(connection_mutex);
  receives_events = state.up;
  outbox.post(state.up && refusal ? HypervisorConnection{false, *refusal} : state);
}

void LibvirtHypervisor::Core::set_refusal(const std::optional<std::string>& cause) {
  const std::lock_guard lock(connection_mutex);
  if (refusal.has_value() == cause.has_value()) return;
  refusal = cause;
  // An event connection that hangs while it opens has reported nothing, so a failure always counts.
  if (cause || receives_events) outbox.post(HypervisorConnection{!cause, cause.value_or("")});
}

void LibvirtHypervisor::Core::check_connections(Clock::time_point due) {
  const auto core = shared_from_this();
  // A failed check has lasted until its deadline. The next one follows at once, so that the node is
  // usable as soon as libvirt is.
  const auto fail = [core](const std::string& cause) {
    core->set_refusal(cause);
    core->check_connections(Clock::now());
  };
  pool.call_at(due, [core, fail] {
    const auto deadline = Clock::now() + kConnectionCheckTimeout;
    const auto run = [core, fail, deadline](Session&, Ticket& ticket) {
      CallCounter uncounted;  // the metrics count only the work for VMs
      const Status opened = Session(core->options.uri, uncounted).ensure(deadline);
      if (!ticket.claim()) return;
      if (!opened) return fail(opened.error().message);
      core->set_refusal(std::nullopt);
      // The engine responds to a changed definition with a listing, which checks the hook.
      if (core->hook.is_due()) core->outbox.post(DomainChanged{VmId{}, StopCause::none, true});
      core->check_connections(Clock::now() + kConnectionCheckInterval);
    };
    core->pool.submit({WorkKind::connection_check, std::nullopt, deadline, run,
                       [fail] { fail("the libvirt daemon accepts no new connection"); }});
  });
}

Result<std::optional<pid_t>> LibvirtHypervisor::kill_hung_daemon(Instant now) {
  const std::lock_guard lock(core_->connection_mutex);
  if (!core_->refusal) return std::optional<pid_t>();
  return core_->killer.kill_if_hung(now);
}

}  // namespace clusterd::libvirt
