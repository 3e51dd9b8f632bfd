// The effects contain secrets too, so their digests must be computed again. Two controllers run
// side by side for that: one on the original inputs, and one on the redacted ones.
#include "clusterd/ctl/status/redacted_recording.h"

#include <algorithm>
#include <memory>

#include "clusterd/base/result.h"
#include "clusterd/base/serialize.h"
#include "clusterd/ctl/status/redactor.h"
#include "clusterd/engine/controller.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {
namespace {

// A checkpoint begins with the StepContext (decode_components()), and that with the NodeIdentity.
Incarnation incarnation_in(std::string_view checkpoint) {
  std::string context;
  Reader outer(checkpoint, Layout::sized);
  outer.read(context);
  NodeIdentity self;
  Reader inner(context, Layout::sized);
  inner.read(self);
  return self.incarnation;
}

class SegmentRedactor {
 public:
  SegmentRedactor(Redactor& redactor, std::vector<Notice>& problems)
      : redactor_(redactor), problems_(problems) {}

  // Returns the redacted segment, or nullopt after it has added a problem.
  std::optional<std::string> redact(const std::string& file, const LazySegment& segment);

 private:
  struct Inputs {
    RecordedEvent original;
    RecordedEvent redacted;
  };
  struct Outcome {
    std::optional<Digest> effects;  // to record
    bool is_same = true;            // both controllers have made the same decisions
  };

  bool continues_at(const RecordingHead& head);
  bool restore(const std::string& checkpoint);
  Outcome step(const RecordedStep& recorded, const RecordedEvent& redacted);
  Result<std::string> encode(const std::string& file, const LazySegment& segment);

