// clusterd-replicator: packs and applies the deltas of replication.
// docs/reference/man/clusterd-replicator.8.md describes it.
#include <iostream>
#include <string_view>

#include "clusterd/base/version.h"
#include "clusterd/os/helper/caller.h"
#include "resource-agents/site/replicator/applier.h"
#include "resource-agents/site/replicator/packer.h"

namespace {

constexpr const char* kUsage = R"(Usage: clusterd-replicator pack|apply < REQUEST

  pack   Compress the changed blocks of a VM's disks into the parts of a delta.
  apply  Verify deltas, write them to disks, or hash the result.

clusterd runs this program.
)";

}  // namespace

int main(int argc, char** argv) {
  if (clusterd::handle_version_option("clusterd-replicator", argc, argv)) return 0;
  const std::string_view command = argc == 2 ? argv[1] : "";
  if (command != "pack" && command != "apply") {
    (command == "--help" ? std::cout : std::cerr) << kUsage;
    return command == "--help" ? 0 : 2;
  }
  clusterd::helper::drop_priority();
  return command == "pack" ? clusterd::site::run_packer() : clusterd::site::run_applier();
}
