// SendingNode: the sending half of the Replication adapter. Each VM has a thread, which sends a
// delta three times in each RPO. Only the main loop calls this class, and no call blocks.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "clusterd/ports/replication.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::site {

class BandwidthLimit;
class SendingThread;

class SendingNode {
 public:
  // `post` is called on any thread, also after the destruction of this object.
  SendingNode(std::shared_ptr<block::JobRunner> runner, std::function<void(ReplicationEvent)> post)
      : runner_(std::move(runner)), post_(std::move(post)) {}

  // Keeps a copy of `hold` until the captures of the VMs that are no longer sent have ended.
  void configure(const ConfigureReplication& request, const std::shared_ptr<void>& hold);
  // Runs a `final_delta`, and posts one ReplicationTaskEnded.
  void run(const RunReplicationTask& request);
  void accept(const AcceptRead& request);

 private:
  const std::shared_ptr<block::JobRunner> runner_;
  const std::function<void(ReplicationEvent)> post_;
  std::map<VmId, std::shared_ptr<SendingThread>> threads_;
  std::map<std::string, std::shared_ptr<BandwidthLimit>> limits_;  // by site
};

}  // namespace clusterd::site
