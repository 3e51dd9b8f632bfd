#include "clusterd/engine/vm/inquiry/inquirer.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/notices/inquiry.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {
namespace {

std::optional<Notice> inquiry_blocker(const StepContext& context) {
  if (!context.is_voter()) return notice::satellite_takes_no_commands();
  if (context.state().cluster == ClusterId{} || !context.quorate()) {
    return notice::inquiry_without_quorum();
  }
  return upgrade_blocker(context.state(), kInquiryLevel);
}

void send_inquiry_report(StepContext& context, ClientId client, std::map<NodeId, Answers> answers,
                         std::optional<Notice> not_asked) {
  const ClusterState& state = context.state();
  InquiryReport report{.not_asked = std::move(not_asked),
                       .origin = node_name(state, context.self().node)};
  for (const auto& [id, node] : state.nodes) {
    if (!answers_questions(state, id)) continue;
    if (synced_member(state, id) == nullptr) report.absent.insert(node_name(state, id));
    report.nodes[node_name(state, id)] = std::move(answers[id]);
  }
  context.emit(Reply{client, ControlReply{ReplyCode::done, {}, to_bytes(report)}});
}

}  // namespace

bool answers_questions(const ClusterState& state, NodeId node) {
  const auto found = state.nodes.find(node);
  return found != state.nodes.end() && !is_quorum_node(state, node) &&
         !found->second.facts.no_hypervisor;
}

void Inquirer::on(StepContext& context, ClientId client, const AskNodes& request) {
  if (open_.size() == kMaxOpenInquiries) {
    return send_inquiry_report(context, client, {}, notice::inquiry_too_many(kMaxOpenInquiries));
  }
  open_[++last_id_] = {client, request.questions, context.now() + kInquiryTimeout};
}

void Inquirer::on(const ClientGone& event) {
  std::erase_if(open_, [&](const auto& one) { return one.second.client == event.client; });
}

void Inquirer::on(const StepContext& context, NodeId sender, const ShareAnswers& message) {
  const auto inquiry = open_.find(message.inquiry);
  if (message.asker != context.self().incarnation || inquiry == open_.end()) return;
  inquiry->second.answers.emplace(sender, message.answers);
}

void Inquirer::reconcile(StepContext& context) {
  const ClusterState& state = context.state();
  for (auto next = open_.begin(); next != open_.end();) {
    const std::uint64_t id = next->first;
    Inquiry& inquiry = next->second;
    ++next;
    const auto is_awaited = [&](const auto& node) {
      return !inquiry.answers.contains(node.first) && answers_questions(state, node.first) &&
             synced_member(state, node.first) != nullptr;
    };
    const bool is_complete = inquiry.sent_in && std::ranges::none_of(state.nodes, is_awaited);
    std::optional<Notice> blocker = inquiry.sent_in ? std::nullopt : inquiry_blocker(context);
    if (blocker || is_complete || context.now() >= inquiry.due) {
      send_inquiry_report(context, inquiry.client, std::move(inquiry.answers), std::move(blocker));
      open_.erase(id);
      continue;
    }
    if (context.may_act() && inquiry.sent_in != context.epoch()) {
      inquiry.sent_in = context.epoch();
      context.multicast(PutQuestions{id, inquiry.questions});
    }
    context.wake_at(inquiry.due);
  }
}

}  // namespace clusterd
