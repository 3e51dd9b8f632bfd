// CallRunner runs fence agents concurrently, each with a deadline. Calls to one device never
// overlap, and calls to one endpoint (a BMC or PDU, see fence_endpoint.h) are limited to the
// device's `parallel_calls`. It is used only on the fencer's worker thread.
#pragma once

#include <poll.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/model/cluster/fencing.h"
#include "fencing/agent/agent_process.h"

namespace clusterd::agent {

// Calls start in descending order of urgency.
enum class Urgency {
  test,     // `clusterctl fence-test`; takes none of the kMaxRoutineCalls from routine calls
  routine,  // a power status query
  urgent,   // a fence or power-on; preempts other calls to its endpoint, as a recovery waits for it
};

// This action runs no agent. Its output has the addresses of the device's name (pinned_host.h).
inline constexpr const char* kLookupAction = "lookup";

struct CallRequest {
  NamedDevice device;
  std::string action;  // off, on, status
  std::string node;
  Urgency urgency = Urgency::routine;
  Duration delay{0};  // the minimum time before the agent starts
};

struct Exited {
  int code = 0;
};
struct Crashed {
  int signal = 0;
};
struct TimedOut {
  Duration limit{0};
};
struct Preempted {};
struct NotStarted {  // no program ran, so the call had no effect
  std::string problem;
};
using CallEnd = std::variant<Exited, Crashed, TimedOut, Preempted, NotStarted>;

struct CallResult {
  CallEnd end;
  std::string output;  // the last 4 KiB, redacted
  Duration ran{0};
  DeviceAccess access{};  // how a DeviceCall has reached the device
};

// Interprets the result of a `status` call. Exit code 2 means "off" only if the output also
// contains that word (R17): interpreters use the same code for their own errors, and every
// ClusterLabs agent prints "Status: OFF".
[[nodiscard]] Power power_of(const CallResult& status);

// Returns "on", "off" or "unknown".
[[nodiscard]] const char* power_label(Power power);

// Returns a message such as "bmc-n1: off took longer than 20 s and was killed".
[[nodiscard]] std::string describe(const std::string& device, const std::string& action,
                                   const CallResult& result);

class CallRunner {
 public:
  using CallId = std::uint64_t;
  using Done = std::function<void(const CallResult&)>;
  // The limit of concurrent status queries and tests. Agents are Python programs, and a test of 32
  // nodes must not starve the VMs of processor time.
  static constexpr std::size_t kMaxRoutineCalls = 8;

  explicit CallRunner(std::string search_path) : search_path_(std::move(search_path)) {}
  CallRunner(const CallRunner&) = delete;
  CallRunner& operator=(const CallRunner&) = delete;

  // Queues a call. `done` is called once, from wait_and_run() only.
  CallId start(CallRequest request, Done done);
  // Kills the agent without calling `done`. Has no effect if the call has ended.
  void cancel(CallId id);
  // Blocks until a call needs attention or `wake_fd` is readable, and then processes the calls.
  void wait_and_run(int wake_fd);

 private:
  using Clock = std::chrono::steady_clock;
  struct Waiting {
    Clock::time_point not_before;
  };
  struct Running {
    AgentProcess process;
    std::vector<WipedText> secrets;
    Clock::time_point since;
    Clock::time_point deadline;
  };
  struct Call {
    CallRequest request;
    Done done;
    std::string endpoint;
    std::variant<Waiting, Running> state;
  };
  struct Ended {
    CallId id;
    CallResult result;
  };

  void admit(Clock::time_point now);
  bool make_room(const Call& call, Clock::time_point now);
  void spawn(CallId id, Call& call, Clock::time_point now);
  void collect(const std::vector<pollfd>& fds, Clock::time_point now);
  void kill(CallId id, Call& call, CallEnd end, Clock::time_point now);
  void retire(AgentProcess process);
  void report();
  [[nodiscard]] int poll_timeout(Clock::time_point now) const;

  const std::string search_path_;
  CallId next_id_ = 1;
  std::map<CallId, Call> calls_;
  std::vector<Ended> ended_;       // results that report() has not delivered yet
  std::list<AgentProcess> dying_;  // killed, not yet reaped
};

}  // namespace clusterd::agent
