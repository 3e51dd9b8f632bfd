// Inquirer puts the questions of local clients to all nodes, and collects their answers (R44).
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// Returns whether the node answers questions. A node that runs no VMs does not.
[[nodiscard]] bool answers_questions(const ClusterState& state, NodeId node);

class Inquirer {
 public:
  void on(StepContext& context, ClientId client, const AskNodes& request);
  void on(const ClientGone& event);
  void on(const StepContext& context, NodeId sender, const ShareAnswers& message);
  // Sends the questions, and replies when every synced member has answered, or after
  // kInquiryTimeout.
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.open_, s.last_id_);

 private:
  struct Inquiry {
    ClientId client;
    Questions questions;
    Instant due;
    std::optional<Epoch> sent_in{};  // a new view may discard the questions or their answers
    std::map<NodeId, Answers> answers{};

    CLUSTERD_FIELDS(s.client, s.questions, s.due, s.sent_in, s.answers);
  };

  std::map<std::uint64_t, Inquiry> open_;
  std::uint64_t last_id_ = 0;
};

}  // namespace clusterd
