// ChildProcess: the only way in which clusterd starts another program.
//
// The program runs in its own session and process group, and is watched through a pidfd. Its input
// pipe is filled before it starts, so writing never blocks or raises SIGPIPE.
//
// The calling process must not ignore SIGCHLD, and must not wait for arbitrary children.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/os/descriptor.h"

namespace clusterd {

// The program of this process, even if its file has been replaced. It is always trusted.
inline constexpr const char* kOwnProgram = "/proc/self/exe";

// Returns the path of a program that is installed beside that of this process or in /usr/sbin.
[[nodiscard]] std::string sibling_program(const std::string& name);

struct SpawnRequest {
  std::vector<std::string> command;      // an absolute path and its arguments; no shell is used
  std::vector<std::string> environment;  // NAME=value; nothing is inherited
  std::string_view input;       // must fit into a pipe (64 KiB); needed only during spawn()
  bool discard_stderr = false;  // otherwise it shares a pipe with the standard output
  bool leaves_daemons = false;  // its process group is not killed if it exits by itself
  int input_fd = -1;            // if set, this is the standard input instead of `input`
  std::vector<int> pass_fds{};  // the program gets these as its descriptors 3, 4 and so on
  int error_fd = -1;            // if set, this is the standard error
  std::string directory = "/";  // the working directory
};

// The program was not started.
struct NotSpawned {
  std::string problem;
  bool out_of_resources = false;  // this node lacks processes, memory or descriptors
  bool untrusted = false;         // another user could have modified the program (trusted_path.h)
};

class ChildProcess {
 public:
  struct Ended {
    bool by_signal = false;
    int code = 0;  // the exit status, or the signal number

    [[nodiscard]] bool succeeded() const { return !by_signal && code == 0; }
  };
  using OutputHandler = std::function<void(std::string_view)>;

  // Starts the program, unless check_command() finds that another user could have modified it.
  [[nodiscard]] static std::variant<ChildProcess, NotSpawned> spawn(const SpawnRequest& request);
  // Kills the program if it is still running, and waits up to one second for it to exit.
  ~ChildProcess();
  ChildProcess(ChildProcess&& other) noexcept;
  ChildProcess& operator=(ChildProcess&&) = delete;
  ChildProcess(const ChildProcess&) = delete;
  ChildProcess& operator=(const ChildProcess&) = delete;

  // Returns a descriptor that is readable once the program has exited. Returns -1 if the program
  // could not be watched, in which case it has been killed.
  [[nodiscard]] int exit_fd() const { return pidfd_.get(); }
  // Returns the process id, or -1 after the program has been reaped.
  [[nodiscard]] pid_t pid() const { return pid_; }
  // Returns a descriptor that is readable when there is output, or -1 after the end of the output.
  [[nodiscard]] int output_fd() const { return output_.get(); }
  // Passes on up to 64 KiB of output without blocking. Wipes its buffer, which may contain secrets.
  void read_output(const OutputHandler& on_output);
  // Passes on the output until the program exits, and then reaps it. Returns nullopt if it has not
  // exited within `timeout`, or at once if it cannot be watched.
  [[nodiscard]] std::optional<Ended> wait(Duration timeout, const OutputHandler& on_output);

  // Sends a signal to the program alone. Has no effect after it has been reaped.
  void send_signal(int number) const;
  // Sends SIGKILL to the process group and to descendants that have left it, such as an ssh that an
  // agent runs on a pseudo-terminal. A descendant whose parent has already exited is not found.
  void kill_all();
  // Kills the program and waits up to `timeout` to reap it. After that it is abandoned.
  void end(Duration timeout);
  // Kills the rest of the process group and returns the exit status. exit_fd() must be readable.
  [[nodiscard]] Ended reap();

 private:
  ChildProcess() = default;

  pid_t pid_ = -1;  // -1 after the program has been reaped
  Descriptor pidfd_;
  Descriptor output_;
  bool leaves_daemons_ = false;
};

// Returns a handler that appends to `output`, until that has `limit` bytes.
[[nodiscard]] ChildProcess::OutputHandler append_to(std::string& output, std::size_t limit);

}  // namespace clusterd
