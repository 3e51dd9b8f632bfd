// PointApi: the restore points in the HTTP API (docs/design/console.md#the-api).
//
// The cluster state does not list the points, so clusterd-mover reads them from the repositories.
// Each repository has its own queue, in which one listing runs at a time, and later requests reuse
// it. Readers therefore cannot start more than one process for a repository, keep a working one
// busy, or delay its listing with requests for a failing one.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/base/time.h"
#include "clusterd/ports/website.h"

namespace clusterd {
struct ClusterState;
}

namespace clusterd::node_daemon {

class PointApi {
 public:
  static constexpr Duration kTimeout{30'000};    // of a request, including its time in the queue
  static constexpr Duration kLifetime{30'000};   // of a listing, unless a task ends earlier
  static constexpr std::size_t kMaxWaiting = 8;  // for each repository

  using Clock = std::chrono::steady_clock;
  // Returns the points of a repository. It must end soon after `cancelled` has returned true.
  using List = std::function<mover::Outcome<mover::Points>(const mover::Repository& repository,
                                                           const std::function<bool()>& cancelled)>;
  // The implementation of List that runs clusterd-mover.
  static mover::Outcome<mover::Points> list_with_mover(const mover::Repository& repository,
                                                       const std::function<bool()>& cancelled);

  struct Ports {
    // Runs the jobs of each repository one after the other, on a thread that only they use. They
    // may outlive the PointApi.
    std::function<void(const std::string& repository, std::function<void()> job)> submit;
    List list = list_with_mover;
    std::function<Clock::time_point()> now = Clock::now;
  };
  explicit PointApi(Ports ports);
  // Cancels the listings. The waiting requests get an error.
  ~PointApi();
  PointApi(const PointApi&) = delete;
  PointApi& operator=(const PointApi&) = delete;

  [[nodiscard]] static bool serves(const std::string& path);

  // Calls `respond` exactly once, now or from a job. `synced` is false if `state` may be outdated.
  // Precondition: serves(request.path). Only one thread may call it.
  void get(const HttpRequest& request, const ClusterState& state, bool synced,
           const PostHandler::Respond& respond);

 private:
  struct Query;
  class Lister;
  class Reply;

  const Ports ports_;
  std::map<std::string, std::shared_ptr<Lister>> listers_;  // by repository
};

}  // namespace clusterd::node_daemon
