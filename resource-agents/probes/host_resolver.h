// HostResolver: keeps the IP addresses of the nodes and the fence devices up to date.
//
// Name resolution and Corosync can block, so both are queried on a thread of this class: after
// every set(), and periodically. A failed query keeps the previous result.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <thread>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/result.h"
#include "clusterd/model/vm/health.h"

namespace clusterd::probes {

struct ExcludedAddresses {
  std::set<IpAddress> nodes;
  std::set<IpAddress> fence_devices;
  // Is set while an address may be missing from the sets, and gives the cause.
  std::optional<Error> incomplete;
};

class HostResolver {
 public:
  // Returns the addresses or host names of all Corosync links. May block.
  using ReadLinks = std::function<Result<std::set<std::string>>()>;

  // `read_links` may be empty. It must own what it uses, because a call that is blocked can outlive
  // this object. `interval` is the time between two refreshes.
  HostResolver(ReadLinks read_links, Duration interval);
  // Does not wait for a query that is in progress.
  ~HostResolver();
  HostResolver(const HostResolver&) = delete;
  HostResolver& operator=(const HostResolver&) = delete;

  // Replaces the declared hosts. IP addresses take effect at once, and addresses() is incomplete
  // until the new host names are resolved. Does not block.
  void set(const ExcludeFromProbes& hosts);

  // Returns the current result, never null. Does not block.
  [[nodiscard]] std::shared_ptr<const ExcludedAddresses> addresses() const;

 private:
  struct State;

  std::shared_ptr<State> state_;
  std::thread thread_;
};

}  // namespace clusterd::probes
