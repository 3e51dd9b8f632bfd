// NetworkLinks implements the port SatelliteLinks with TLS connections and UDP probes
// (docs/design/satellites.md#links-and-probes). Main loop only.
#pragma once

#include <functional>
#include <memory>
#include <set>

#include "clusterd/adapters/satellites/link_thread.h"
#include "clusterd/ports/loop.h"
#include "clusterd/ports/satellite_links.h"

namespace clusterd::satellites {

class NetworkLinks final : public SatelliteLinks {
 public:
  // They run on the loop.
  struct Hooks {
    std::function<void(SatellitesProbed)> on_probed;
    std::function<void(const Error&)> log;  // at most ten times a second
    std::function<void()> wake;  // follows the calls of the listener, and a change of problems()
  };

  // `loop` must outlive this object.
  NetworkLinks(Loop& loop, NodeKind kind, Hooks hooks)
      : loop_(loop), hooks_(std::move(hooks)), thread_(kind) {}
  ~NetworkLinks() override;

  // Begins to call `listener`, which must exist while the loop runs. Fails if the loop cannot watch
  // the thread.
  [[nodiscard]] Status start(LinkListener& listener);
  // Closes the links whose address or key is no longer accepted. It must precede the port's calls.
  void configure(LinkSettings settings) { thread_.post(std::move(settings)); }
  // Delivers what has arrived, without waiting for the loop.
  void deliver();
  [[nodiscard]] const LinkProblems& problems() const { return problems_; }

  [[nodiscard]] LinkId connect() override;
  void send(LinkId link, LinkFrame frame) override;
  void close(LinkId link) override;
  void probe(const ProbeSatellites& request) override { thread_.post(request); }

 private:
  void handle(const LinkThread::Accepted& accepted) { open_.insert(accepted.link); }
  void handle(const LinkThread::Received& received);
  void handle(const LinkThread::Closed& closed);
  void handle(const SatellitesProbed& probed) { hooks_.on_probed(probed); }
  void handle(const LinkProblems& problems) { problems_ = problems; }
  void handle(const Error& error) { hooks_.log(error); }

  Loop& loop_;
  const Hooks hooks_;
  LinkListener* listener_ = nullptr;
  std::set<LinkId> open_;
  std::uint64_t last_link_ = 0;  // on a voter, the thread numbers the links
  LinkProblems problems_;
  LinkThread thread_;
};

}  // namespace clusterd::satellites
