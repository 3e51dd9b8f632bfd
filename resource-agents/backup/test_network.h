// TestNetwork: the network of a restore test. It is a bridge in a network namespace of its own, so
// neither the copy nor a probe has a route to the host or to the production VM. The namespace has
// no name, and the kernel removes it when the test or the daemon ends.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/adapters/process/child_process.h"
#include "clusterd/base/ip_address.h"
#include "clusterd/base/result.h"
#include "resource-agents/probes/reactor.h"

namespace clusterd::backup {

// Returns an address that is in the same subnet as `guest`, for every prefix that leaves room for
// two hosts, and that is neither the first nor the last address of that subnet.
[[nodiscard]] IpAddress neighbor_of(const IpAddress& guest);

class TestNetwork {
 public:
  TestNetwork();
  ~TestNetwork();
  TestNetwork(const TestNetwork&) = delete;
  TestNetwork& operator=(const TestNetwork&) = delete;

  // Creates the namespace, moves the devices `taps` into it, and starts a DHCP server. The server
  // assigns `lease` if that is an IPv4 address. Fails without the privileges or the program `ip`.
  // The other methods need one successful call.
  [[nodiscard]] Status create(const std::vector<std::string>& taps,
                              const std::optional<IpAddress>& lease);

  // Runs `task` on a thread in the namespace, and waits for it. The threads and programs that it
  // starts stay in the namespace, so it must not use anything that belongs to the rest of the
  // daemon.
  void inside(const std::function<void()>& task);

  // Makes `guest` reachable from the namespace, instead of the address of an earlier call.
  [[nodiscard]] Status reach(const IpAddress& guest);

  // Returns why a guest cannot get an address through DHCP, or an empty string if it can.
  [[nodiscard]] std::string dhcp_problem();

 private:
  using IpCommands = std::vector<std::vector<std::string>>;

  [[nodiscard]] Status configure(const IpCommands& commands);
  void start_dhcp(const std::string& range);

  probes::Reactor tasks_;
  std::thread thread_;
  std::optional<ChildProcess> dhcp_;
  std::string dhcp_problem_;
  std::string source_;  // the address that reach() has added
};

}  // namespace clusterd::backup
