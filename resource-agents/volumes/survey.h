// Surveys the declared storage from this node (V15). It changes nothing, and can block.
#pragma once

#include "clusterd/model/vm/volume.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::volumes {

// What cannot be read is part of the result.
[[nodiscard]] VolumesSurveyed survey_volumes(libvirt::Session& session,
                                             const SurveyVolumes& request);

// Fails if the survey finds that anything needs its one volume, or cannot exclude that.
[[nodiscard]] Status check_unneeded(libvirt::Session& session, SurveyVolumes request);

// Returns `source`, or the path of the libvirt volume that it names. Fails if libvirt does.
[[nodiscard]] Result<std::string> path_of_disk(libvirt::Session& session,
                                               const std::string& source);

}  // namespace clusterd::volumes
