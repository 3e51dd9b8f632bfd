#include "clusterd/engine/vm/volumes/volume_surveyor.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/volumes/surveys.h"
#include "clusterd/model/vm/stale_files.h"

namespace clusterd {
namespace {

constexpr Duration kSurveyInterval{60000};
constexpr Duration kSurveyTimeout{30000};
constexpr Duration kSurveyPause{1000};  // between surveys while the state changes

// A survey opens every disk, so all three durations grow with the number of VMs.
Duration for_size_of(const ClusterState& state, Duration duration) {
  constexpr std::size_t kVmsPerDuration = 1000;
  return duration * static_cast<Duration::rep>(1 + state.vms.size() / kVmsPerDuration);
}

// The first number is the revision.
std::vector<std::uint64_t> signs_of_change(const ClusterState& state) {
  return {state.volumes.revision, state.volumes.records.size(), state.volumes.jobs.size(),
          state.vms.size(), state.partial_disks.size()};
}

}  // namespace

void VolumeSurveyor::on(const VolumesSurveyed& event) {
  is_surveying_ = false;
  arrived_ = event;
}

void VolumeSurveyor::reconcile(StepContext& context) {
  if (!context.synced()) return;
  const ClusterState& state = context.state();
  if (state.config.storage.empty() || state.feature_level < kVolumeSurveyLevel ||
      is_quorum_node(state, context.self().node)) {
    return;
  }
  if (arrived_) accept(state, *std::exchange(arrived_, std::nullopt));
  if (!is_surveying_) {
    const auto waits = [&](const auto& job) { return job.second.revision > signs_.front(); };
    const bool is_urgent = signs_.empty() || std::ranges::any_of(state.volumes.jobs, waits);
    const Duration pause = signs_ == signs_of_change(state) ? kSurveyInterval : kSurveyPause;
    const Instant due = since_ + for_size_of(state, pause);
    is_urgent || context.now() >= due ? begin(context) : context.wake_at(due);
  }
  const Instant deadline = since_ + for_size_of(state, kSurveyTimeout);
  if (is_surveying_ && context.now() < deadline) {
    context.wake_at(deadline);
  } else if (is_surveying_) {
    // The other nodes need not wait for this one.
    result_ = VolumesSurveyed{{state.volumes.revision, "a storage does not respond"}};
  }
  if (result_) report(context);
}

void VolumeSurveyor::begin(StepContext& context) {
  SurveyVolumes request = survey_request(context.state());
  signs_ = signs_of_change(context.state());
  since_ = context.now();
  is_surveying_ = true;
  has_volumes_ = !request.volumes.empty();
  busy_ = busy_subjects(context.state());
  context.emit(std::move(request));
}

void VolumeSurveyor::accept(const ClusterState& state, VolumesSurveyed result) {
  VolumeSurvey& survey = result.survey;
  busy_.merge(busy_subjects(state));
  std::erase_if(survey.stale_files, [&](const auto& stale_file) {
    return busy_.contains(subject_of_stale_file(stale_file.first.name).value_or(""));
  });
  // Most clusters have no unused volume, and then log nothing when their configuration changes.
  if (!has_volumes_ && survey.stale_files.empty()) survey = {};
  if (encoded_size(survey) > kVolumeSurveyLimit) survey = {survey.revision, kOversizedSurvey};
  result_ = std::move(result);
}

// The sizes are sent once, because the next survey repeats those that the log has not taken.
void VolumeSurveyor::report(StepContext& context) {
  const VolumeState& volumes = context.state().volumes;
  const VolumeSurvey& found = result_->survey;
  const auto own = volumes.surveys.find(context.self().node);
  const VolumeSurvey none;
  const VolumeSurvey& logged = own == volumes.surveys.end() ? none : own->second;
  const bool is_logged =
      logged == found || logged == VolumeSurvey{found.revision, kOversizedSurvey};
  if ((is_logged && result_->sizes.empty()) || found.revision > volumes.revision) {
    result_.reset();
  } else if (context.propose(*result_)) {
    result_->sizes.clear();
  }
}

}  // namespace clusterd
