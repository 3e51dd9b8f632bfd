// clusterd-nfs: makes an NFSv4 server discard the locks of a boot that is confirmed dead.
// docs/reference/man/clusterd-nfs.8.md describes it.
#include <unistd.h>

#include <csignal>
#include <iostream>
#include <string_view>
#include <utility>

#include "clusterd/base/version.h"
#include "clusterd/os/helper/caller.h"
#include "clusterd/os/helper/sandbox.h"
#include "resource-agents/nfs/helper/server_connection.h"

namespace {

constexpr const char* kUsage = R"(Usage: clusterd-nfs release < REQUEST

  release  Make an NFSv4 server discard the locks of a host's boot that has ended.

clusterd runs this program. Do not run it for a host that may still be running.
)";

using namespace clusterd;

// The server's replies are read without privileges, files or another socket.
Result<nfs::ServerConnection> connect_and_confine() {
  const auto request = nfs::decode_request(helper::read_request());
  if (!request) return request.error();
  auto connection = nfs::ServerConnection::open(request.value());
  if (!connection) return connection;
  // A failover waits for this program.
  Status confined =
      helper::enter_sandbox({.user = helper::account_of(helper::kNfsUser), .keeps_priority = true});
  if (confined) confined = helper::end_with_caller();
  if (!confined) return confined.error();
  return connection;
}

}  // namespace

int main(int argc, char** argv) {
  if (handle_version_option("clusterd-nfs", argc, argv)) return 0;
  const std::string_view command = argc == 2 ? argv[1] : "";
  if (command != "release") {
    (command == "--help" ? std::cout : std::cerr) << kUsage;
    return command == "--help" ? 0 : 2;
  }
  static_cast<void>(std::signal(SIGPIPE, SIG_IGN));  // libtirpc uses write()
  using Kind = nfs::ReleaseResult::Kind;
  auto connection = connect_and_confine();
  if (!connection) {
    helper::send_result(nfs::encode_result({Kind::unknown, connection.error().message}));
    ::_exit(1);
  }
  nfs::ServerConnection server = std::move(connection).value();
  const nfs::ReleaseResult result = server.replace_client();
  helper::send_result(nfs::encode_result(result));
  if (result.kind == Kind::released) server.remove_client();
  ::_exit(result.kind == Kind::released ? 0 : 1);  // a sanitizer's exit handler cannot run here
}
