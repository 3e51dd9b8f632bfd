#include "fencing/agent/agent_call.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <utility>

#include "clusterd/model/fence_option.h"

namespace clusterd {
namespace {

constexpr std::size_t kMaxSecret = 4096;
// A pipe takes this much without a reader (its smallest capacity is one page, its usual 64 KiB).
constexpr std::size_t kMaxInput = 48 * 1024;

std::string system_error(int number) {
  std::array<char, 128> buffer{};
  return strerror_r(number, buffer.data(), buffer.size());
}

bool plain_word(std::string_view word) {
  return !word.empty() && std::all_of(word.begin(), word.end(), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           c == '_' || c == '-' || c == '.';
  });
}

void add_line(WipedText& input, std::string_view key, std::string_view value) {
  input.append(key);
  input.append("=");
  input.append(value);
  input.append("\n");
}

struct Descriptor {
  int fd;
  ~Descriptor() {
    if (fd >= 0) ::close(fd);
  }
};

std::string unfit_file(const struct stat& info) {
  if (!S_ISREG(info.st_mode)) return "is not a regular file";
  if (info.st_uid != 0) return "must be owned by root";
  if ((info.st_mode & 077) != 0) return "must not be accessible to group or others (chmod 600)";
  if (info.st_size > static_cast<off_t>(kMaxSecret)) return "is larger than 4 KiB";
  return {};
}

// Returns the first trusted agent of that name, so that a user cannot block fencing by putting a
// file into an earlier directory. Otherwise returns an untrusted one, or an empty string.
std::string locate_agent(const std::string& name, std::string_view rest, uid_t user) {
  std::string untrusted;
  while (!rest.empty()) {
    const std::size_t end = std::min(rest.find(':'), rest.size());
    const std::string_view folder = rest.substr(0, end);
    rest.remove_prefix(std::min(end + 1, rest.size()));
    if (!folder.starts_with('/')) continue;  // never relative to where the daemon happens to be
    const std::string program = std::string(folder) + "/" + name;
    struct stat info {};
    if (::stat(program.c_str(), &info) == 0 && S_ISREG(info.st_mode) &&
        ::access(program.c_str(), X_OK) == 0) {
      if (!check_command({program}, user)) return program;
      if (untrusted.empty()) untrusted = program;
    }
  }
  return untrusted;
}

}  // namespace

Result<WipedText> read_secret(const std::string& path) {
  const std::string what = "secret file " + path;
  // Without O_NONBLOCK a FIFO of that name would block for ever.
  const Descriptor file{::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)};
  if (file.fd < 0) return Error{what + ": " + system_error(errno)};
  struct stat info {};
  if (::fstat(file.fd, &info) != 0) return Error{what + ": " + system_error(errno)};
  if (const std::string problem = unfit_file(info); !problem.empty()) {
    return Error{what + " " + problem};
  }
  std::array<char, kMaxSecret> buffer{};
  const ssize_t got = ::read(file.fd, buffer.data(), buffer.size());
  const int error = errno;
  std::string_view value(buffer.data(), got > 0 ? static_cast<std::size_t>(got) : 0);
  if (value.ends_with('\n')) value.remove_suffix(1);
  if (value.ends_with('\r')) value.remove_suffix(1);
  WipedText secret;
  secret.append(value);
  std::string problem = unfit_fence_value(value);
  if (got < 0) problem = "cannot be read: " + system_error(error);
  if (problem.empty() && value.empty()) problem = "is empty";
  explicit_bzero(buffer.data(), buffer.size());
  if (!problem.empty()) return Error{what + " " + problem};
  return secret;
}

std::string agent_search_path(const std::string& given) {
  std::string path = given;
  if (path.empty()) {
    if (const char* own = ::getenv("PATH")) path = own;
  }
  return path + (path.empty() ? "" : ":") + "/usr/sbin:/usr/bin:/sbin:/bin";
}

Result<std::string> find_agent(const std::string& name, const std::string& search_path) {
  if (!name.starts_with("fence_") || !plain_word(name)) {
    return Error{"agent " + name + ": only agents named fence_... are run"};
  }
  const std::string program = locate_agent(name, search_path, ::geteuid());
  if (program.empty()) return Error{"agent " + name + " is not installed on this node"};
  if (const auto untrusted = check_command({program}, ::geteuid())) {
    return Error{"agent " + untrusted->message()};
  }
  return program;
}

std::optional<UntrustedPath> check_device_files(const FenceDevice& device,
                                                const std::string& search_path, uid_t user) {
  const std::string program = locate_agent(device.agent, search_path, user);
  if (auto untrusted = check_command({program}, user)) return untrusted;
  for (const auto& [name, value] : device.options) {
    // These two files can name programs to run.
    if (!is_command_option(name) && name != "kubeconfig" && name != "openrc") continue;
    if (auto untrusted = check_command(command_words(value), user)) return untrusted;
  }
  for (const auto& [name, path] : device.secrets) {
    if (auto untrusted = check_path(path, user)) return untrusted;
  }
  return std::nullopt;
}

Result<AgentCall> prepare_call(const FenceDevice& device, std::string_view action,
                               const std::string& node, const std::string& search_path) {
  AgentCall call;
  auto program = find_agent(device.agent, search_path);
  if (!program) return program.error();
  call.program = std::move(program).value();
  for (const auto& [key, value] : device.options) {
    if (!plain_word(key)) return Error{"option " + key + " is not an option's name"};
    if (device.secrets.contains(key)) return Error{"option " + key + " is also given as a secret"};
    if (const std::string problem = unfit_fence_option(key, value); !problem.empty()) {
      return Error{"option " + key + " " + problem};
    }
    add_line(call.input, key, value);
    if (!value.empty() && is_confidential_option(key, value)) {
      call.secrets.emplace_back().append(value);
    }
  }
  for (const auto& [key, path] : device.secrets) {
    if (!plain_word(key) || !unfit_fence_option(key, "").empty()) {
      return Error{"secret " + key + " is not allowed"};
    }
    auto secret = read_secret(path);
    if (!secret) return secret.error().in(key);
    call.secrets.push_back(std::move(secret).value());
    add_line(call.input, key, call.secrets.back().view());
  }
  if (const auto untrusted = check_device_files(device, search_path, ::geteuid())) {
    return Error{untrusted->message()};
  }
  if (const std::string problem = unfit_fence_value(node); !problem.empty()) {
    return Error{"the node's name " + problem};
  }
  add_line(call.input, "nodename", node);
  add_line(call.input, "action", action);
  if (call.input.view().size() > kMaxInput) return Error{"the options are larger than 48 KiB"};
  return call;
}

}  // namespace clusterd
