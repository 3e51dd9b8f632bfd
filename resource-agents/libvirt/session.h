// Session: one libvirt connection that belongs to one worker thread, and the counter of calls.
//
// A connection of its own for each worker, because libvirtd reads only `max_client_requests`
// (5 by default) unanswered calls of one client: on a shared connection five stuck starts would
// hold up every look, and even the keepalive.
#pragma once

#include <libvirt/libvirt.h>
#include <libvirt/virterror.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"

namespace clusterd::libvirt {

using Clock = std::chrono::steady_clock;

// How often each libvirt function was called, and how that ended. Thread-safe.
class CallCounter {
 public:
  // Told of each call on the thread that makes it; must not block. The second one when it has come
  // back, which a call to a libvirt that hangs never does.
  using Told = std::function<void(const char* function)>;
  using Ended = std::function<void(const char* function, double seconds, bool failed)>;

  explicit CallCounter(Told told = {}, Ended ended = {})
      : told_(std::move(told)), ended_(std::move(ended)) {}

  void count(const char* function);
  // Counts and makes the call. Its result is a pointer or a number, as all of libvirt's are.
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
  // From here on nobody is told: a given-up thread must not reach what is dead.
  void close();
  [[nodiscard]] std::map<std::string, std::uint64_t> snapshot() const;

 private:
  void end(const char* function, Clock::duration took, bool failed);

  mutable std::mutex mutex_;
  Told told_;  // guarded by mutex_, as is the rest
  Ended ended_;
  std::map<std::string, std::uint64_t> calls_;
};

struct CloseConnection {
  void operator()(virConnectPtr connection) const { virConnectClose(connection); }
};
struct FreeDomain {
  void operator()(virDomainPtr domain) const { virDomainFree(domain); }
};
using Connection = std::unique_ptr<virConnect, CloseConnection>;
using Domain = std::unique_ptr<virDomain, FreeDomain>;

// Opens a connection with keepalive (5 s, 3 times): a libvirtd that hangs ends the calls of this
// connection after 20 s. Opening itself may block for ever: never call it on a thread that matters.
[[nodiscard]] Result<Connection> open_connection(const std::string& uri, CallCounter& calls);

class Session {
 public:
  // `state_dir` is where libvirt's hook keeps its records.
  Session(std::string uri, CallCounter& calls, std::string state_dir = "/var/lib/clusterd")
      : uri_(std::move(uri)), calls_(calls), state_dir_(std::move(state_dir)) {}

  // A living connection, opened again if need be, trying until `deadline`.
  [[nodiscard]] Status ensure(Clock::time_point deadline);
  // Precondition: the last ensure() was ok.
  [[nodiscard]] virConnectPtr connection() const { return connection_.get(); }
  // See CallCounter.
  void count(const char* function) { calls_.count(function); }
  template <class Call>
  auto call(const char* function, Call&& make) {
    return calls_.call(function, std::forward<Call>(make));
  }
  // What this host can run, kept by whoever has read it, so that it is read once a connection; a
  // new connection, maybe to a newer libvirt, forgets it.
  [[nodiscard]] std::optional<HostFacts>& capabilities() { return capabilities_; }
  // The XML of `virsh capabilities`, read once for each connection. Fails if libvirt does.
  [[nodiscard]] Result<std::string> capabilities_xml();
  [[nodiscard]] const std::string& state_dir() const { return state_dir_; }

 private:
  std::string uri_;
  CallCounter& calls_;
  std::string state_dir_;
  Connection connection_;
  std::string capabilities_xml_;  // empty: not read yet
  std::optional<HostFacts> capabilities_;
};

// What libvirt said of this thread's last failed call.
[[nodiscard]] Error last_error(const std::string& doing);
[[nodiscard]] int last_error_code();
[[nodiscard]] VmId id_of(virDomainPtr domain);
// nullptr: libvirt knows none that is active, or does not tell. A handle belongs to its connection,
// which may be replaced while somebody waits: it is found anew each time.
[[nodiscard]] Domain find_domain(Session& session, VmId vm);
// Another call has waited for this QEMU's monitor for seconds: the next one would wait behind it.
[[nodiscard]] bool monitor_hangs(Session& session, virDomainPtr domain);

}  // namespace clusterd::libvirt
