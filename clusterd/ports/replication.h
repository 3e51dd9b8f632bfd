// Replication: sends the disks of VMs to other sites, and keeps the replicas of their VMs. No call
// blocks; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/data/replication.h"
#include "clusterd/model/data/site_test.h"

namespace clusterd {

using ReplicationEvent = std::variant<ReplicationConfigured, ReplicationObserved,
                                      ReplicationTaskEnded, SiteTestProgressed, StoppedVmRead>;

class Replication {
 public:
  virtual ~Replication() = default;

  // Posts ReplicationConfigured for this revision or a later one. A migration waits for it (D7), so
  // it must not wait for the link. Work whose values are unchanged continues undisturbed.
  virtual void configure(const ConfigureReplication& request) = 0;
  // Posts exactly one ReplicationTaskEnded. The caller has configured the VM, and runs one task for
  // it at a time.
  virtual void run(const RunReplicationTask& request) = 0;
  // Lets the sender that has posted this StoppedVmRead go on, if it still waits.
  virtual void accept(const AcceptRead& request) = 0;
  // Posts SiteTestProgressed events, of which exactly the last one has `ended`.
  virtual void run_test(const RunSiteTest& request) = 0;
  virtual void end_test(const EndSiteTest& request) = 0;
};

}  // namespace clusterd
