// `clusterctl vm pause-captures`: runs a program while neither a backup nor replication has a
// capture of the VM, during which QEMU would reject a resize, a commit or a block copy.
#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <thread>

#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/notices/captures.h"
#include "clusterd/os/pause_lock.h"

namespace clusterd::ctl {
namespace {

constexpr std::uint64_t kDefaultPauseSeconds = 300;
constexpr std::uint64_t kMaxPauseSeconds = 86'400;
constexpr Duration kPausePollInterval{2};  // the captures of a first copy follow each other closely

// Replaces this process, so that the program inherits the lock and gives the exit status.
int run_with_lock(const Options& options, const Descriptor& lock,
                  std::vector<std::string> program) {
  std::vector<char*> words;
  for (std::string& word : program) words.push_back(word.data());
  words.push_back(nullptr);
  if (::fcntl(lock.get(), F_SETFD, 0) == 0) ::execvp(words.front(), words.data());
  const std::string cause = std::strerror(errno);
  return reject(options, notice::ctl_pause_cannot_run(program.front(), cause));
}

int pause_captures(const Options& options, const std::string& name, Duration limit,
                   const std::vector<std::string>& program) {
  const auto selected = query_vms(options, {{name}, ""});
  if (const auto* failed = std::get_if<ControlReply>(&selected)) return finish(options, *failed);
  const VmReport& vm = std::get<StatusReport>(selected).vms.at(0);
  if (!vm.node.empty() && !local_uri_of_domain(options, vm.uuid)) {
    return reject(options, notice::ctl_pause_other_node(name, vm.node));
  }
  const auto deadline = std::chrono::steady_clock::now() + options.timeout;
  while (std::chrono::steady_clock::now() < deadline) {
    const auto lock = try_pause_work(capture_pause_file(options.run_dir, vm.uuid), limit);
    if (!lock) return reject(options, notice::ctl_pause_failed(name, lock.error().message));
    if (lock.value()) return run_with_lock(options, *lock.value(), program);
    std::this_thread::sleep_for(kPausePollInterval);
  }
  return reject(options, notice::ctl_pause_capture_open(name));
}

}  // namespace

Command vm_pause_captures_command() {
  static std::string name;
  static std::vector<std::string> program;
  static std::optional<std::uint64_t> limit;
  return {"pause-captures",
          "Run a program, such as `virsh blockresize`, while no backup or replication reads a VM",
          {{.name = "name", .target = &name, .help = "Name of the VM", .required = true},
           {.name = "program",
            .target = &program,
            .help = "The program and its arguments, after --",
            .required = true},
           {.name = "--limit",
            .target = &limit,
            .help = "Seconds after which captures continue anyway (default: 300)",
            .max = kMaxPauseSeconds}},
          [](const Options& options) {
            const std::chrono::seconds time(limit.value_or(kDefaultPauseSeconds));
            return pause_captures(options, name, time, program);
          }};
}

}  // namespace clusterd::ctl
