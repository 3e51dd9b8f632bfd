#include "fencing/agent/kg_file.h"

#include <optional>
#include <string>

#include "clusterd/model/api/inquiry.h"
#include "clusterd/model/config/fence_exposure.h"
#include "fencing/agent/agent_call.h"

namespace clusterd::agent {

std::optional<KgInput> examine_kg_file(const std::string& path) {
  const auto key = read_secret(path);
  if (!key) return std::nullopt;
  return kg_input_of(key.value().view());
}

}  // namespace clusterd::agent
