// The command that puts a question to the nodes (R44).
#include "clusterd/base/serialize.h"
#include "tests/scenario/player.h"
#include "tests/sim/readiness.h"
#include "tests/sim/volumes.h"

namespace clusterd::scenario {
namespace {

const Digest kOnlyQuestion(1);

Questions question_about(const std::string& subject) {
  if (subject == "bridge") return {.needs = {{kOnlyQuestion, {NeedKind::bridge, sim::kSimBridge}}}};
  if (subject == "image") return {.images = {{kOnlyQuestion, {"/images/system.qcow2"}}}};
  throw Failure("expected bridge or image, not '{}'", subject);
}

std::string answer_word(const InquiryReport& report, const std::string& node) {
  if (!report.nodes.contains(node)) return "unasked";
  if (report.not_asked) return "refused";
  const Answers& answers = report.nodes.at(node);
  CheckCause cause = CheckCause::timeout;
  if (!answers.needs.empty()) cause = answers.needs.at(kOnlyQuestion).cause;
  if (!answers.images.empty()) cause = answers.images.at(kOnlyQuestion).cause;
  if (cause == CheckCause::none) return "ok";
  if (cause == CheckCause::missing) return "missing";
  return report.absent.contains(node) ? "absent" : "unchecked";
}

}  // namespace

// ask n1 bridge|image 1s n1=ok n2=missing
void Player::add_inquiries() {
  commands_["ask"] = [this](const Words& w) {
    const AskNodes request{question_about(word(w, 2))};
    reply_ = cluster().request(running_node(word(w, 1)).id(), request, span(word(w, 3)));
    const auto report = from_bytes<InquiryReport>(reply_.payload);
    if (!report) throw Failure("{} has sent no report within {}", w[1], w[3]);
    for (std::size_t i = 4; i < w.size(); ++i) {
      const std::string name = w[i].substr(0, w[i].find('='));
      const std::string found = name + "=" + answer_word(*report, name);
      if (found != w[i]) throw Failure("expected {}, but found {}", w[i], found);
    }
  };
}

}  // namespace clusterd::scenario
