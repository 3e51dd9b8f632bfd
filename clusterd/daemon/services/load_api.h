// LoadApi: the load of the last hour in the HTTP API (docs/design/console.md#load-graphs). Each
// node records its own host and domains, so a request for a VM queries all nodes, over the port of
// the consoles.
#pragma once

#include <map>
#include <memory>

#include "clusterd/daemon/services/console_listener.h"
#include "clusterd/ports/website.h"

namespace clusterd {
class Controller;
}

namespace clusterd::node_daemon {

class LoadApi {
 public:
  // `port` is `console_port`, and `read_own` returns the records of this node. The references
  // outlive the object, and the loop does not run after its destruction.
  LoadApi(Loop& loop, const Controller& controller, std::uint16_t port, console::ReadLoad read_own);

  [[nodiscard]] static bool serves(const std::string& path);

  // Implements HttpServerOptions::get_later. Only one thread may call it. It responds within five
  // seconds, and the response names the nodes whose records it lacks.
  bool get(const HttpRequest& request, const PostHandler::Respond& respond);

 private:
  struct Request {
    PostHandler::Respond respond;  // empty after the response
    LoadQuery query;
    LoadGraph graph;
    std::map<NodeId, std::string> awaited;
    bool reads_links = false;
    Loop::TimerId deadline = Loop::kNoTimer;
    std::vector<std::unique_ptr<console::RelayThread>> threads;
  };

  // All of these run on the loop.
  void begin(const HttpRequest& http, const PostHandler::Respond& respond);
  void collect(Request request, const std::vector<NodeId>& nodes);
  void query_peers(std::uint64_t id, const Result<corosync::KnetLinks>& links);
  void receive(std::uint64_t id, NodeId node, const Result<LoadCurves>& load);
  void finish(Request& request);

  Loop& loop_;
  const Controller& controller_;
  const std::uint16_t port_;
  const console::ReadLoad read_own_;
  // The time until which the admitted requests have used up their rate. Only get() uses it.
  std::chrono::steady_clock::time_point admitted_until_;
  LinkReader links_{loop_};
  std::uint64_t last_id_ = 0;
  std::map<std::uint64_t, Request> requests_;  // also the finished ones that still occupy a thread
};

}  // namespace clusterd::node_daemon
