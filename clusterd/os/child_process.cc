#include "clusterd/os/child_process.h"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <utility>
#include <vector>

#include "clusterd/base/assert.h"
#include "clusterd/os/file.h"
#include "clusterd/os/trusted_path.h"

namespace clusterd {
namespace {

constexpr std::size_t kMaxDescendants = 256;
constexpr Duration kKillTimeout{1000};

struct Pipe {
  Descriptor read;
  Descriptor write;
  bool open(int flags) {
    std::array<int, 2> ends{};
    if (::pipe2(ends.data(), O_CLOEXEC | flags) != 0) return false;
    read.reset(ends[0]);
    write.reset(ends[1]);
    return true;
  }
};

// Owns the attributes and file actions for posix_spawn().
class SpawnPlan {
 public:
  SpawnPlan() {
    ::posix_spawnattr_init(&attributes);
    ::posix_spawn_file_actions_init(&actions);
  }
  ~SpawnPlan() {
    ::posix_spawn_file_actions_destroy(&actions);
    ::posix_spawnattr_destroy(&attributes);
  }
  SpawnPlan(const SpawnPlan&) = delete;
  SpawnPlan& operator=(const SpawnPlan&) = delete;

  // A new session is also a new process group and has no terminal. The program inherits neither the
  // signal mask of the calling thread nor the signals that the daemon ignores.
  bool set_up(int input, int output, const SpawnRequest& request) {
    const int errors = request.error_fd >= 0 ? request.error_fd : output;
    sigset_t none;
    sigset_t caught;
    sigemptyset(&none);
    sigfillset(&caught);
    sigdelset(&caught, SIGKILL);
    sigdelset(&caught, SIGSTOP);
    return ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK |
                                                       POSIX_SPAWN_SETSIGDEF) == 0 &&
           ::posix_spawnattr_setsigmask(&attributes, &none) == 0 &&
           ::posix_spawnattr_setsigdefault(&attributes, &caught) == 0 &&
           ::posix_spawn_file_actions_adddup2(&actions, input, 0) == 0 &&
           ::posix_spawn_file_actions_adddup2(&actions, output, 1) == 0 &&
           (request.discard_stderr
                ? ::posix_spawn_file_actions_addopen(&actions, 2, "/dev/null", O_WRONLY, 0)
                : ::posix_spawn_file_actions_adddup2(&actions, errors, 2)) == 0 &&
           pass_only(request.pass_fds) &&
           ::posix_spawn_file_actions_addchdir_np(&actions, request.directory.c_str()) == 0;
  }

  // Renumbers `passed` from 3 upwards, and closes all other descriptors above 2.
  bool pass_only(const std::vector<int>& passed) {
    const int end = 3 + static_cast<int>(passed.size());
    int next = 3;
    for (const int fd : passed) {
      // The copy is above the new numbers, so that no step overwrites the source of a later one.
      const Descriptor& copy = copies.emplace_back(::fcntl(fd, F_DUPFD_CLOEXEC, end));
      if (::posix_spawn_file_actions_adddup2(&actions, copy.get(), next++) != 0) return false;
    }
    return ::posix_spawn_file_actions_addclosefrom_np(&actions, end) == 0;
  }

  posix_spawnattr_t attributes;
  posix_spawn_file_actions_t actions;
  std::vector<Descriptor> copies;
};

std::vector<pid_t> children_of(pid_t pid) {
  std::vector<pid_t> children;
  const std::string tasks = "/proc/" + std::to_string(pid) + "/task";
  DIR* folder = ::opendir(tasks.c_str());
  if (folder == nullptr) return children;
  while (const dirent* entry = ::readdir(folder)) {
    if (entry->d_name[0] == '.') continue;
    std::ifstream list(tasks + "/" + std::string(entry->d_name) + "/children");
    for (pid_t child = 0; list >> child;) children.push_back(child);
  }
  ::closedir(folder);
  return children;
}

bool out_of_resources(int error) {
  return error == EAGAIN || error == ENOMEM || error == EMFILE || error == ENFILE;
}

NotSpawned not_spawned(const std::string& what, int error) {
  return {system_error(what, error).message, out_of_resources(error)};
}

// Returns the null-terminated array for execve(), which points into `texts`.
std::vector<char*> pointers(std::vector<std::string>& texts) {
  std::vector<char*> list;
  for (std::string& text : texts) list.push_back(text.data());
  list.push_back(nullptr);
  return list;
}

// Sends SIGSTOP down the process tree and appends the descendants to `found`. A stopped parent
// cannot reap its children, so their pids cannot be reused before the kill.
void stop_tree(pid_t root, std::vector<pid_t>& found) {
  std::vector<pid_t> open{root};
  while (!open.empty() && found.size() < kMaxDescendants) {
    const pid_t pid = open.back();
    open.pop_back();
    ::kill(pid, SIGSTOP);
    for (const pid_t child : children_of(pid)) {
      found.push_back(child);
      open.push_back(child);
    }
  }
}

}  // namespace

std::string sibling_program(const std::string& name) {
  std::error_code error;
  const std::filesystem::path beside =
      std::filesystem::read_symlink(kOwnProgram, error).parent_path() / name;
  return !error && ::access(beside.c_str(), X_OK) == 0 ? beside.string() : "/usr/sbin/" + name;
}

