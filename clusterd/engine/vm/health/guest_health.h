// Derives the health of a guest from the results of its checks. Pure. Each node evaluates the
// guests that it runs, and the coordinator acts on what they report
// (docs/design/health.md#guest-checks).
//
// A guest is unhealthy when the consecutive failures of a check reach its threshold. Until the
// first success since boot, they count only if the check is expected (kernel/guest_evidence.h),
// boot_grace has expired and the disks are idle. An unresponsive guest agent is not a failure while
// the guest does I/O.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/vm/guest_details.h"
#include "clusterd/model/vm/guest_record.h"
#include "clusterd/model/vm/health.h"

namespace clusterd {

// The results of one check since its GuestWatch began.
struct CheckState {
  bool has_passed = false;           // at least once since the guest booted
  std::optional<CheckOutcome> last;  // nullopt: no result since this watch began
  std::uint32_t failures = 0;        // consecutive
  std::string detail;                // of the last failure, or why the result is unknown
  bool was_busy = false;             // the guest has done I/O since the check last passed
  bool lacks_agent = false;          // of the last result; see GuestChecked
  Duration agent_silent{0};          // the sum of the intervals in which the agent has not replied

  CLUSTERD_FIELDS(s.has_passed, s.last, s.failures, s.detail, s.was_busy, s.lacks_agent,
                  s.agent_silent);
};

// The disk requests of a guest, which are sampled while a check has not passed.
struct DiskActivity {
  std::optional<std::uint64_t> requests;  // nullopt: the last sample failed, or there is none
  Instant first;                          // the first sample with that value
  Instant last;

  CLUSTERD_FIELDS(s.requests, s.first, s.last);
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
  std::uint32_t silent_boots = 0;  // consecutive boots within boot_grace in which no check passed
  Instant silent_since;            // when the first of them began
  Instant next_evaluation;         // the last timer that HealthMonitor has set
  bool is_default = false;         // `policy` is from default_policy(), and `status` is unused
  std::optional<std::vector<std::string>> addresses;  // nullopt until they are tracked
  bool rebooted = false;                              // since this watch began
  GuestProof proven;                                  // as in the GuestRecord
  std::uint32_t resets = 0;                           // GuestRecord::resets when this watch began
  bool restarts_exhausted = false;                    // see has_exhausted_restarts()
  DiskActivity disks;

  CLUSTERD_FIELDS(s.number, s.name, s.policy, s.since, s.checks, s.inherited, s.status, s.repair,
                  s.healthy_since, s.silent_boots, s.next_evaluation, s.is_default, s.addresses,
                  s.rebooted, s.silent_since, s.proven, s.resets, s.restarts_exhausted, s.disks);
};

// Returns the policy that runs the default check of `declared`, which must have no checks itself.
// Returns nullopt if that check is disabled.
[[nodiscard]] std::optional<HealthPolicy> default_policy(const HealthPolicy& declared);

// Returns how long the agent of a guest with declared checks may be silent without an alarm. Such a
// guest is still doing I/O, or it would be unhealthy, and has as long to shut down as to boot.
[[nodiscard]] Duration tolerated_silence(const HealthPolicy& declared);

// Returns what the reports show about the guest. It is empty until a check has a result.
[[nodiscard]] GuestDetails guest_details(const GuestWatch& watch, Generation generation);

// Returns true if both policies have the check `name`, and it tests the same thing in both.
[[nodiscard]] bool is_same_check(const std::string& name, const HealthPolicy& one,
                                 const HealthPolicy& other);

// Records the result of a check. Ignores a check that is not in the policy.
void record_check(GuestWatch& watch, const GuestChecked& result);

void record_disks(GuestWatch& watch, const GuestDisksSampled& sample, Instant now);

// Discards all results because the guest rebooted within the same QEMU process. boot_grace begins
// again.
void record_reboot(GuestWatch& watch, Instant now);

// Returns the checks that have passed since the guest booted. A later watch inherits them.
[[nodiscard]] std::set<std::string> passed_checks(const GuestWatch& watch);

// Returns the checks whose last result in this watch is a success. Inherited ones prove nothing,
// because the policy may have changed since they passed.
[[nodiscard]] GuestProof current_proof(const GuestWatch& watch);

// Returns the name of a check for notices.
[[nodiscard]] Notice check_label(const std::string& name);

// Returns one notice for each check that is failing, with its last result.
[[nodiscard]] std::vector<Notice> failing_checks(const GuestWatch& watch);

struct HealthEvaluation {
  HealthStatus status;
  std::optional<Instant> next;  // when the status can change without a result
};
// Returns the worst status of the guest's checks at `now`. Cannot fail.
[[nodiscard]] HealthEvaluation evaluate_health(const GuestWatch& watch, Instant now);

}  // namespace clusterd
