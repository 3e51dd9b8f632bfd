// Sandbox: all that a helper program may use apart from its descriptors
// (docs/design/code.md#helper-programs).
//
// Our own programs call enter_sandbox() after they have been loaded, and so need no file at all.
// launch() starts any other program through clusterd-launcher, which makes the same call.
#pragma once

#include <linux/capability.h>

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/helper/users.h"

namespace clusterd::helper {

// Each level adds to the one before it. A call that is not permitted fails with ENOSYS.
enum class SystemCalls : std::uint8_t {
  descriptors,  // files, open sockets, memory and threads; no new socket or process, and no signal
  ordinary,     // all that do not administer the host, trace a process or change a namespace
  mounts,       // also mounts, new namespaces and keyrings
};

// Apart from `user`, the defaults permit as little as possible.
struct Sandbox {
  Account user{};
  SystemCalls calls = SystemCalls::descriptors;
  std::vector<int> capabilities{};  // such as CAP_FOWNER; they also limit root
  bool all_capabilities = false;    // only for root
  bool network = false;             // otherwise the process gets an empty network namespace
  bool all_files = false;  // otherwise its root directory has only those of these paths that exist
  std::vector<std::string> readable{};
  std::vector<std::string> writable{};
  // The daemon is favored by the scheduler and spared by the OOM killer. Most helpers must not be.
  bool keeps_priority = false;
};

// Returns the directories with the system's programs and libraries, followed by `more`.
[[nodiscard]] std::vector<std::string> system_paths(std::vector<std::string> more);
// Returns the sandbox of a program that mounts file systems. With CAP_SYS_ADMIN it could regain
// everything else, so only its system calls are limited.
[[nodiscard]] Sandbox mounting_sandbox();

// Confines this process and its future children. A process that is not root gets only the filter.
// Call it before any thread is started. After a failure the process must exit.
[[nodiscard]] Status enter_sandbox(const Sandbox& sandbox);
// Makes the kernel kill this process when the thread that has started it ends. Call it after
// enter_sandbox(), because a change of the user undoes it.
[[nodiscard]] Status end_with_caller();

// Starts a program in the sandbox, and binds it to the calling thread as end_with_caller() does.
// Fails as ChildProcess::spawn() does. If the sandbox or the program is unusable, the process
// prints the cause and exits with kLaunchFailed.
[[nodiscard]] Result<ChildProcess> launch(const Sandbox& sandbox, SpawnRequest request);
inline constexpr int kLaunchFailed = 126;
// Returns the command line that launch() runs for `command`.
[[nodiscard]] std::vector<std::string> launcher_command(const Sandbox& sandbox,
                                                        std::vector<std::string> command);
// Decodes the first argument of that command line. Accepts any input.
[[nodiscard]] Result<Sandbox> decode_sandbox(const std::string& text);

// Returns the path of one of our shared objects, which is beside this program in a build directory,
// and in ../lib/clusterd once installed.
[[nodiscard]] std::string sibling_library(const std::string& name);

}  // namespace clusterd::helper
