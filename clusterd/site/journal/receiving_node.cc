#include "clusterd/site/journal/receiving_node.h"

#include <fmt/core.h>

#include <algorithm>
#include <thread>
#include <utility>

#include "clusterd/os/wall_clock.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/journal/journal_notes.h"
#include "clusterd/site/journal/vm_replica.h"

namespace clusterd::site {
namespace {

constexpr Duration kCheckTimerPoll{200};

Error not_received_here(const VmId& vm) {
  return Error{fmt::format("this node does not have the replica of the VM {}", vm.str())};
}

}  // namespace

ReceivingNode::ReceivingNode(std::shared_ptr<block::JobRunner> runner,
                             std::function<void(ReplicationEvent)> post, block::SeedDisks seed)
    : runner_(std::move(runner)), post_(std::move(post)), seed_(std::move(seed)) {
  const auto journals = noted_journals(runner_->options().state_dir);
  if (!journals) {
    runner_->options().log(journals.error().in("Unused journals may remain").message);
    return;
  }
  for (const auto& [vm, path] : journals.value()) writers_[vm].journal = path;
}

ReceivingNode::~ReceivingNode() {
  for (const auto& replica : replicas_) replica.second->retire(nullptr);
  const std::lock_guard lock(checked_->mutex);
  checked_->replicas.clear();
}

void ReceivingNode::configure(const ConfigureReplication& request,
                              const std::shared_ptr<void>& hold) {
  const std::lock_guard lock(mutex_);
  auto previous = std::exchange(replicas_, {});
  auto served = std::exchange(plans_, {});
  for (const auto& [name, plan] : request.kept) {
    if (!plan.declaration.storage_adapter.empty()) continue;
    plans_[name] = {plan.declaration.site, plan.declaration.instant_every, served[name].instants};
    const auto shared = std::make_shared<ReceivedPlan>(ReceivedPlan{name, plan, {}});
    for (const auto& [vm, kept] : plan.vms) {
      std::shared_ptr<VmReplica>& replica = replicas_[vm];
      if (const auto found = previous.find(vm);
          found != previous.end() && found->second->continues_in(*shared)) {
        replica = std::move(previous.extract(found).mapped());
      } else {
        replica = std::make_shared<VmReplica>(
            ReplicaServices{runner_, post_, seed_, feature_level_}, vm, writers_[vm].object);
        const std::string& directory = plan.site.journal_dir;
        writers_[vm] = {replica, directory.empty() ? "" : journal_path(directory, vm)};
      }
      shared->replicas.push_back(replica);
    }
    for (const auto& vm : plan.vms) replicas_.at(vm.first)->update(shared);
  }
  for (const auto& replica : previous) replica.second->retire(hold);
  if (request.members) remove_journals(*request.members, hold);
  start_checks();
}

// No request arrives after the loss of the other site, which is when the checks matter most.
void ReceivingNode::start_checks() {
  const std::lock_guard lock(checked_->mutex);
  checked_->replicas.clear();
  for (const auto& replica : replicas_) checked_->replicas.push_back(replica.second);
  if (replicas_.empty() || checked_->has_thread) return;
  const Status started = runner_->start([runner = runner_, checked = checked_](libvirt::Session&) {
    for (;; std::this_thread::sleep_for(kCheckTimerPoll)) {
      const std::lock_guard checking(checked->mutex);
      checked->has_thread = !runner->stopping() && !checked->replicas.empty();
      if (!checked->has_thread) return;
      for (const auto& member : checked->replicas) {
        if (const auto replica = member.lock()) replica->check_if_due();
      }
    }
  });
  checked_->has_thread = started.ok();
  if (!started) runner_->options().log(started.error().in("Replicas are not checked").message);
}

// The replica disks stay, like the disks of any deleted VM.
void ReceivingNode::remove_journals(const std::map<VmId, std::string>& members,
                                    const std::shared_ptr<void>& hold) {
  std::erase_if(writers_, [](const auto& writer) {
    return writer.second.journal.empty() && writer.second.object.expired();
  });
  for (auto& [vm, writer] : writers_) {
    if (writer.journal.empty() || members.contains(vm) || replicas_.contains(vm)) continue;
    const auto last = std::make_shared<const Writer>(writer);
    const Status started =
        runner_->start([runner = runner_, id = vm, last, hold](libvirt::Session&) {
          if (!await_end(last->object, *runner)) return;
          const Status removed =
              remove_noted_journal(runner->options().state_dir, id, last->journal);
          if (!removed)
            runner->options().log(removed.error().in("An unused journal remains").message);
        });
    if (started) writer = {std::const_pointer_cast<Writer>(last), ""};
    if (!started) runner_->options().log(started.error().message);
  }
}

std::shared_ptr<VmReplica> ReceivingNode::find(const VmId& vm) {
  const std::lock_guard lock(mutex_);
  const auto found = replicas_.find(vm);
  return found == replicas_.end() ? nullptr : found->second;
}

void ReceivingNode::run(const RunReplicationTask& request) {
  if (const auto replica = find(request.vm)) return replica->activate(request);
  post_(ReplicationTaskEnded{request.task, not_received_here(request.vm).message, std::nullopt});
}

std::string ReceivingNode::serve(const std::string& peer, std::string_view body) {
  const auto request = decode_data_request(body);
  if (!request) return encode_data_reply({DataCode::corrupt, request.error().message});
  {
    const std::lock_guard lock(mutex_);
    const auto plan = plans_.find(request.value().plan);
    if (plan == plans_.end() || plan->second.peer != peer) {
      return encode_data_reply({DataCode::not_receiving, "this node does not receive the plan"});
    }
  }
  const auto replica = find(request.value().vm);
  DataReply reply = replica ? replica->serve(request.value(), body.size()) : unknown_replica();
  reply.next_instant = next_instant(request.value().plan);
  return encode_data_reply(reply);
}

std::optional<NextInstant> ReceivingNode::next_instant(const std::string& name) {
  const std::lock_guard lock(mutex_);
  const auto found = plans_.find(name);
  if (found == plans_.end() || found->second.instant_every == Duration(0)) return std::nullopt;
  ServedPlan& plan = found->second;
  // The date is read first, so that no instant is dated later than it occurs.
  const ClusterTime date = wall_now();
  return plan.instants.next(plan.instant_every, libvirt::Clock::now(), date);
}

Result<PinnedPoint> ReceivingNode::pin(const VmId& vm, std::optional<ClusterTime> time,
                                       const std::function<bool()>& cancelled) {
  const auto replica = find(vm);
  return replica ? replica->pin(time, cancelled) : not_received_here(vm);
}

}  // namespace clusterd::site
