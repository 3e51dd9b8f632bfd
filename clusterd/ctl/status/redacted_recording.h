// Makes a copy of a recording that has no secrets and can still be replayed
// (docs/design/interfaces.md#support-bundles).
#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/compressed_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"

namespace clusterd::ctl {

struct RedactedRecording {
  std::map<std::string, CompressedText> segments;  // by file name
  std::vector<Notice> problems;
  std::set<std::string> secrets;  // those found, for KnownSecrets

  CLUSTERD_FIELDS(s.segments, s.problems, s.secrets);
};

// `segments` are one node's, by file names that sort in the order of their recording. A segment is
// omitted, with a problem, if it does not decode, is not from the version `product`, or would still
// contain a secret. A step of the result replays as equal only if the original step does, and if
// both make the same decisions. Runs the engine, which asserts its invariants, on every step that
// the daemon has survived.
[[nodiscard]] RedactedRecording redact_recording(
    const std::map<std::string, CompressedText>& segments, std::string_view product);

}  // namespace clusterd::ctl
