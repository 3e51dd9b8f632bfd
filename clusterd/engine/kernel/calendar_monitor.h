// CalendarMonitor reports this node's wall clock and its expiring certificates to the cluster.
#pragma once

#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class CalendarMonitor {
 public:
  void on(const WallClockRead& event) { clock_ = event; }
  void on(const CertificatesRead& event) { expiring_ = event.expiring; }
  // Proposes ReportCalendar while the observations differ from the replicated ones.
  void reconcile(StepContext& context) const;

  CLUSTERD_FIELDS(s.clock_, s.expiring_);

 private:
  // A new daemon keeps its predecessor's report until it has observations of its own.
  std::optional<WallClockRead> clock_;
  std::optional<ExpiringCertificates> expiring_;
};

}  // namespace clusterd
