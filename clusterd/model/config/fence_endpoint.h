// Several fence devices can share one endpoint, such as the outlets of a PDU or the blades of a
// chassis. Many endpoints accept only one login at a time.
#pragma once

#include <string>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns an opaque key that is equal for devices with the same address and port. A device without
// an address has its own key.
[[nodiscard]] std::string fence_endpoint(const std::string& name, const FenceDevice& device);

}  // namespace clusterd
