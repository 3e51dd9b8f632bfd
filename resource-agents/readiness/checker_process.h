// CheckerProcess: the ResourceChecker of the daemon. Main loop only.
//
// The checks run in one child process (check_service.h), because a thread that is blocked on a dead
// mount would keep the daemon from exiting, together with its sockets and locks. The child is the
// daemon's own program, so both have the same version even after an upgrade of the package.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/os/child_process.h"
#include "clusterd/ports/loop.h"
#include "clusterd/ports/resource_checker.h"
#include "clusterd/ports/sink.h"

namespace clusterd::readiness {

class CheckerProcess final : public ResourceChecker {
 public:
  using Log = std::function<void(const std::string&)>;

  // The child starts with the first request. `loop` and `sink` outlive this object. `min_free`
  // is as in describe_shortage().
  CheckerProcess(Loop& loop, Sink<ResourceCheckerEvent>& sink, std::string libvirt_uri,
                 std::optional<std::uint64_t> min_free, Log log);
  ~CheckerProcess() override;
  CheckerProcess(const CheckerProcess&) = delete;
  CheckerProcess& operator=(const CheckerProcess&) = delete;

  // While the child does not run, every result is CheckCause::undetermined.
  void check(const CheckResources& request) override;

 private:
  void start();
  void stop();
  void fail(const std::string& problem);
  void send();
  void receive();
  void read_log();
  void post_undetermined();

  Loop& loop_;
  Sink<ResourceCheckerEvent>& sink_;
  const std::string libvirt_uri_;
  const std::optional<std::uint64_t> min_free_;
  const Log log_;
  std::map<Digest, Need> needs_;
  std::map<Digest, DomainDefinition> definitions_;
  std::set<Digest> revalidate_;  // a subset of unsent_; see CheckResources
  std::set<Digest> overlays_;    // likewise
  std::map<Digest, UseRecordWrite> records_;  // likewise
  std::set<Digest> unsent_;  // to be checked if they are in needs_, and otherwise forgotten
  std::optional<ChildProcess> child_;
  Descriptor socket_;
  std::string problem_;                   // why the child does not run
  Loop::TimerId timer_ = Loop::kNoTimer;  // for the next send() if the child runs, else start()
};

}  // namespace clusterd::readiness