std::variant<ChildProcess, NotSpawned> ChildProcess::spawn(const SpawnRequest& request) {
  CLUSTERD_ASSERT(!request.command.empty());
  const bool is_own = request.command.front() == kOwnProgram;
  if (const auto untrusted = is_own ? std::nullopt : check_command(request.command, ::geteuid())) {
    return NotSpawned{.problem = untrusted->message(), .untrusted = true};
  }
  Pipe input;
  Pipe output;
  SpawnPlan plan;
  if (!input.open(O_NONBLOCK) || !output.open(0)) return not_spawned("pipe", errno);
  const auto size = static_cast<ssize_t>(request.input.size());
  if (::write(input.write.get(), request.input.data(), request.input.size()) != size) {
    return NotSpawned{"the input of the program does not fit into a pipe"};
  }
  input.write.reset();
  // pipe2 made both ends non-blocking, but the program expects an ordinary standard input.
  ::fcntl(input.read.get(), F_SETFL, 0);
  ::fcntl(output.read.get(), F_SETFL, O_NONBLOCK);
  const int input_fd = request.input_fd >= 0 ? request.input_fd : input.read.get();
  if (!plan.set_up(input_fd, output.write.get(), request)) {
    return NotSpawned{"cannot start the program: out of memory or descriptors", true};
  }
  std::vector<std::string> command = request.command;
  std::vector<std::string> environment = request.environment;
  ChildProcess process;
  const int error =
      ::posix_spawn(&process.pid_, command.front().c_str(), &plan.actions, &plan.attributes,
                    pointers(command).data(), pointers(environment).data());
  if (error != 0) {
    process.pid_ = -1;
    return not_spawned(command.front(), error);
  }
  process.output_ = std::move(output.read);
  process.leaves_daemons_ = request.leaves_daemons;
  // glibc 2.36 declares pidfd_open without C linkage, so C++ cannot link it.
  process.pidfd_.reset(static_cast<int>(::syscall(SYS_pidfd_open, process.pid_, 0U)));
  // A program that cannot be watched is killed at once. The caller never sees it exit, so its
  // deadline expires and the outcome is unknown.
  if (!process.pidfd_) process.kill_all();
  return process;
}

ChildProcess::ChildProcess(ChildProcess&& other) noexcept
    : pid_(std::exchange(other.pid_, -1)),
      pidfd_(std::move(other.pidfd_)),
      output_(std::move(other.output_)),
      leaves_daemons_(other.leaves_daemons_) {}

ChildProcess::~ChildProcess() {
  end(kKillTimeout);
}

void ChildProcess::read_output(const OutputHandler& on_output) {
  std::array<char, 4096> buffer{};
  // The loop is bounded, so that a program with endless output cannot block the caller.
  for (int round = 0; round < 16 && output_; ++round) {
    const ssize_t got = ::read(output_.get(), buffer.data(), buffer.size());
    if (got > 0) {
      on_output({buffer.data(), static_cast<std::size_t>(got)});
    } else if (got == 0 || (errno != EAGAIN && errno != EINTR)) {
      output_.reset();
    } else if (errno == EAGAIN) {
      break;
    }
  }
  explicit_bzero(buffer.data(), buffer.size());
}

std::optional<ChildProcess::Ended> ChildProcess::wait(Duration timeout,
                                                      const OutputHandler& on_output) {
  using Clock = std::chrono::steady_clock;
  const auto deadline = Clock::now() + timeout;
  for (Duration left = timeout; pidfd_ && left > Duration(0);
       left = std::chrono::ceil<Duration>(deadline - Clock::now())) {
    std::array<pollfd, 2> fds{{{exit_fd(), POLLIN, 0}, {output_fd(), POLLIN, 0}}};
    if (::poll(fds.data(), fds.size(), static_cast<int>(left.count())) <= 0) continue;
    read_output(on_output);
    if (fds[0].revents != 0) return reap();
  }
  return std::nullopt;
}

void ChildProcess::send_signal(int number) const {
  if (pid_ > 0) ::kill(pid_, number);
}

void ChildProcess::kill_all() {
  CLUSTERD_ASSERT(pid_ > 0);
  std::vector<pid_t> descendants;
  stop_tree(pid_, descendants);
  ::kill(-pid_, SIGKILL);
  for (const pid_t pid : descendants) ::kill(pid, SIGKILL);
}

void ChildProcess::end(Duration timeout) {
  if (pid_ <= 0) return;
  kill_all();
  pollfd ended{exit_fd(), POLLIN, 0};
  const bool gone = pidfd_ && ::poll(&ended, 1, static_cast<int>(timeout.count())) == 1;
  ::waitpid(pid_, nullptr, gone ? 0 : WNOHANG);
  pid_ = -1;
}

ChildProcess::Ended ChildProcess::reap() {
  CLUSTERD_ASSERT(pid_ > 0);
  // Kill before reaping: until then, no other process group can reuse the id.
  if (!leaves_daemons_) ::kill(-pid_, SIGKILL);
  siginfo_t info{};
  ::waitid(P_PID, static_cast<id_t>(pid_), &info, WEXITED);
  pid_ = -1;
  return {info.si_code != CLD_EXITED, info.si_status};
}

ChildProcess::OutputHandler append_to(std::string& output, std::size_t limit) {
  return [&output, limit](std::string_view more) {
    output.append(more.substr(0, limit - output.size()));
  };
}

}  // namespace clusterd
