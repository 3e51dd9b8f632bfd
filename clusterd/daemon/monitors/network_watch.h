// NetworkWatch keeps the VLAN devices, bridges and filters of the named networks on this node, and
// answers the readiness checks for them (R45). It passes all other checks on. Main loop only.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/network_queries.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"
#include "clusterd/ports/resource_checker.h"
#include "clusterd/ports/sink.h"
#include "resource-agents/networks/network_needs.h"

namespace clusterd::node_daemon {

class NetworkWatch final : public ResourceChecker {
 public:
  // The references outlive this object, and the loop must not run after it is destroyed. `warn` is
  // called on the loop's thread.
  NetworkWatch(Loop& loop, ResourceChecker& others, Sink<ResourceCheckerEvent>& sink,
               std::string libvirt_uri, std::function<void(const std::string&)> warn);
  ~NetworkWatch() override;
  NetworkWatch(const NetworkWatch&) = delete;
  NetworkWatch& operator=(const NetworkWatch&) = delete;

  // Call this before any effect that follows from `state`. It is cheap if nothing has changed.
  // Until the first call, the host is left alone.
  void update(const ClusterState& state, NodeId self);
  void check(const CheckResources& request) override;
  // Returns why networks do not work, by bridge. This includes those that no VM uses.
  [[nodiscard]] const std::map<std::string, std::string>& faults() const { return faults_; }

 private:
  // Calls `begin` for one round at a time. That submits a job, whose completion calls end().
  class Rounds {
   public:
    enum class Outcome : std::uint8_t { unused, done, failed };

    Rounds(Loop& loop, std::function<void(Worker&)> begin);
    // Has a round begin soon. After a failure, that is the next retry.
    void request();
    void end(Outcome outcome);

   private:
    void begin_after(Duration delay);

    Loop& loop_;
    std::function<void(Worker&)> begin_;
    Loop::TimerId timer_ = Loop::kNoTimer;
    Duration retry_{0};  // the pause after the latest round, if that has failed
    bool is_running_ = false;
    bool is_requested_ = false;
    Worker worker_{loop_};
  };
  struct FilterMemory;

  void begin_links(Worker& worker);
  void begin_filters(Worker& worker);
  void watch_links(bool is_needed);
  void watch_rules(bool is_needed);
  void watch_events(Descriptor& events, bool is_needed, Result<Descriptor> (*subscribe)(),
                    std::function<void()> read);
  void watch_requests();
  void post(ResourcesChecked event);
  void warn_once(std::string& last, const std::string& line);

  Loop& loop_;
  ResourceChecker& others_;
  Sink<ResourceCheckerEvent>& sink_;
  std::string libvirt_uri_;
  std::function<void(const std::string&)> warn_;
  std::uint64_t version_ = 0;  // of the configuration
  std::string node_;
  std::vector<NetworkDevices> wanted_;
  std::shared_ptr<const Configuration> config_;  // null without networks
  std::shared_ptr<FilterMemory> filter_memory_;  // only for the worker of filters_
  networks::NetworkNeeds needs_;
  std::map<std::string, std::string> faults_;
  Descriptor link_events_;
  Descriptor rule_events_;
  Loop::TimerId expiry_ = Loop::kNoTimer;
  std::string link_warning_;
  std::string event_warning_;
  std::string filter_warning_;
  // They are separate, so that a hung libvirt does not delay the repair of a device.
  Rounds links_{loop_, [this](Worker& worker) { begin_links(worker); }};
  Rounds filters_{loop_, [this](Worker& worker) { begin_filters(worker); }};
};

}  // namespace clusterd::node_daemon
