// SlowLane builds the responses whose cost grows with the cluster, on its own thread, so that they
// delay no other request.
//
// Each kind of request has its own queue, and the queues take turns. Equal requests that wait at
// the same time share one response.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/adapters/http/response_cache.h"
#include "clusterd/base/time.h"
#include "clusterd/os/mailbox.h"
#include "clusterd/ports/website.h"

struct MHD_Connection;

namespace clusterd::http {

struct SlowRequests {
  // Returns the kind of a slow request, or an empty string for any other. It must not be the
  // request for a stream. The server's thread calls it.
  std::function<std::string(const HttpRequest& request)> kind_of{};
  // The lane's thread calls these two, `on_idle` when it has had no work for five seconds.
  std::function<HttpResponse(const HttpRequest& request)> get{};
  std::function<void()> on_idle = [] {};
};

class SlowLane {
 public:
  struct Job {
    HttpRequest request;
    std::vector<MHD_Connection*> waiting;
    bool compress = false;     // at least one client accepts gzip
    std::uint64_t change = 0;  // the counter of changes before the response was built
    std::shared_ptr<PreparedResponse> response{};  // null after an exception
    std::string error{};                           // its text
    Duration took{0};
  };

  // `count_changes` is called on the lane's thread.
  SlowLane(SlowRequests requests, std::function<std::uint64_t()> count_changes);
  // Waits for the job in progress, and drops the others.
  ~SlowLane();
  SlowLane(const SlowLane&) = delete;
  SlowLane& operator=(const SlowLane&) = delete;

  // The caller bounds the number of clients that wait.
  void submit(const std::string& kind, const HttpRequest& request, MHD_Connection* client,
              bool compress);
  [[nodiscard]] Mailbox<Job>& finished() { return finished_; }

 private:
  void run();
  void build(Job& job) const;

  const SlowRequests requests_;
  const std::function<std::uint64_t()> count_changes_;
  Mailbox<Job> finished_;
  std::mutex mutex_;                               // guards the next two
  std::map<std::string, std::deque<Job>> queues_;  // by kind; none of them is empty
  bool stopping_ = false;
  std::condition_variable changed_;
  std::thread thread_;
};

}  // namespace clusterd::http
