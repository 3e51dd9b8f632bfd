// WorkerPool: runs libvirt calls, which can block forever, on threads that can be abandoned.
//
// Work for the same VM and of the same or a related WorkKind forms a lane. A lane runs one item at
// a time, and a blocked lane delays no other. Each kind has its own thread limit, so slow shutdowns
// never delay starts, and neither delays queries. If work misses its deadline, the timer thread
// calls `expired`. The blocked thread still counts against the limit, and occupies its lane, until
// the call returns.
#pragma once

#include <array>
#include <atomic>
#include <condition_variable>
#include <cstddef>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <utility>

#include "clusterd/model/ids.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::libvirt {

// Decides whether the worker or the timer reports the result. Exactly one claim() succeeds.
class Ticket {
 public:
  [[nodiscard]] bool claim() { return !claimed_.exchange(true); }
  [[nodiscard]] bool claimed() const { return claimed_.load(); }

 private:
  std::atomic<bool> claimed_{false};
};

// `start`, `stop` and `forced_stop` share a lane, and so do `agent` and `slow_agent`
// (slow_agents.h). Every other kind has its own. A `stop` waits for the guest to shut down.
// `faulty_guest` is for calls to a QEMU that may hang, and `dump` is for memory dumps, which take
// minutes.
enum class WorkKind : std::size_t {
  start,
  stop,
  query,
  agent,
  slow_agent,
  faulty_guest,
  dump,
  firmware,
  connection_check,
  forced_stop,
  reconfigure,
  snapshots,
  blocker_search,
  flood_search  // makes no call to libvirt
};
inline constexpr std::size_t kWorkKinds = 14;

struct Work {
  WorkKind kind = WorkKind::query;
  std::optional<VmId> vm;  // without a VM, the work has no lane
  Clock::time_point deadline;
  std::function<void(Session&, Ticket&)> run;  // must claim the ticket before it reports
  std::function<void()> expired;               // called if the timer claims the ticket
};

struct WorkerOptions {
  // The thread limit of each WorkKind. A call to a hung agent also occupies one of libvirtd's 20
  // workers (max_workers), so the two agent kinds together leave 8 of them free.
  std::array<std::size_t, kWorkKinds> threads{24, 64, 32, 6, 6, 4, 1, 16, 1, 64, 4, 4, 2, 1};
  std::chrono::milliseconds idle{10000};             // an idle thread exits after this time
  std::chrono::milliseconds shutdown_timeout{2000};  // how long shut_down() waits for running work
};

class WorkerPool {
 public:
  using MakeSession = std::function<std::unique_ptr<Session>()>;

  WorkerPool(MakeSession make_session, WorkerOptions options);
  ~WorkerPool() { shut_down(); }
  WorkerPool(const WorkerPool&) = delete;
  WorkerPool& operator=(const WorkerPool&) = delete;

  void submit(Work work);
  // Calls `task` on the timer's thread at `due`, unless the pool is shut down first. The task must
  // not block.
  void call_at(Clock::time_point due, std::function<void()> task);
  // Drops the queued work, waits briefly for running work, and abandons blocked threads. The owner
  // must call this explicitly, because the destructor may run later on an abandoned thread.
  void shut_down();
  // Returns the number of threads whose work has missed its deadline.
  [[nodiscard]] std::size_t stuck() const;
  [[nodiscard]] std::size_t threads() const;
  // Returns the number of queued items.
  [[nodiscard]] std::size_t waiting() const;

 private:
  struct Item {
    Work work;
    Ticket ticket;
    bool begun = false;
    bool stuck = false;
  };
  using ItemPtr = std::shared_ptr<Item>;
  using Lane = std::pair<std::size_t, VmId>;

  // Shared with the threads, because an abandoned thread can outlive the pool.
  struct State {
    MakeSession make_session;
    WorkerOptions options;
    mutable std::mutex mutex;
    std::array<std::condition_variable, kWorkKinds> work_queued;  // wakes one thread for one item
    std::condition_variable timer;
    std::condition_variable thread_ended;
    std::array<std::deque<ItemPtr>, kWorkKinds> waiting;
    std::array<std::size_t, kWorkKinds> live{};
    std::array<std::size_t, kWorkKinds> idle{};
    std::set<Lane> busy;
    std::set<ItemPtr> timed;  // the items of call_at(), which only expire
    std::multimap<Clock::time_point, std::weak_ptr<Item>> deadlines;
    std::size_t stuck = 0;
    bool stopping = false;
  };

  static std::optional<Lane> lane_of(const Work& work);
  static ItemPtr take(State& state, std::size_t kind);
  static void free_lane(State& state, const Lane& lane);
  static void close_session(std::unique_lock<std::mutex>& lock, std::unique_ptr<Session>& session);
  static void work_loop(const std::shared_ptr<State>& state, std::size_t kind);
  static void run_item(State& state, std::unique_lock<std::mutex>& lock, Item& item,
                       std::unique_ptr<Session>& session);
  static void timer_loop(const std::shared_ptr<State>& state);
  static void expire(State& state, std::unique_lock<std::mutex>& lock, Item& item);

  std::shared_ptr<State> state_;
  std::thread timer_;
  bool shut_down_ = false;  // used only by the owner's thread
};

}  // namespace clusterd::libvirt
