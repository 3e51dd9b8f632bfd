// ReplicationAdapter implements the Replication port. It passes the standing work and the tasks to
// its sending half and its receiving half, which run on threads of their own.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "clusterd/ports/replication.h"
#include "clusterd/ports/sink.h"
#include "clusterd/site/journal/receiving_node.h"
#include "clusterd/site/plan_test/plan_test.h"
#include "clusterd/site/sending_node.h"
#include "clusterd/site/storage/mirrored_vms.h"
#include "resource-agents/block/job/job_runner.h"

namespace clusterd::site {

class ReplicationAdapter final : public Replication {
 public:
  // `runner` is shared with the backups, which also provide `seed`. `sink` must outlive the
  // adapter.
  ReplicationAdapter(std::shared_ptr<block::JobRunner> runner, block::SeedDisks seed,
                     Sink<ReplicationEvent>& sink);
  // Closes the runner, so that no thread posts an event afterwards.
  ~ReplicationAdapter() override;
  ReplicationAdapter(const ReplicationAdapter&) = delete;
  ReplicationAdapter& operator=(const ReplicationAdapter&) = delete;

  void configure(const ConfigureReplication& request) override;
  void run(const RunReplicationTask& request) override;
  void accept(const AcceptRead& request) override { sending_.accept(request); }
  void run_test(const RunSiteTest& request) override { tests_.run(request); }
  void end_test(const EndSiteTest& request) override { tests_.end(request); }

  // As in ReceivingNode. The level can rise while the standing work stays the same.
  void set_feature_level(std::uint32_t level) { receiving_.set_feature_level(level); }
  // Returns the reply to a request of the data protocol. Thread-safe; blocks on the storage.
  [[nodiscard]] std::string serve(const std::string& peer, std::string_view body);

 private:
  class Acknowledgments;

  const std::shared_ptr<block::JobRunner> runner_;
  const std::function<void(ReplicationEvent)> post_;  // may be called on any thread, at any time
  const std::shared_ptr<Acknowledgments> acknowledgments_;
  SendingNode sending_;
  ReceivingNode receiving_;
  MirroredVms mirrored_{runner_, post_};
  PlanTests tests_{runner_, post_, [this](const auto&... all) { return receiving_.pin(all...); }};
};

}  // namespace clusterd::site
