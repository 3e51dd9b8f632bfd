// The JSON of restore points. json_backups.cc implements it.
#pragma once

#include <string>

#include "clusterd/model/api/point_report.h"

namespace clusterd {

class JsonObject;

// Adds the keys of the list, for its JSON and its schema (json_object.h).
void describe(JsonObject& out, const RestorePointList& list);

// Returns {"points": [...]}. Cannot fail.
[[nodiscard]] std::string points_json(const RestorePointList& list);

}  // namespace clusterd
