#include "fencing/agent/agent_call.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/notices/render.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"

namespace clusterd::agent {
namespace {

constexpr std::size_t kMaxSecret = 4096;
// The input must fit into a pipe that has no reader yet. The usual capacity is 64 KiB.
constexpr std::size_t kMaxInput = 48 * 1024;

bool is_plain_name(std::string_view name) {
  return !name.empty() && is_plain_text(name);
}

void add_line(WipedText& input, std::string_view key, std::string_view value) {
  input.append(key);
  input.append("=");
  input.append(value);
  input.append("\n");
}

std::optional<std::string_view> secret_file_problem(const struct stat& info) {
  if (!S_ISREG(info.st_mode)) return "is not a regular file";
  if (info.st_uid != 0) return "must be owned by root";
  if ((info.st_mode & 077) != 0) return "must not be accessible to group or others (chmod 600)";
  if (info.st_size > static_cast<off_t>(kMaxSecret)) return "is larger than 4 KiB";
  return std::nullopt;
}

// Returns the first trusted agent of that name, so that a user cannot block fencing by putting a
// file into an earlier directory. Otherwise returns an untrusted one, or an empty string.
std::string locate_agent(const std::string& name, std::string_view rest, uid_t user) {
  std::string untrusted;
  while (!rest.empty()) {
    const std::size_t end = std::min(rest.find(':'), rest.size());
    const std::string_view folder = rest.substr(0, end);
    rest.remove_prefix(std::min(end + 1, rest.size()));
    if (!folder.starts_with('/')) continue;  // must not depend on the working directory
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
  // Without O_NONBLOCK, opening a FIFO would block indefinitely.
  const Descriptor file{::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)};
  if (!file) return system_error(what, errno);
  struct stat info {};
  if (::fstat(file.get(), &info) != 0) return system_error(what, errno);
  if (const auto problem = secret_file_problem(info)) {
    return Error{fmt::format("{} {}", what, *problem)};
  }
  std::array<char, kMaxSecret> buffer{};
  const ssize_t got = ::read(file.get(), buffer.data(), buffer.size());
  const int error = errno;
  std::string_view value(buffer.data(), got > 0 ? static_cast<std::size_t>(got) : 0);
  if (value.ends_with('\n')) value.remove_suffix(1);
  if (value.ends_with('\r')) value.remove_suffix(1);
  WipedText secret;
  secret.append(value);
  const std::optional<Notice> invalid = check_fence_value(value);
  explicit_bzero(buffer.data(), buffer.size());
  if (got < 0) return system_error(what + " cannot be read", error);
  if (invalid) return Error{fmt::format("{} {}", what, render(invalid))};
  if (value.empty()) return Error{what + " is empty"};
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
  if (!name.starts_with("fence_") || !is_plain_name(name)) {
    return Error{fmt::format("invalid agent \"{}\": expected a name such as fence_ipmilan", name)};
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
    if (!is_plain_name(key)) return Error{fmt::format("invalid option name \"{}\"", key)};
    if (device.secrets.contains(key)) return Error{"option " + key + " is also given as a secret"};
    if (const auto problem = check_fence_option(key, value)) {
      return Error{fmt::format("option {} {}", key, render(problem))};
    }
    add_line(call.input, key, value);
    if (!value.empty() && is_confidential_option(key, value)) {
      call.secrets.emplace_back().append(value);
    }
  }
  for (const auto& [key, path] : device.secrets) {
    if (!is_plain_name(key) || check_fence_option(key, "")) {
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
  if (const auto problem = check_fence_value(node)) {
    return Error{"the node's name " + render(problem)};
  }
  add_line(call.input, "nodename", node);
  add_line(call.input, "action", action);
  if (call.input.view().size() > kMaxInput) return Error{"the options are larger than 48 KiB"};
  return call;
}

}  // namespace clusterd::agent
