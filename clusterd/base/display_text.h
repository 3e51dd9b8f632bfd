// DisplayText is replicated text that is only shown to people, such as the output of a fence agent.
// An oversized snapshot may shorten it, so the state digest covers only whether it is empty.
#pragma once

#include <string>
#include <utility>

namespace clusterd {

struct DisplayText : std::string {
  using std::string::string;
  using std::string::operator=;
  DisplayText() = default;
  DisplayText(std::string text) : std::string(std::move(text)) {}  // NOLINT: implicit on purpose
};

}  // namespace clusterd
