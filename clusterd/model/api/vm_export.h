// The payload of the reply to ExportDomain.
#pragma once

#include "clusterd/base/fields.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/vm/definition.h"

namespace clusterd {

struct VmExport {
  ExportedDomain domain;
  // The stored configuration without the other VMs, except those that declare an address of this
  // one. Its size does not depend on the number of VMs.
  Configuration excerpt;

  CLUSTERD_FIELDS(s.domain, s.excerpt);
};

}  // namespace clusterd
