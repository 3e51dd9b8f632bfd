// Session: the libvirt connection of one worker thread.
//
// Each worker has its own connection, because libvirtd processes only `max_client_requests` (5 by
// default) calls per client at a time. On a shared connection, five blocked starts would stall all
// queries and even the keepalive.
#pragma once

#include <libvirt/libvirt.h>
#include <libvirt/virterror.h>

#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/inventory.h"

namespace clusterd::libvirt {

using Clock = std::chrono::steady_clock;

// VIR_ERR_AGENT_COMMAND_TIMEOUT. A daemon since libvirt 11.2 sends it whichever headers we have.
inline constexpr int kAgentCommandTimeout = 112;

// Counts the calls of each libvirt function and reports them for the metrics. Thread-safe.
class CallCounter {
 public:
  // These run on the calling thread, before and after a call, and must not block.
  using OnCall = std::function<void(const char* function)>;
  using OnReturn = std::function<void(const char* function, double seconds, bool failed)>;

  explicit CallCounter(OnCall on_call = {}, OnReturn on_return = {})
      : on_call_(std::move(on_call)), on_return_(std::move(on_return)) {}

  void count(const char* function);
  // Counts and times `make`. As in libvirt, a null pointer or a negative number is a failure.
  template <class Call>
  auto call(const char* function, Call&& make) {
    count(function);
    const auto begun = Clock::now();
    auto result = make();
    if constexpr (std::is_pointer_v<decltype(result)>) {
      end(function, Clock::now() - begun, result == nullptr);
    } else {
      end(function, Clock::now() - begun, result < 0);
    }
    return result;
  }
  // Disables the callbacks, because an abandoned thread may outlive their targets.
  void close();
  [[nodiscard]] std::map<std::string, std::uint64_t> snapshot() const;

 private:
  void end(const char* function, Clock::duration took, bool failed);

  mutable std::mutex mutex_;
  OnCall on_call_;
  OnReturn on_return_;
  std::map<std::string, std::uint64_t> calls_;
};

struct CloseConnection {
  void operator()(virConnectPtr connection) const { virConnectClose(connection); }
};
struct FreeDomain {
  void operator()(virDomainPtr domain) const { virDomainFree(domain); }
};
struct FreeText {
  void operator()(char* text) const { std::free(text); }  // NOLINT: libvirt allocates with malloc
};
using Text = std::unique_ptr<char, FreeText>;
using Connection = std::unique_ptr<virConnect, CloseConnection>;
using Domain = std::unique_ptr<virDomain, FreeDomain>;

// Opens a connection with a keepalive (3 probes at 5 s intervals), so that its calls fail 20 s
// after libvirtd hangs. Opening can block forever, so call this only on a thread that can be
// abandoned.
[[nodiscard]] Result<Connection> open_connection(const std::string& uri, CallCounter& calls);

// Returns whether this thread's last call failed in the transport to a libvirt daemon. virtqemud
// forwards calls for networks, pools and secrets to other daemons. After one of those has
// restarted, they fail in this way for as long as the client keeps its connection to virtqemud.
[[nodiscard]] bool is_transport_error();

// Opens a second connection to the daemon of `connection`, and blocks as open_connection() does.
// Returns null if that fails, or if `connection` is no longer alive.
[[nodiscard]] Connection reopen_connection(virConnectPtr connection);

// Returns `look_up(connection)`, which is null on failure. After a transport error, it repeats the
// call on a new connection, which it stores in `spare`: closing it would clear libvirt's error.
template <class LookUp>
auto look_up_with_retry(virConnectPtr connection, Connection& spare, const LookUp& look_up) {
  auto* found = look_up(connection);
  if (found != nullptr || !is_transport_error()) return found;
  spare = reopen_connection(connection);
  return look_up(spare ? spare.get() : connection);
}

class Session {
 public:
  // libvirt's hook keeps its records in `state_dir` and `run_dir`.
  Session(std::string uri, CallCounter& calls, std::string state_dir = "/var/lib/clusterd",
          std::string run_dir = "/run/clusterd")
      : uri_(std::move(uri)),
        calls_(calls),
        state_dir_(std::move(state_dir)),
        run_dir_(std::move(run_dir)) {}

  // Reconnects if necessary. Fails if no connection can be opened before `deadline`.
  [[nodiscard]] Status ensure(Clock::time_point deadline);
  // Precondition: the last ensure() succeeded.
  [[nodiscard]] virConnectPtr connection() const { return connection_.get(); }
  // See CallCounter.
  void count(const char* function) { calls_.count(function); }
  template <class Call>
  auto call(const char* function, Call&& make) {
    return calls_.call(function, std::forward<Call>(make));
  }
  // A cache for the host's capabilities. ensure() clears it after a reconnection and after a change
  // of installed_software().
  [[nodiscard]] std::optional<HostFacts>& capabilities() { return capabilities_; }
  // The XML of `virsh capabilities`, cached like capabilities(). Fails if libvirt does.
  [[nodiscard]] Result<std::string> capabilities_xml();
  [[nodiscard]] const std::string& state_dir() const { return state_dir_; }
  [[nodiscard]] const std::string& run_dir() const { return run_dir_; }

 private:
  std::string uri_;
  CallCounter& calls_;
  std::string state_dir_;
  std::string run_dir_;
  Connection connection_;
  std::string capabilities_xml_;  // empty: not read yet
  std::optional<HostFacts> capabilities_;
  Digest software_;  // when the capabilities were read
};

// Returns a value that changes when a package with QEMU or one of its modules is installed,
// upgraded or removed, and with most other packages too. libvirt has no event for that, and does
// not restart. It reads only the attributes of a few local files, and cannot fail.
[[nodiscard]] Digest installed_software();

// Returns "`context`: MESSAGE" with libvirt's message for this thread's last failed call.
[[nodiscard]] Error last_error(const std::string& context);
[[nodiscard]] int last_error_code();
[[nodiscard]] VmId id_of(virDomainPtr domain);
// Returns null if the domain does not exist or libvirt fails. A handle belongs to its connection,
// so find the domain again after Session::ensure().
[[nodiscard]] Domain find_domain(Session& session, VmId vm);
// Lists the domains. `flags` are those of virConnectListAllDomains. Fails if libvirt does.
[[nodiscard]] Result<std::vector<Domain>> all_domains(Session& session, unsigned flags = 0);
// Returns true if QEMU's monitor has failed, or has been busy with one call for two seconds.
[[nodiscard]] bool monitor_hangs(Session& session, virDomainPtr domain);

}  // namespace clusterd::libvirt
