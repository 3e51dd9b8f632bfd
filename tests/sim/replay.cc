#include "tests/sim/replay.h"

#include <fmt/core.h>

#include <memory>
#include <utility>

#include "clusterd/codec/recording.h"
#include "clusterd/engine/controller.h"
#include "tests/sim/describe.h"
#include "tests/sim/timeline.h"

namespace clusterd::sim {
namespace {

constexpr std::size_t kMaxDifferences = 10;

std::string describe_all(const Effects& effects, const ClusterState& state) {
  std::string text;
  for (const Effect& effect : effects) {
    text += (text.empty() ? "" : "; ") + describe_effect(effect, state);
  }
  return text.empty() ? "nothing" : text;
}

class Player {
 public:
  explicit Player(const ReplayOptions& options)
      : options_(options), timeline_(options.print, options.every_step) {}

  // Returns false if the replay cannot continue.
  bool play(const RecordedFile& file);
  [[nodiscard]] Replayed take() && { return std::move(done_); }

 private:
  bool begin(const RecordedFile& file, const RecordingHead& head);
  void step(const RecordedFile& file, const RecordedStep& recorded, bool last);
  void add_to_cut(const RecordedStep& recorded);
  void differ(std::string where);
  [[nodiscard]] bool inside() const {
    return done_.steps >= options_.from && done_.steps <= options_.to;
  }

  const ReplayOptions& options_;
  Timeline timeline_;
  Replayed done_;
  std::unique_ptr<Controller> controller_;
  std::uint64_t daemon_steps_ = 0;  // the steps of the current daemon so far
  SegmentWriter cut_;
  Incarnation cut_of_;
};

void Player::differ(std::string where) {
  if (done_.differences.size() < kMaxDifferences) done_.differences.push_back(std::move(where));
}

bool Player::begin(const RecordedFile& file, const RecordingHead& head) {
  if (head.product != product_version() && done_.warnings.empty()) {
    done_.warnings.push_back(file.name + " was recorded by version " + head.product + ", this is " +
                             product_version() + ": decisions may differ");
  }
  auto restored = Controller::restore(head.checkpoint);
  if (!restored) {
    done_.problem =
        file.name + ": this version does not understand the checkpoint of version " + head.product;
    return false;
  }
  const bool same = controller_ && controller_->self().incarnation == restored->self().incarnation;
  const bool follows = same && daemon_steps_ == head.steps;
  if (same && !follows) done_.warnings.push_back("steps are missing before " + file.name);
  if (follows && controller_->checkpoint() != restored->checkpoint()) {
    differ(file.name + ": the replayed state differs from the checkpoint");
  }
  controller_ = std::move(restored);
  daemon_steps_ = head.steps;
  if (!follows && options_.print) timeline_.begin(*controller_, head.product);
  return true;
}

void Player::add_to_cut(const RecordedStep& recorded) {
  if (done_.cut.empty()) {
    cut_of_ = controller_->self().incarnation;
    done_.cut = cut_.begin({product_version(), 0, controller_->checkpoint()});
  }
  if (cut_of_ == controller_->self().incarnation) done_.cut += cut_.add(recorded.input);
}

void Player::step(const RecordedFile& file, const RecordedStep& recorded, bool last) {
  ++done_.steps;
  ++daemon_steps_;
  const bool cuts = options_.cut && inside();
  if (cuts) add_to_cut(recorded);
  const auto& [now, event] = recorded.input;
  const Effects effects = controller_->step(now, event);
  if (cuts && !effects.empty() && cut_of_ == controller_->self().incarnation) {
    done_.cut += cut_.add(RecordedEffects{digest_of(effects)});
  }
  if (options_.print && inside()) {
    timeline_.add_step(done_.steps, *controller_, now, event, effects);
  }
  // The last step may have no recorded effects because the daemon ended during it.
  const bool equal =
      recorded.effects ? digest_of(effects) == *recorded.effects : effects.empty() || last;
  if (!equal) {
    differ(fmt::format("{}, step {}: {}: the recording has {} effects; the replay produced: {}",
                       file.name, done_.steps, describe_event(event, controller_->state()),
                       recorded.effects ? "other" : "no",
                       describe_all(effects, controller_->state())));
  }
}

bool Player::play(const RecordedFile& file) {
  auto parsed = parse_segment(file.bytes);
  if (const auto* problem = std::get_if<std::string>(&parsed)) {
    done_.problem = file.name + ": " + *problem;
    return false;
  }
  const auto& segment = std::get<Segment>(parsed);
  if (segment.torn_bytes != 0) {
    done_.warnings.push_back(file.name + ": its last " + std::to_string(segment.torn_bytes) +
                             " bytes are incomplete and were ignored");
  }
  if (!begin(file, segment.head)) return false;
  for (const RecordedStep& recorded : segment.steps) {
    step(file, recorded, &recorded == &segment.steps.back());
  }
  return true;
}

}  // namespace

const char* product_version() {
  return CLUSTERD_VERSION;
}

Replayed replay(const std::vector<RecordedFile>& files, const ReplayOptions& options) {
  Player player(options);
  for (const RecordedFile& file : files) {
    if (!player.play(file)) break;
  }
  return std::move(player).take();
}

}  // namespace clusterd::sim
