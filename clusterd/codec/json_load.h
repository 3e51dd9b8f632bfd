// The JSON of the load of the last hour.
#pragma once

#include <string>

#include "clusterd/model/api/load_graph.h"

namespace clusterd {

class JsonObject;

// Adds the keys of the graph, for its JSON and its schema (json_object.h).
void describe(JsonObject& out, const LoadGraph& graph);

// Returns the body of the API's response. Cannot fail.
[[nodiscard]] std::string load_graph_json(const LoadGraph& graph);

}  // namespace clusterd
