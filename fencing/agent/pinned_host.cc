#include "fencing/agent/pinned_host.h"

#include <fmt/core.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <functional>
#include <sstream>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/result.h"
#include "clusterd/base/text.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/file.h"
#include "clusterd/os/start_thread.h"
#include "fencing/agent/agent_process.h"

namespace clusterd::agent {
namespace {

constexpr const char* kHosts = "/etc/hosts";
// A tmpfs covers this directory for a moment, so that a full disk cannot block a fence.
constexpr const char* kScratch = "/tmp";
constexpr const char* kDraft = "/tmp/hosts";

// Returns the hosts file `original` with only these addresses for `name`.
std::string pinned_hosts(const std::string& original, const std::string& name,
                         const std::vector<std::string>& addresses) {
  std::string hosts;
  for (const std::string& address : addresses)
    hosts += fmt::format("{0} {1} {1}.\n", address, name);
  std::istringstream lines(original);
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    for (std::string word; words >> word;) {
      if (lower_ascii(word) != name) hosts += word + " ";
    }
    hosts += "\n";
  }
  return hosts;
}

// Moves the calling thread into a new mount namespace with its own /etc/hosts.
Status enter_namespace(const std::string& name, const std::vector<std::string>& addresses) {
  const auto original = read_file(kHosts);
  if (!original) return original.error();
  if (::unshare(CLONE_NEWNS) != 0 ||
      ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0 ||
      ::mount("tmpfs", kScratch, "tmpfs", MS_NOSUID | MS_NODEV, nullptr) != 0) {
    return system_error("cannot create a mount namespace", errno);
  }
  const std::string hosts = pinned_hosts(original.value().value_or(""), name, addresses);
  Status written = write_file(kDraft, hosts, ::fdatasync);
  if (!written) return written;
  if (::mount(kDraft, kHosts, nullptr, MS_BIND, nullptr) != 0 ||
      ::umount2(kScratch, MNT_DETACH) != 0) {
    return system_error("cannot mount a private /etc/hosts", errno);
  }
  return ok_status();
}

}  // namespace

std::string host_name_of(const FenceDevice& device) {
  std::string host = fence_host(device);
  // fence_redfish accepts a port after the name.
  if (std::ranges::count(host, ':') == 1) host.erase(host.find(':'));
  const bool is_name =
      !host.empty() && !host.starts_with('-') && is_plain_text(host) && !IpAddress::parse(host);
  return is_name ? host : "";
}

Result<AgentProcess> spawn_lookup(const std::string& name) {
  SpawnRequest request;
  request.command = {"/usr/bin/getent", "ahosts", name};
  auto spawned = ChildProcess::spawn(request);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return Error{failed->problem};
  return AgentProcess(std::get<ChildProcess>(std::move(spawned)));
}

std::vector<std::string> parse_host_addresses(std::string_view output) {
  std::vector<std::string> texts;
  std::istringstream lines{std::string(output)};
  for (std::string line; std::getline(lines, line);) {
    texts.push_back(line.substr(0, line.find(' ')));
  }
  return canonical_addresses(texts, kMaxDeviceAddresses);
}

Status with_pinned_host(const std::string& name, const std::vector<std::string>& addresses,
                        const std::function<void()>& start) {
  Status status = ok_status();
  try {
    // A mount namespace belongs to one thread, and the caller must keep its own.
    start_thread_without_signals([&] {
      status = enter_namespace(name, addresses);
      if (status) start();
    }).join();
  } catch (const std::system_error& error) {
    return system_error("cannot start a thread", error.code().value());
  }
  return status;
}

}  // namespace clusterd::agent
