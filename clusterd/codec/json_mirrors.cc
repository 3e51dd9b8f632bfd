// Describes a mirror.
#include "clusterd/codec/json_object.h"

namespace clusterd {

static void describe(JsonObject& out, const MirrorCopyReport& copy) {
  out("node", copy.node);
  out("state", copy.state, "As the cluster has recorded it.");
  out("stale_since", copy.stale_since, "Null if the copy is current, or its age is unknown.");
  out("usable", copy.usable, "The copy is current, and DRBD reports it as up to date now.");
  out("role", or_null(copy.role), "DRBD's role. Null without a current report.");
  out("disk", or_null(copy.disk), "DRBD's disk state. Null without a current report.");
  out("connection", or_null(copy.connection),
      "DRBD's connection state. Null without a current report.");
  out("problem", copy.problem);
}

void describe(JsonObject& out, const MirrorReport& mirror) {
  out.component("Mirror", "A disk of which two nodes each have a copy.");
  out("name", mirror.name);
  out("state", mirror.state);
  out("reason", mirror.reason);
  out("vm", or_null(mirror.vm));
  out("device", mirror.device);
  out("size", mirror.size, "Bytes, as the primary reports them, or else as declared.");
  out("primary", or_null(mirror.primary), "The node to which the primary role is assigned.");
  out("writable", mirror.writable, "The device accepts writes on that node.");
  out("copies", mirror.copies);
  out("resync", mirror.resync, "The progress of a resynchronization, in bytes.");
  out("verify", mirror.verify, "The progress of a verification, in bytes.");
  out("verified", mirror.verified, "The end of the last complete verification.");
  out("differing", mirror.differing, "The bytes in which the copies were found to differ.");
}

}  // namespace clusterd
