#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"

#include <utility>

namespace clusterd::block {
namespace {

constexpr Duration kDomainConnectTimeout{10'000};

}  // namespace

Result<libvirt::Domain> find_active_domain(libvirt::Session& session, VmId vm) {
  const Status connected = session.ensure(libvirt::Clock::now() + kDomainConnectTimeout);
  if (!connected) return connected.error();
  libvirt::Domain domain = libvirt::find_domain(session, vm);
  const int active = domain ? virDomainIsActive(domain.get()) : -1;
  if (active < 0 && libvirt::last_error_code() != VIR_ERR_NO_DOMAIN) {
    return libvirt::last_error("cannot query the domain");
  }
  if (active != 1) domain.reset();
  return Result<libvirt::Domain>(std::move(domain));
}

Result<std::string> running_xml(libvirt::Session& session, VmId vm) {
  const auto found = find_active_domain(session, vm);
  if (!found) return found.error();
  if (!found.value()) return std::string();
  const libvirt::Text xml(virDomainGetXMLDesc(found.value().get(), 0));
  if (!xml) return libvirt::last_error("cannot read the domain");
  return std::string(xml.get());
}

bool is_guest_running(virDomainPtr domain) {
  int state = VIR_DOMAIN_NOSTATE;
  return libvirt::read_lasting_state(domain, &state, nullptr) == 0 && state == VIR_DOMAIN_RUNNING;
}

}  // namespace clusterd::block
