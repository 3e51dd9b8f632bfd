#include "fencing/agent/agent_fencer.h"

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <thread>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/base/assert.h"
#include "clusterd/os/mailbox.h"
#include "clusterd/os/start_thread.h"
#include "fencing/agent/fence_test.h"
#include "fencing/agent/power_run.h"

namespace clusterd::agent {

class AgentFencer::Worker {
 public:
  Worker(Sink<FencerEvent>& sink, const AgentFencerOptions& options)
      : sink_(sink), pause_(options.pause), runner_(agent_search_path(options.search_path)) {
    CLUSTERD_ASSERT(requests_.fd() >= 0);
    thread_ = start_thread_without_signals([this] { run(); });
  }

  ~Worker() {
    submit(Stop{});
    thread_.join();
  }
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  struct Stop {};
  using Request = std::variant<DispatchPower, OpId, RunFenceTest, Stop>;

  void submit(Request request) { requests_.post(std::move(request)); }

 private:
  struct WaitingTest {
    RunFenceTest request;
    std::vector<ClientId> clients;
  };

  void run() {
    while (!stopped_) {
      runner_.wait_and_run(requests_.fd());
      for (Request& request : requests_.take()) {
        std::visit([this](auto& what) { handle(what); }, request);
      }
      for (const OpId& op : ended_) operations_.erase(op);
      ended_.clear();
      start_next_test();
    }
    operations_.clear();
    test_.reset();
  }

  void handle(DispatchPower& request) {
    const OpId op = request.op;
    CLUSTERD_ASSERT(!operations_.contains(op));
    auto ended = [this, op](PowerOperationEnded event) {
      ended_.insert(op);
      sink_.post(std::move(event));
    };
    const auto [place, inserted] = operations_.emplace(
        op, std::make_unique<PowerRun>(runner_, std::move(request), pause_, std::move(ended)));
    place->second->begin();
  }

  void handle(OpId& op) {
    const auto found = operations_.find(op);
    if (found == operations_.end() || ended_.contains(op)) return;
    found->second->cancel();
  }

  // A request never joins the test in progress, whose results may be older than the request.
  void handle(RunFenceTest& request) {
    const ClientId client = request.client;
    std::size_t waiting = 0;
    for (const WaitingTest& test : waiting_tests_) waiting += test.clients.size();
    if (waiting >= kMaxWaitingTests) {
      return sink_.post(FenceTestEnded{.client = client, .queue_full = true});
    }
    const auto for_same_nodes = [&](const WaitingTest& test) {
      const auto same_name = [](const auto& a, const auto& b) { return a.first == b.first; };
      return std::equal(test.request.nodes.begin(), test.request.nodes.end(), request.nodes.begin(),
                        request.nodes.end(), same_name);
    };
    const auto same = std::find_if(waiting_tests_.begin(), waiting_tests_.end(), for_same_nodes);
    WaitingTest& test = same != waiting_tests_.end() ? *same : waiting_tests_.emplace_back();
    test.request = std::move(request);  // the newest request has the current devices
    test.clients.push_back(client);
  }

  void start_next_test() {
    while (!testing_ && !waiting_tests_.empty()) {
      WaitingTest next = std::move(waiting_tests_.front());
      waiting_tests_.pop_front();
      const auto ended = [this, clients = std::move(next.clients)](FenceTestEnded event) {
        testing_ = false;
        for (const ClientId client : clients) {
          event.client = client;
          sink_.post(event);
        }
      };
      testing_ = true;
      test_ = std::make_unique<FenceTest>(runner_, std::move(next.request), ended);
      test_->begin();
    }
  }

  void handle(Stop&) { stopped_ = true; }

  Sink<FencerEvent>& sink_;
  const Duration pause_;
  CallRunner runner_;
  bool stopped_ = false;
  // Declared after runner_, because their destructors cancel calls in it.
  std::map<OpId, std::unique_ptr<PowerRun>> operations_;
  std::unique_ptr<FenceTest> test_;  // the one in progress, or the last one
  bool testing_ = false;
  std::deque<WaitingTest> waiting_tests_;
  std::set<OpId> ended_;  // operations to destroy once their callbacks have returned
  Mailbox<Request> requests_;
  std::thread thread_;
};

AgentFencer::AgentFencer(Sink<FencerEvent>& sink, AgentFencerOptions options)
    : worker_(std::make_unique<Worker>(sink, options)) {}
AgentFencer::~AgentFencer() = default;

void AgentFencer::operate(const DispatchPower& request) {
  worker_->submit(request);
}
void AgentFencer::cancel(OpId op) {
  worker_->submit(op);
}
void AgentFencer::test(const RunFenceTest& request) {
  worker_->submit(request);
}

}  // namespace clusterd::agent
