// Checks the rules for one mirror by the data on its volumes, and not by what the nodes report.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "tests/sim/checkers.h"
#include "tests/sim/drbd.h"

namespace clusterd::sim {

class MirrorChecker {
 public:
  explicit MirrorChecker(SimDrbd& drbd) : drbd_(drbd) {}

  // Takes the newest record of the log.
  void follow(const Mirror& record);
  [[nodiscard]] const Mirror& record() const { return record_; }

  // Records that the node's volume has data which the other copy lacks.
  void protect(NodeId node) { protected_.insert(node); }
  // Records that an operator gives up the node's data.
  void allow_discard(NodeId node) { protected_.erase(node); }
  // Must precede each command. An `accept` gives up writes once it has taken effect.
  void on_command(MirrorCommandKind kind, NodeId node);

  // M1: the data that `reader` finds on the node includes every acknowledged write.
  [[nodiscard]] std::optional<Violation> check_read(NodeId node, const std::string& reader) const;
  // M2: so does each copy that is current in the log and up to date in DRBD. M6: some volume has
  // all acknowledged writes, and neither protected data nor a known difference is overwritten.
  [[nodiscard]] std::optional<Violation> check_copies() const;
  // Describes why the mirror is not redundant, identical and at rest. Returns "" if it is.
  [[nodiscard]] std::string unsettled(const MirrorDeclaration& declared) const;

 private:
  SimDrbd& drbd_;
  Mirror record_;
  bool keeps_both_ = false;  // the log has a difference that was found between complete copies
  std::set<NodeId> protected_;
  std::set<NodeId> accepted_;  // by commands that have not taken effect
};

}  // namespace clusterd::sim