  Redactor& redactor_;
  std::vector<Notice>& problems_;
  std::unique_ptr<Controller> original_;
  std::unique_ptr<Controller> redacted_;
  std::uint64_t steps_ = 0;  // as in RecordingHead
  // The last step of the previous segment, if it has no effects. It may have crashed the daemon, so
  // it runs only if the same daemon has begun another segment.
  std::optional<Inputs> postponed_;
};

// Returns whether the controllers have reached the checkpoint by themselves.
bool SegmentRedactor::continues_at(const RecordingHead& head) {
  const auto postponed = std::exchange(postponed_, std::nullopt);
  if (!original_ || head.steps != steps_) return false;
  if (incarnation_in(head.checkpoint) != original_->self().incarnation) return false;
  if (postponed) step({postponed->original, std::nullopt}, postponed->redacted);
  // A third controller would take as much memory as each of the others.
  const std::string reached = original_->checkpoint();
  if (reached == head.checkpoint) return true;
  const auto recorded = Controller::restore(head.checkpoint);
  return recorded && recorded->checkpoint() == reached;
}

bool SegmentRedactor::restore(const std::string& checkpoint) {
  original_.reset();
  redacted_.reset();
  original_ = Controller::restore(checkpoint);
  if (!original_) return false;
  redactor_.learn_state(original_->state(), {original_->self().node, original_->self().boot});
  const auto redacted = redactor_.redact_checkpoint(checkpoint);
  redacted_ = redacted ? Controller::restore(*redacted) : nullptr;
  return redacted_ != nullptr;
}

SegmentRedactor::Outcome SegmentRedactor::step(const RecordedStep& recorded,
                                               const RecordedEvent& redacted) {
  const Position before = original_->state().position;
  const Effects& expected = original_->step(recorded.input.now, recorded.input.event);
  const Effects& effects = redacted_->step(redacted.now, redacted.event);
  if (original_->state().position != before) {
    redactor_.digests().follow_state(original_->state(), redacted_->state());
  }
  redactor_.digests().learn_effects(expected, effects);
  const Digest expected_digest = digest_of(expected);
  const Digest digest = digest_of(effects);
  const bool is_same = digest == expected_digest || redactor_.are_same_decisions(expected, effects);
  const bool is_reproduced =
      recorded.effects ? *recorded.effects == expected_digest : expected.empty();
  // A wrong digest makes the replay report the difference.
  if (!is_same || !is_reproduced) return {digest.next(), is_same};
  return {effects.empty() ? std::nullopt : std::optional(digest)};
}

Result<std::string> SegmentRedactor::encode(const std::string& file, const LazySegment& segment) {
  SegmentWriter writer;
  std::string bytes;
  if (RecordingHead head = segment.head(); continues_at(head) || restore(head.checkpoint)) {
    steps_ = head.steps + segment.steps();
    head.checkpoint = redacted_->checkpoint();
    bytes = writer.begin(head);
  } else {
    return Error{"its checkpoint does not decode"};
  }
  if (bytes.empty()) return Error{"its checkpoint is too large"};
  bool has_differed = false;
  for (std::size_t number = 1; number <= segment.steps(); ++number) {
    RecordedStep recorded = segment.step(number - 1);
    auto redacted = redactor_.redact(recorded.input);
    const std::string frame = redacted ? writer.add(*redacted) : "";
    if (frame.empty()) return Error{"an event cannot be encoded without its secrets"};
    bytes += frame;
    if (number == segment.steps() && !recorded.effects) {
      postponed_ = Inputs{std::move(recorded.input), std::move(*redacted)};
      break;
    }
    const Outcome outcome = step(recorded, *redacted);
    if (outcome.effects) bytes += writer.add(RecordedEffects{*outcome.effects});
    if (!outcome.is_same && !std::exchange(has_differed, true)) {
      problems_.push_back(notice::ctl_bundle_replay_differs(file, number));
    }
  }
  return bytes;
}

std::optional<std::string> SegmentRedactor::redact(const std::string& file,
                                                   const LazySegment& segment) {
  auto bytes = encode(file, segment);
  if (bytes && !redactor_.has_secret(bytes.value())) return std::move(bytes).value();
  problems_.push_back(bytes ? notice::ctl_bundle_secret_remains(file)
                            : notice::ctl_bundle_part_failed(file, bytes.error().message));
  original_.reset();
  return std::nullopt;
}

RedactedRecording redact_segments(Redactor& redactor,
                                  const std::map<std::string, CompressedText>& segments,
                                  std::string_view product) {
  RedactedRecording result;
  SegmentRedactor segment_redactor(redactor, result.problems);
  for (const auto& [file, compressed] : segments) {
    const std::string bytes = compressed.text();
    const auto parsed = LazySegment::parse(bytes);
    const auto* segment = std::get_if<LazySegment>(&parsed);
    if (segment == nullptr) {
      result.problems.push_back(
          notice::ctl_bundle_part_failed(file, std::get<std::string>(parsed)));
    } else if (const std::string recorder = segment->head().product; recorder != product) {
      result.problems.push_back(notice::ctl_bundle_other_version(file, recorder));
    } else if (auto redacted = segment_redactor.redact(file, *segment)) {
      result.segments.emplace(file, *redacted);
    }
  }
  return result;
}

}  // namespace

RedactedRecording redact_recording(const std::map<std::string, CompressedText>& segments,
                                   std::string_view product) {
  Redactor redactor;
  for (const auto& [file, compressed] : segments) {
    const std::string bytes = compressed.text();
    const auto parsed = LazySegment::parse(bytes);
    if (const auto* segment = std::get_if<LazySegment>(&parsed)) redactor.learn(*segment);
  }
  std::set<std::string> secrets = redactor.finish_learning();
  RedactedRecording result = redact_segments(redactor, segments, product);
  // A digest gets a serial number if the recording has it before the engine computes it, as when a
  // change is undone. The first pass has learned its true replacement.
  const auto differs = [](const Notice& one) { return one == notice::ctl_bundle_replay_differs; };
  if (std::ranges::any_of(result.problems, differs)) {
    result.segments.clear();
    result = redact_segments(redactor, segments, product);
  }
  result.secrets = std::move(secrets);
  return result;
}

}  // namespace clusterd::ctl
