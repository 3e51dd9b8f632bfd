// DigestMap decides what replaces each digest in a redacted recording
// (docs/design/interfaces.md#support-bundles).
//
// Any digest may cover a secret, and would confirm a guess of it. A digest that the engine computes
// is replaced by the one that it computes without the secrets. Any other becomes a serial number.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/base/digest.h"
#include "clusterd/model/config/devices.h"
#include "clusterd/model/effect.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"

namespace clusterd::ctl {

// Returns `text` with the result of `replace` in place of each digest that it spells out: 16
// hexadecimal digits, such as the id of a restore point, or the number for the query of a disk's
// URL. The first argument is the digest, and the second its spelling.
[[nodiscard]] std::string replace_digests_in(
    std::string_view text, const std::function<std::string(Digest, std::string_view)>& replace);

// Returns a log or a JSON document with "[hidden]" in place of those digests. JSON stays valid.
[[nodiscard]] std::string hide_digests_in(std::string_view text);

class DigestMap {
 public:
  // `redacted` must not depend on a secret.
  void learn(Digest original, Digest redacted);
  // Learns what the engine derives from a state, and what the node `host` derives from it.
  void learn_state(const ClusterState& original, const ClusterState& redacted,
                   const NodeBoot& host);
  // The same after a step that has changed the position, but faster if little else has changed.
  void follow_state(const ClusterState& original, const ClusterState& redacted);
  // Learns the keys of the checks that a step has requested.
  void learn_effects(const Effects& original, const Effects& redacted);

  // Returns the replacement. Zero means that there is no digest, and remains.
  [[nodiscard]] Digest replace(Digest digest);
  // Replaces the digests that a text spells out.
  [[nodiscard]] std::string replace_in(std::string_view text);
  // Replaces the digest in the details of a need, if it has one.
  void replace_in(Need& need);

 private:
  void learn_position(const ClusterState& original, const ClusterState& redacted);
  void learn_earlier_positions(const ClusterState& original, const ClusterState& redacted);
  void learn_vms(const ClusterState& original, const ClusterState& redacted);
  void learn_needs(const std::set<Need>& original, const std::set<Need>& redacted);

  std::map<Digest, Digest> learned_;
  std::map<Digest, Digest> numbered_;
  LogIndex followed_;
  std::optional<std::uint64_t> vms_summary_;  // of the state for which learn_vms() has last run
};

}  // namespace clusterd::ctl
