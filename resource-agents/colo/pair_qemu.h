// PairQemu: the QEMU process of a primary or a secondary, reached through a monitor of its own.
//
// libvirt's monitor is not enough. It passes on no events, and no out-of-band commands, which alone
// can free a QEMU that waits for a dead peer. The pair also has to work while libvirt does not.
#pragma once

#include <deque>
#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/inventory/qemu_process.h"

namespace clusterd::colo {

using Clock = libvirt::Clock;
using Json = nlohmann::json;

// A transition takes dozens of commands, and any failure ends it. So the functions of this module
// throw this, and catch_failure() returns it at the module's boundary.
struct Failure {
  enum class Kind { rejected, timed_out, closed, cancelled };
  Kind kind = Kind::rejected;
  std::string message;
};

// Runs `steps`, and returns what it has thrown. A reply of QEMU with an unexpected shape counts as
// a rejection.
[[nodiscard]] std::optional<Failure> catch_failure(const std::function<void()>& steps);

// Returns the value of a result, or throws its error as a rejection.
template <class T>
T require(Result<T> result) {
  if (!result) throw Failure{Failure::Kind::rejected, result.error().message};
  return std::move(result).value();
}

struct MonitorEvent {
  std::string name;
  Duration at;  // by QEMU's clock
};

inline constexpr Duration kCommandTimeout{30000};  // `stop` flushes the disk

class PairQemu {
 public:
  // Finds the domain in libvirt's status file. Throws `closed` if it has no process.
  PairQemu(VmId vm, const std::string& name);

  // Makes every wait throw `cancelled` as soon as the predicate holds.
  void cancel_when(std::function<bool()> is_cancelled) { is_cancelled_ = std::move(is_cancelled); }

  void set_timeout(Duration timeout) { timeout_ = timeout; }

  // Returns whether this run has ever had the monitor. If not, it has never been part of a pair.
  [[nodiscard]] bool has_monitor() const;
  // Makes QEMU listen on the monitor's socket, unless it does already. It keeps doing so.
  void add_monitor(libvirt::Session& session);
  // Connects, unless it is connected. QEMU accepts one client, and only while its main loop runs.
  void connect(Duration timeout);
  // Returns whether the process that was found at first is still that of the domain.
  [[nodiscard]] bool is_current() const;

  // Returns the command's value. Throws if QEMU rejects it, or does not reply in time.
  Json run(const std::string& command, const Json& arguments = Json::object());
  // Like run(), but returns false if QEMU rejects the command.
  bool attempt(const std::string& command, const Json& arguments = Json::object());
  // Sends a command without waiting for its reply, which is ignored.
  void post(const std::string& command, const Json& arguments);
  // Shuts down all connections to the peer, even while the main loop is blocked. Returns whether a
  // migration still exists.
  bool sever_peer();
  // Returns whether the process runs, even if its main loop is blocked.
  [[nodiscard]] bool responds();

  // Returns the next event since connect() or forget_events(), or nullopt at `until`.
  [[nodiscard]] std::optional<MonitorEvent> next_event(Clock::time_point until);
  void forget_events();
  // Polls `is_done`. Throws `timed_out` with `what` in its message.
  void await(const std::string& what, Duration timeout, const std::function<bool()>& is_done);

  // These access the directory of this run, in which QEMU may create files whatever its user and
  // its security profile are. They follow no link that QEMU may have placed there.
  [[nodiscard]] std::string path_of(const std::string& file) const;
  void write_secret(const std::string& file, std::string_view content) const;
  void remove_file(const std::string& file) const;

  // Sends SIGKILL, and does not wait.
  void kill() const;
  [[nodiscard]] const libvirt::RecordedDomain& domain() const { return domain_; }

 private:
  // Returns the id of the command.
  std::int64_t send(const char* verb, const std::string& command, const Json& arguments);
  [[nodiscard]] Json exchange(const char* verb, const std::string& command, const Json& arguments,
                              Duration timeout);
  // Returns the next reply, and stores the events before it. Returns nullopt at `until`, and with
  // `wants_event` also after an event.
  [[nodiscard]] std::optional<Json> receive(Clock::time_point until, bool wants_event);
  [[nodiscard]] bool read_more(Clock::time_point until);

  libvirt::RecordedDomain domain_;
  Descriptor directory_;
  Descriptor socket_;
  bool negotiated_ = false;
  Duration timeout_ = kCommandTimeout;
  std::string input_;
  std::deque<MonitorEvent> events_;
  std::function<bool()> is_cancelled_;
};

}  // namespace clusterd::colo
