// Redactor encodes the values of a recording without their secrets
// (docs/design/interfaces.md#support-bundles).
//
// A secret is replaced by a stand-in. Equal secrets get equal stand-ins and different secrets get
// different ones, so the engine's comparisons have the same results. redactor.cc lists the secrets.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/codec/recording.h"
#include "clusterd/ctl/status/digest_map.h"
#include "clusterd/ctl/status/known_secrets.h"

namespace clusterd::ctl {

class Redactor {
 public:
  // Collects the secrets of a segment. Call it for all segments before finish_learning().
  void learn(const LazySegment& segment);
  // Returns the secrets that no text may contain. From now on they are hidden wherever they occur.
  [[nodiscard]] std::set<std::string> finish_learning();
  // Learns the digests that the engine of `host` derives from the state. Call it before
  // redact_checkpoint(), with the state in that checkpoint.
  void learn_state(const ClusterState& state, const NodeBoot& host);
  // Must be kept informed of the steps that run on the original and the redacted inputs.
  [[nodiscard]] DigestMap& digests() { return digests_; }

  // Both return nullopt if the checkpoint, or the result, does not decode.
  [[nodiscard]] std::optional<std::string> redact_checkpoint(std::string_view checkpoint);
  [[nodiscard]] std::optional<RecordedEvent> redact(const RecordedEvent& input);

  // Returns whether the effects differ only in secrets, stand-ins and digests.
  [[nodiscard]] bool are_same_decisions(const Effects& original, const Effects& redacted);
  // Returns whether `bytes` contains one of the results of finish_learning().
  [[nodiscard]] bool has_secret(std::string_view bytes) const { return known_.occur_in(bytes); }

  class Sink;

 private:
  bool is_learning_ = true;
  std::set<std::string> secrets_;  // candidates for known_
  std::set<std::string> names_;    // the keys of maps and the elements of sets
  std::set<Digest> seen_xml_;
  KnownSecrets known_;
  std::map<std::string, std::string> stand_ins_;  // by secret
  std::set<std::string> issued_;                  // the values of stand_ins_
  std::map<Digest, std::string> texts_;           // those that are not replaced, by their digests
  DigestMap digests_;
  NodeBoot host_;
};

}  // namespace clusterd::ctl
