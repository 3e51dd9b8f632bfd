// The surveys in which each node examines the storage and the headers of the images, to find what
// depends on a volume, and which temporary files were left behind (V15).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/vm/volumes/volume_users.h"

namespace clusterd {

// The VolumeSurvey::problem of a survey that exceeds a limit.
inline constexpr const char* kOversizedSurvey = "it has found more than the cluster can record";

// Returns what a node has to survey now. Takes time in proportion to the number of disks.
[[nodiscard]] SurveyVolumes survey_request(const ClusterState& state);
// Returns what the executor of a deletion surveys right before it.
[[nodiscard]] SurveyVolumes last_survey_of(const ClusterState& state, const VolumeJob& job);

// Returns the reason if it rejects the entry, and then changes nothing.
std::optional<Notice> on(ApplyContext& entry, const VolumesSurveyed& body);

// Makes all nodes repeat their survey. Does nothing below kVolumeSurveyLevel.
void outdate_surveys(ClusterState& state);

// Returns whether a synced node that runs VMs has yet to survey this revision or a later one.
[[nodiscard]] bool awaits_survey(const ClusterState& state, std::uint64_t revision);

// Returns a record for each stale file that a node has found. Its `vm` is empty if that is unknown.
[[nodiscard]] std::map<VolumeName, Volume> known_stale_files(const ClusterState& state);

// What the surveys of all nodes show together. The arguments must outlive this object.
class SurveyResults {
 public:
  // Only surveys of `revision`, or of a later one, can show that nothing needs a volume.
  SurveyResults(const ClusterState& state, const VolumeUsers& users, std::uint64_t revision);

  // Returns a disk that needs the volume, or an empty string if none was found.
  [[nodiscard]] std::string dependent_of(const VolumeName& volume) const;
  // Returns what needs the volume, or why that is not known. Returns nullopt if nothing does.
  [[nodiscard]] std::optional<VolumeUse> obstacle(const VolumeName& volume) const;

 private:
  [[nodiscard]] std::optional<Notice> find_unread_disk() const;

  const ClusterState& state_;
  const VolumeUsers& users_;
  std::vector<const VolumeSurvey*> all_;      // of the synced nodes
  std::vector<const VolumeSurvey*> current_;  // those of the revision that have results
  std::optional<Notice> doubt_;               // concerns all volumes
};

}  // namespace clusterd
