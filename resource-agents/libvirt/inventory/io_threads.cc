#include "resource-agents/libvirt/inventory/io_threads.h"

#include <libvirt/libvirt.h>

#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/files/domain_xml.h"

namespace clusterd::libvirt {

bool must_drop_io_threads(Session& session) {
  unsigned long version = 0;
  const int read = session.call(
      "virConnectGetVersion", [&] { return virConnectGetVersion(session.connection(), &version); });
  return read < 0 || aborts_with_io_threads(version);
}

}  // namespace clusterd::libvirt
