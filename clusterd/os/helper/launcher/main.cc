// clusterd-launcher: runs another program in a sandbox. docs/reference/man/clusterd-launcher.8.md
// describes it.
#include <unistd.h>

#include <cerrno>
#include <iostream>

#include "clusterd/base/version.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/sandbox.h"

int main(int argc, char** argv) {
  using namespace clusterd;
  if (handle_version_option("clusterd-launcher", argc, argv)) return 0;
  if (argc < 3) {
    const bool asked = argc == 2 && std::string_view(argv[1]) == "--help";
    (asked ? std::cout : std::cerr)
        << "Usage: clusterd-launcher SANDBOX PROGRAM [ARGUMENT...]\n\n"
           "Runs a program in a sandbox. clusterd and clusterctl run this program.\n";
    return asked ? 0 : 2;
  }
  const auto sandbox = helper::decode_sandbox(argv[1]);
  Status done = sandbox ? helper::enter_sandbox(sandbox.value()) : sandbox.error();
  if (done) done = helper::end_with_caller();
  if (done) {
    ::execvp(argv[2], argv + 2);
    const int error = errno;
    done = system_error(std::string("cannot run ") + argv[2], error);
  }
  std::cerr << done.error().message << '\n';
  ::_exit(helper::kLaunchFailed);
}
