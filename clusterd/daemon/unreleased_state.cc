#include "clusterd/daemon/unreleased_state.h"

#include <fmt/core.h>

#include <cstdint>
#include <string>
#include <variant>

#include "clusterd/adapters/store/format.h"
#include "clusterd/base/result.h"
#include "clusterd/codec/snapshot.h"
#include "clusterd/codec/wire.h"
#include "clusterd/os/file.h"

namespace clusterd::node_daemon {

Status refuse_unreleased_state(const std::string& state_dir) {
  constexpr std::uint32_t kLevelOfFirstRelease = 2;
  const auto bytes = read_file(state_dir + "/state/snapshot");
  if (!bytes) return ok_status();  // the store reports that
  const auto parsed = store::parse_snapshot(bytes.value().value_or(""));
  const auto* file = std::get_if<store::SnapshotFile>(&parsed);
  if (file == nullptr) return ok_status();
  // The checksum has matched, and the level is known, so only the layout can be wrong.
  const auto decoded = decode_state(file->payload, kLevelOfFirstRelease);
  const auto* error = std::get_if<WireError>(&decoded);
  if (error == nullptr || error->fault != WireFault::malformed) return ok_status();
  return Error{fmt::format(
      "{0} has the state of a version before 0.1.0, which this version cannot read. It was not "
      "changed, and the VMs keep running. Run `clusterctl config export --to DIRECTORY` with the "
      "earlier version. Then move {0} aside on every node, create a new cluster, and apply the "
      "export. See \"Upgrade from before 0.1.0\" in the changelog",
      state_dir)};
}

}  // namespace clusterd::node_daemon
