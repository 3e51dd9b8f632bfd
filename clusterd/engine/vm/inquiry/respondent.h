// Respondent has this node find the answers to the questions in the log, and shares them (R44).
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class Respondent {
 public:
  // Further questions get no answer while this many are open.
  static constexpr std::size_t kMaxOpen = 4 * kMaxOpenInquiries;
  static constexpr std::size_t kMaxInspections = 16;

  // Call this after the entry was applied without a rejection. `asker` has sent it.
  void on_applied(StepContext& context, Incarnation asker, const PutQuestions& entry);
  void on(const ResourcesChecked& event);
  void on(const StepContext& context, const Inspected& event);
  // Starts inspections, and shares the answers when they are complete or kAnswerTimeout has passed.
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.open_, s.running_, s.last_id_);

 private:
  // A hung inspection cannot be cancelled, so only one for each subject runs at a time.
  struct Inspection {
    std::string subject;  // the path of an image, the name of a storage, or empty for the domains
    Questions questions;

    CLUSTERD_FIELDS(s.subject, s.questions);
  };
  struct Response {
    ShareAnswers message;
    Instant due;
    std::map<Digest, Digest> awaited{};  // the key of each question, by that of its check
    std::set<Digest> checks{};           // all that must be forgotten
    std::map<std::uint64_t, Inspection> inspections{};  // that have no result, by Inspect::id

    CLUSTERD_FIELDS(s.message, s.due, s.awaited, s.checks, s.inspections);
  };

  void start_inspections(StepContext& context, const Response& response);

  std::map<std::uint64_t, Response> open_;
  std::map<std::string, std::uint64_t> running_;  // Inspect::id, by subject
  std::uint64_t last_id_ = 0;
};

}  // namespace clusterd
