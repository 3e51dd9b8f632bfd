// clusterd-mover: moves the data of one backup job. docs/reference/man/clusterd-mover.8.md
// describes it.
#include <sys/resource.h>
#include <sys/stat.h>

#include <iostream>

#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/jobs.h"
#include "clusterd/base/version.h"
#include "clusterd/os/helper/sandbox.h"

namespace clusterd::mover {
namespace {

// Guests and replication come before a backup. restic inherits this, and the I/O priority follows.
constexpr int kBackupNice = 10;

constexpr const char* kUsage = R"(Usage: clusterd-mover < REQUEST

Reads one request as JSON, and prints its progress and its result as lines of JSON.
clusterd and clusterctl run this program.
)";

Reply handle(const std::string& input) {
  const auto request = decode_request(input);
  if (!request) return Failure{FailureCode::internal, request.error().message};
  if (std::holds_alternative<Backup>(request.value().action)) {
    ::setpriority(PRIO_PROCESS, 0, kBackupNice);
  }
  const Status confined = helper::enter_sandbox(helper::mounting_sandbox());
  if (!confined) return Failure{FailureCode::internal, confined.error().message};
  if (auto failure = enter_private_namespace()) return *failure;
  const auto restic = Restic::open(request.value().repository);
  if (const auto* failed = std::get_if<Failure>(&restic)) return before_removal(*failed);
  return std::visit([&](const auto& action) { return perform(std::get<Restic>(restic), action); },
                    request.value().action);
}

}  // namespace
}  // namespace clusterd::mover

int main(int argc, char** argv) {
  if (clusterd::handle_version_option("clusterd-mover", argc, argv)) return 0;
  using namespace clusterd::mover;
  if (argc > 1) {
    const bool asked = std::string_view(argv[1]) == "--help";
    (asked ? std::cout : std::cerr) << kUsage;
    return asked ? 0 : 2;
  }
  ::umask(077);
  const std::string input = clusterd::helper::read_request();
  clusterd::helper::watch_caller();
  const Reply reply = handle(input);
  send_reply(reply);
  return std::holds_alternative<Failure>(reply) ? 1 : 0;
}
