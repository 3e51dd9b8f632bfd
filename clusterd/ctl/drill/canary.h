// The canary VM of a drill: its declaration, and the records that its guest (canary.s) writes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/ctl/drill/drill_hosts.h"
#include "clusterd/ctl/drill/drill_plan.h"

namespace clusterd::ctl::drill {

// Returns the path of the guest's image, which may not exist.
[[nodiscard]] std::string canary_image();

// What the guest keeps in its memory. Records are numbered from 1.
struct CanaryState {
  enum class Fault : std::uint32_t { none, io, records, full };

  std::uint32_t boot = 0;      // random, and never 0
  std::uint32_t disk = 0;      // the id in all records
  std::uint32_t found = 0;     // the intact records at the boot
  std::uint32_t written = 0;   // the last record whose flush has completed
  std::uint32_t verified = 0;  // the intact records when it last read all of them
  Fault fault = Fault::none;   // why it has halted
};

// The command of QEMU's monitor that shows this state. It agrees with canary.s.
inline constexpr const char* kReadCanaryState = "xp /7wx 0x1000";
// Reads the output of that command. Returns nullopt if the guest has not booted.
[[nodiscard]] std::optional<CanaryState> parse_canary_state(const std::string& dump);

// Returns why `now` shows a fault, or the loss of a record that was flushed at `before`.
[[nodiscard]] Failure check_records(const CanaryState& before, const CanaryState& now,
                                    const std::string& node);

class Canary {
 public:
  // All arguments must outlive this object.
  Canary(DrillSession& session, const DrillHosts& hosts, const DrillPlan& plan)
      : session_(session), hosts_(hosts), plan_(plan) {}

  // Declares the VM, or changes its declaration. With `stays`, a drain does not move it. If
  // `only` is not empty, it may run on no other node.
  [[nodiscard]] Failure declare(bool stays, const std::string& only = {});

  // Stops the VM, and starts it with or without fault tolerance. With it, the VM has no backup
  // policy and only its first interface.
  [[nodiscard]] Failure restart_as(bool fault_tolerant);

  enum class Boot : std::uint8_t { same, next };
  // Waits until the VM runs, with the expected boot, and has written a further record and read all
  // of them back. Fails if a flushed record is lost. The guest is then unusable.
  [[nodiscard]] Failure await_records(Boot boot, Duration limit = {});
  // Waits until both nodes of its mirror have the same data. Succeeds at once if it has no mirror.
  [[nodiscard]] Failure await_copies() const;
  // Migrates it live, and checks its records.
  [[nodiscard]] Failure migrate(const std::string& target);
  // Ends its QEMU without notice to the cluster or the guest.
  [[nodiscard]] Failure destroy() const;
  // Makes QEMU broadcast a frame from each interface.
  [[nodiscard]] Failure announce() const;
  // Accepts that a restore has removed the records after `record`.
  void forget_records_after(std::uint32_t record) { state_.written = record; }

  [[nodiscard]] std::string name() const { return canary_name(session_.canary()); }
  // Returns the MAC address of an interface, by its position in the plan.
  [[nodiscard]] std::string mac(std::size_t network) const;
  // These three are as of the last call of await_records().
  [[nodiscard]] const std::string& node() const { return node_; }
  [[nodiscard]] const CanaryState& state() const { return state_; }
  [[nodiscard]] bool is_usable() const { return is_usable_; }

 private:
  [[nodiscard]] Json disk() const;
  [[nodiscard]] bool is_own_volume(const std::string& volume) const;
  [[nodiscard]] Poll observe(const StatusReport& status, Boot boot,
                             std::optional<CanaryState>& first);
  [[nodiscard]] Result<std::string> monitor(const std::string& command) const;

  DrillSession& session_;
  const DrillHosts& hosts_;
  const DrillPlan& plan_;
  std::string node_;
  CanaryState state_;
  bool is_usable_ = false;
  bool is_fault_tolerant_ = false;
};

}  // namespace clusterd::ctl::drill
