// Derives the health of a guest from the results of its checks. Pure. Each node evaluates the
// guests that it runs, and the coordinator acts on what they report (docs/decisions/0014).
//
// Failures of a check are ignored until its first success since boot, unless the check is
// `required` and boot_grace has expired. A guest is unhealthy when the consecutive failures of a
// check reach its threshold. An unresponsive guest agent is not a failure while the guest does I/O.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/vm/guest_details.h"
#include "clusterd/model/vm/health.h"

namespace clusterd {

// The results of one check since its GuestWatch began.
struct CheckState {
  bool has_passed = false;           // at least once since the guest booted
  std::optional<CheckOutcome> last;  // nullopt: no result since this watch began
  std::uint32_t failures = 0;        // consecutive
  std::string detail;                // of the last failure, or why the result is unknown
  bool was_busy = false;             // the guest has done I/O since the check last passed

  CLUSTERD_FIELDS(s.has_passed, s.last, s.failures, s.detail, s.was_busy);
};

// The progress of the repair command of a watch.
enum class RepairAttempt : std::uint8_t { untried, running, tried };
constexpr RepairAttempt enum_last(RepairAttempt) {
  return RepairAttempt::tried;
}

struct HealthStatus {
  Health health = Health::none;
  std::optional<Notice> reason;

  CLUSTERD_FIELDS(s.health, s.reason);
  friend bool operator==(const HealthStatus&, const HealthStatus&) = default;
};

// A watch: one period in which a running guest is checked under one policy. A new one begins after
// an operation, a pause, a policy change or a restart of the daemon.
struct GuestWatch {
  std::uint64_t number = 0;  // identifies the watch in results; a guest reboot changes it
  std::string name;          // of the VM
  HealthPolicy policy;
  Instant since;                             // when boot_grace began
  std::map<std::string, CheckState> checks;  // by name
  HealthStatus inherited;  // from before this watch; applies until its checks have results
  HealthStatus status;     // as reported to the cluster
  RepairAttempt repair = RepairAttempt::untried;
  Instant healthy_since;           // valid while the status is healthy
  std::uint32_t silent_boots = 0;  // consecutive boots in which no check passed
  Instant next_evaluation;         // the last timer that HealthMonitor has set
  bool is_default = false;         // `policy` is from default_policy(), and `status` is unused
  std::optional<std::vector<std::string>> addresses;  // nullopt until they are tracked
  bool rebooted = false;                              // since this watch began

  CLUSTERD_FIELDS(s.number, s.name, s.policy, s.since, s.checks, s.inherited, s.status, s.repair,
                  s.healthy_since, s.silent_boots, s.next_evaluation, s.is_default, s.addresses,
                  s.rebooted);
};

// Returns the policy that runs the default check of `declared`, which must have no checks itself.
// Returns nullopt if that check is disabled.
[[nodiscard]] std::optional<HealthPolicy> default_policy(const HealthPolicy& declared);

// Returns what the reports show about the guest. It is empty until a check has a result.
[[nodiscard]] GuestDetails guest_details(const GuestWatch& watch, Generation generation);

// Returns true if both policies have the check `name`, and it tests the same thing in both.
[[nodiscard]] bool is_same_check(const std::string& name, const HealthPolicy& one,
                                 const HealthPolicy& other);

// Records the result of a check. Ignores a check that is not in the policy.
void record_check(GuestWatch& watch, const GuestChecked& result);

// Discards all results because the guest rebooted within the same QEMU process. boot_grace begins
// again, unless the guest keeps rebooting without passing a check.
void record_reboot(GuestWatch& watch, Instant now);

// Returns the checks that have passed since the guest booted. A later watch inherits them.
[[nodiscard]] std::set<std::string> passed_checks(const GuestWatch& watch);

// Returns one notice for each check that is failing, with its last result.
[[nodiscard]] std::vector<Notice> failing_checks(const GuestWatch& watch);

struct HealthEvaluation {
  HealthStatus status;
  std::optional<Instant> next;  // the end of boot_grace, if that can change the status
};
// Returns the worst status of the guest's checks at `now`. Cannot fail.
[[nodiscard]] HealthEvaluation evaluate_health(const GuestWatch& watch, Instant now);

}  // namespace clusterd
