// clusterd-replicator: packs and applies the deltas of replication.
// docs/reference/man/clusterd-replicator.8.md describes it.
#include <unistd.h>

#include <iostream>
#include <string_view>

#include "clusterd/base/serialize.h"
#include "clusterd/base/version.h"
#include "clusterd/os/helper/caller.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/site/replicator/applier.h"
#include "clusterd/site/replicator/packer.h"

namespace {

constexpr const char* kUsage = R"(Usage: clusterd-replicator pack|apply < REQUEST

  pack   Compress the changed blocks of a VM's disks into the parts of a delta.
  apply  Verify deltas, write them to disks, record how to undo them, or hash the result.

clusterd runs this program.
)";

using namespace clusterd;

// Both commands handle the data of a guest or of another site.
Status confine(std::vector<std::string> readable) {
  const Status entered = helper::enter_sandbox(
      {.user = helper::account_of(helper::kReplicatorUser), .readable = std::move(readable)});
  return entered ? helper::end_with_caller() : entered;
}

site::ReplicatorResult perform(std::string_view command, const std::string& input) {
  const Error malformed{"the request is malformed"};
  if (command == "pack") {
    const auto request = from_bytes<site::PackRequest>(input);
    const Status ready = request ? confine({}) : malformed;
    return ready ? site::pack_blocks(*request) : site::ReplicatorResult{ready};
  }
  const auto request = from_bytes<site::ApplyRequest>(input);
  const Status ready = request ? confine({request->directory}) : malformed;
  return ready ? site::apply_deltas(*request) : site::ReplicatorResult{ready};
}

}  // namespace

int main(int argc, char** argv) {
  if (clusterd::handle_version_option("clusterd-replicator", argc, argv)) return 0;
  const std::string_view command = argc == 2 ? argv[1] : "";
  if (command != "pack" && command != "apply") {
    (command == "--help" ? std::cout : std::cerr) << kUsage;
    return command == "--help" ? 0 : 2;
  }
  const site::ReplicatorResult result = perform(command, helper::read_request());
  helper::send_result(site::encode_replicator_result(result));
  ::_exit(result.status ? 0 : 1);  // a sanitizer's exit handler cannot run in the sandbox
}
