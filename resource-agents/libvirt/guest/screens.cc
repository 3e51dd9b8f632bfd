#include "resource-agents/libvirt/guest/screens.h"

#include "clusterd/domain/screen.h"
#include "clusterd/notices/console.h"
#include "resource-agents/libvirt/inventory/helper_domains.h"

namespace clusterd::libvirt {
namespace {

constexpr Duration kScreenTimeout{8000};

// A call to a hung QEMU occupies one of libvirtd's workers.
WorkerOptions screen_workers() {
  WorkerOptions options;
  options.threads.fill(2);
  return options;
}

std::variant<Descriptor, Notice> open_screen(Session& session, VmId vm, bool privileged,
                                             Clock::time_point deadline) {
  const auto failure = [] { return notice::console_failed(last_error("libvirt").message); };
  if (const Status connected = session.ensure(deadline); !connected) {
    return notice::console_failed(connected.error().message);
  }
  const Domain found = find_domain(session, vm);
  if (!found) return failure();
  if (is_helper_domain(vm, virDomainGetName(found.get()))) return notice::console_no_vnc();
  const Text xml(virDomainGetXMLDesc(found.get(), 0));
  if (!xml) return failure();
  const auto screen = domain::find_screen(xml.get());
  if (!screen) return notice::console_no_vnc();
  if (screen->privileged_part && !privileged) {
    return notice::console_needs_administrator(*screen->privileged_part);
  }
  if (monitor_hangs(session, found.get())) return notice::console_failed("QEMU is not responding");
  Descriptor socket(
      virDomainOpenGraphicsFD(found.get(), screen->index, VIR_DOMAIN_OPEN_GRAPHICS_SKIPAUTH));
  if (!socket) return failure();
  // libvirt finds a domain by its UUID, so the socket could belong to a QEMU with another XML.
  const Domain after = find_domain(session, vm);
  if (!after || virDomainGetID(after.get()) != virDomainGetID(found.get())) {
    return notice::console_failed("the VM was stopped meanwhile");
  }
  return socket;
}

}  // namespace

Screens::Screens(const std::string& uri)
    : pool_(
          [uri, calls = std::make_shared<CallCounter>()] {
            return std::make_unique<Session>(uri, *calls);
          },
          screen_workers()) {}

void Screens::open(VmId vm, bool privileged,
                   std::function<void(std::variant<Descriptor, Notice>)> done) {
  const auto deadline = Clock::now() + kScreenTimeout;
  pool_.submit({WorkKind::query, vm, deadline,
                [=](Session& session, Ticket& ticket) {
                  auto screen = open_screen(session, vm, privileged, deadline);
                  if (ticket.claim()) done(std::move(screen));
                },
                [done] { done(notice::console_failed("libvirt is not responding")); }});
}

}  // namespace clusterd::libvirt
