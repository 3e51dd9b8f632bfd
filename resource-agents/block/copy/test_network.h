// TestNetwork: the network of a test. It is a bridge in a network namespace of its own, so
// neither a copy nor a probe has a route to the host or to the production VM. The namespace has
// no name, and the kernel removes it when the test or the daemon ends.
#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/child_process.h"
#include "resource-agents/probes/reactor.h"

namespace clusterd::block {

// Returns an address that is in the same subnet as `guest`, for every prefix that leaves room for
// two hosts, and that is neither the first nor the last address of that subnet.
[[nodiscard]] IpAddress neighbor_of(const IpAddress& guest);

// Returns the address closest to `guest` that is not `taken`, beginning with neighbor_of(). Returns
// nullopt if the 256 addresses around the guest have none that could belong to a host.
[[nodiscard]] std::optional<IpAddress> free_neighbor_of(const IpAddress& guest,
                                                        const std::set<std::string>& taken);

// After create(), the methods may be called on any thread.
class TestNetwork {
 public:
  // `isolated`: the interfaces cannot reach each other.
  enum class Ports { isolated, connected };

  explicit TestNetwork(Ports ports);
  ~TestNetwork();
  TestNetwork(const TestNetwork&) = delete;
  TestNetwork& operator=(const TestNetwork&) = delete;

  // Creates the namespace, and starts a DHCP server. The server assigns `lease` if that is an IPv4
  // address. Fails without the privileges or the program `ip`. The other methods need one
  // successful call.
  [[nodiscard]] Status create(const std::optional<IpAddress>& lease);

  // Moves the devices `taps` into the namespace, and connects them to the bridge.
  [[nodiscard]] Status attach(const std::vector<std::string>& taps);

  // Returns the path with which `nsenter --net` enters the namespace.
  [[nodiscard]] std::string path() const;

  // Runs `task` on a thread in the namespace, and waits for it. The threads and programs that it
  // starts stay in the namespace, so it must not use anything that belongs to the rest of the
  // daemon.
  void inside(const std::function<void()>& task);

  // Makes `guest` reachable from the namespace, instead of the address of an earlier call for the
  // same copy. The probes come from a neighboring address. nullopt gives that address up.
  [[nodiscard]] Status reach(VmId copy, const std::optional<IpAddress>& guest);

  // Records that a copy uses these addresses, so that no probe comes from one of them.
  [[nodiscard]] Status reserve(const std::vector<std::string>& addresses);

  // Returns why a guest cannot get an address through DHCP, or an empty string if it can.
  [[nodiscard]] std::string dhcp_problem();

 private:
  using IpCommands = std::vector<std::vector<std::string>>;

  [[nodiscard]] Status configure(const IpCommands& commands);
  void start_dhcp(const std::string& range);
  [[nodiscard]] Status update_routes();

  const Ports ports_;
  probes::Reactor tasks_;
  std::thread thread_;
  pid_t thread_id_ = 0;
  std::mutex mutex_;  // guards the members below
  std::optional<ChildProcess> dhcp_;
  std::string dhcp_problem_;
  std::map<VmId, IpAddress> guests_;  // to be reached
  std::set<std::string> reserved_;
  std::set<std::string> sources_;  // the addresses that update_routes() has added, with prefixes
};

}  // namespace clusterd::block
