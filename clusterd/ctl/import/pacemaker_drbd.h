// Translates promotable DRBD clones into mirrors.
#pragma once

#include "clusterd/ctl/import/pacemaker_constraints.h"
#include "clusterd/ctl/import/pacemaker_translation.h"

namespace clusterd::ctl::pacemaker {

[[nodiscard]] bool is_drbd(const Primitive& primitive);

class DrbdTranslator {
 public:
  // `dump` is the output of `drbdadm dump-xml`, or empty.
  DrbdTranslator(Cib& cib, const std::string& dump);

  // Makes a mirror of the DRBD primitive `id` if its device is a disk of exactly one of the `vms`
  // and has no other use. Otherwise records a blocker in the CIB.
  void translate(const std::string& id, DesiredState state, const std::vector<Devices>& vms);

  // Returns a DRBD primitive or device that a VM depends on, and that has not become a mirror.
  // `ids` are the VM and the resources that it needs. Call it after all calls of translate().
  [[nodiscard]] std::optional<std::string> missing_for(const Ids& ids, const Devices& devices,
                                                       const CibConstraints& constraints) const;

  [[nodiscard]] const MirrorDeclarations& mirrors() const { return translated_.mirrors; }

 private:
  [[nodiscard]] std::optional<Notice> add_mirror(const std::string& name,
                                                 const std::vector<Devices>& vms);

  Cib& cib_;
  const std::string& dump_;
  Configuration translated_;                         // has only mirrors
  std::set<std::string> rejected_;                   // ids of primitives
  std::multimap<std::string, std::string> stacked_;  // the DRBD devices in parameters, by id
};

}  // namespace clusterd::ctl::pacemaker
