// Fixtures for the prober's tests: a scripted guest agent, an event sink and a loopback server.
#pragma once

#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <map>
#include <mutex>
#include <nlohmann/json.hpp>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/os/descriptor.h"
#include "clusterd/ports/sink.h"
#include "resource-agents/libvirt/guest/guest_agent.h"
#include "resource-agents/probes/guest_prober.h"
#include "tests/support/catch.h"

namespace clusterd::probe_test {

using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

inline bool eventually(const std::function<bool()>& condition,
                       std::chrono::milliseconds timeout = 60s) {
  const auto limit = Clock::now() + timeout;
  while (!condition()) {
    if (Clock::now() > limit) return false;
    std::this_thread::sleep_for(2ms);
  }
  return true;
}

inline VmId vm(unsigned n) {
  VmId id;
  id.uuid.bytes[14] = static_cast<std::uint8_t>(n >> 8);
  id.uuid.bytes[15] = static_cast<std::uint8_t>(n);
  return id;
}

class ResultSink final : public Sink<ProberEvent> {
 public:
  std::function<void(const ProberEvent&)> on_post;  // set it before the prober is created

  std::vector<GuestChecked> checked(VmId of) const {
    const std::lock_guard lock(mutex_);
    std::vector<GuestChecked> found;
    for (const auto& event : checked_) {
      if (event.vm == of) found.push_back(event);
    }
    return found;
  }
  std::vector<GuestRepaired> repaired() const {
    const std::lock_guard lock(mutex_);
    return repaired_;
  }
  // Waits for the first `count` outcomes of a VM and returns them.
  std::vector<CheckOutcome> outcomes(VmId of, std::size_t count) const {
    REQUIRE(eventually([&] { return checked(of).size() >= count; }));
    std::vector<CheckOutcome> found;
    for (const auto& event : checked(of)) found.push_back(event.outcome);
    found.resize(count);
    return found;
  }
  // Waits for the first result of a VM and returns it.
  GuestChecked first(VmId of) const {
    REQUIRE(eventually([&] { return !checked(of).empty(); }));
    return checked(of).front();
  }

 private:
  void on_posted(ProberEvent event) override {
    if (on_post) on_post(event);
    const std::lock_guard lock(mutex_);
    if (const auto* checked = std::get_if<GuestChecked>(&event)) checked_.push_back(*checked);
    if (const auto* repaired = std::get_if<GuestRepaired>(&event)) repaired_.push_back(*repaired);
  }

  mutable std::mutex mutex_;
  std::vector<GuestChecked> checked_;
  std::vector<GuestRepaired> repaired_;
};

inline libvirt::AgentFailure unresponsive() {
  return {libvirt::AgentFailure::Kind::unresponsive, "agent not connected"};
}
inline libvirt::AgentFailure frozen() {
  return {libvirt::AgentFailure::Kind::frozen, "in frozen state"};
}
inline libvirt::AgentFailure rejected(const std::string& why) {
  return {libvirt::AgentFailure::Kind::rejected, why};
}
inline libvirt::AgentFailure not_sent() {
  return {libvirt::AgentFailure::Kind::not_sent, "libvirt is down"};
}

// Replies synchronously, with the result of an on_* function that runs under the lock. If the
// function is empty, the reply is stored in `kept` instead.
class FakeAgent final : public libvirt::GuestAgent {
 public:
  std::function<libvirt::AgentReply<libvirt::AgentAlive>(VmId)> on_ping = [](VmId) {
    return libvirt::AgentAlive{};
  };
  std::function<libvirt::AgentReply<std::string>(VmId, const nlohmann::json&)> on_command;
  std::function<libvirt::AgentReply<std::vector<std::string>>(VmId)> on_addresses;
  std::function<libvirt::AgentReply<libvirt::GuestIoCounters>(VmId)> on_output = [](VmId) {
    return libvirt::GuestIoCounters{};
  };

  void ping(VmId of, Duration, ReplyHandler<libvirt::AgentAlive> on_reply) override {
    const std::lock_guard lock(mutex);
    ++pings[of];
    if (on_ping) return on_reply(on_ping(of));
    kept.push_back([on_reply] { on_reply(unresponsive()); });
  }
  void command(VmId of, std::string json, Duration, ReplyHandler<std::string> on_reply) override {
    const std::lock_guard lock(mutex);
    if (on_command) return on_reply(on_command(of, nlohmann::json::parse(json)));
    kept.push_back([on_reply] { on_reply(not_sent()); });
  }
  void addresses(VmId of, Duration, ReplyHandler<std::vector<std::string>> on_reply) override {
    const std::lock_guard lock(mutex);
    ++lookups;
    if (on_addresses) return on_reply(on_addresses(of));
    kept.push_back([on_reply] { on_reply(unresponsive()); });
  }
  void output(VmId of, ReplyHandler<libvirt::GuestIoCounters> on_reply) override {
    const std::lock_guard lock(mutex);
    on_reply(on_output(of));
  }

  int pinged(VmId of) {
    const std::lock_guard lock(mutex);
    return pings[of];
  }
  // Changes the functions while the prober runs.
  void change(const std::function<void(FakeAgent&)>& how) {
    const std::lock_guard lock(mutex);
    how(*this);
  }

  std::mutex mutex;
  std::map<VmId, int> pings;
  std::atomic<int> lookups{0};
  std::vector<std::function<void()>> kept;
};

// A socket that listens on a free port of 127.0.0.1.
struct Listener {
  Descriptor socket{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
  sockaddr_in address{};

  explicit Listener(int backlog) {
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address;
    REQUIRE(::bind(socket.get(), any(), size) == 0);
    REQUIRE(::getsockname(socket.get(), any(), &size) == 0);
    REQUIRE(::listen(socket.get(), backlog) == 0);
  }
  [[nodiscard]] sockaddr* any() { return reinterpret_cast<sockaddr*>(&address); }
  [[nodiscard]] std::uint16_t port() const { return ntohs(address.sin_port); }
};

// Listens on 127.0.0.1 and serves each connection on a thread of its own.
class Server {
 public:
  using Serve = std::function<void(int fd)>;

  explicit Server(Serve serve) : serve_(std::move(serve)) {
    port = listener_.port();
    acceptor_ = std::thread([this] { accept_all(); });
  }
  ~Server() {
    closing_ = true;
    ::shutdown(listener_.socket.get(), SHUT_RDWR);
    acceptor_.join();
    {
      const std::lock_guard lock(mutex_);
      for (const int fd : open_) ::shutdown(fd, SHUT_RDWR);
    }
    for (auto& thread : threads_) thread.join();
  }
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  std::uint16_t port = 0;
  std::atomic<int> served{0};  // connections accepted
  std::atomic<int> live{0};    // connections still open

 private:
  void accept_all() {
    while (!closing_) {
      const int fd = ::accept4(listener_.socket.get(), nullptr, nullptr, SOCK_CLOEXEC);
      if (fd < 0) continue;
      ++served;
      if (!serve_) {
        ::close(fd);
        continue;
      }
      const std::lock_guard lock(mutex_);
      open_.push_back(fd);
      ++live;
      threads_.emplace_back([this, fd] {
        serve_(fd);
        const std::lock_guard own(mutex_);
        std::erase(open_, fd);
        ::close(fd);
        --live;
      });
    }
  }

  Serve serve_;
  Listener listener_{4096};
  std::atomic<bool> closing_{false};
  std::thread acceptor_;
  std::mutex mutex_;
  std::vector<int> open_;
  std::vector<std::thread> threads_;
};

// Returns false if the peer has closed the connection.
inline bool send_text(int fd, const std::string& text) {
  return ::send(fd, text.data(), text.size(), MSG_NOSIGNAL) == static_cast<ssize_t>(text.size());
}
// Reads up to the end of the HTTP headers.
inline std::string receive_request(int fd) {
  std::string request;
  char buffer[1024];
  while (request.find("\r\n\r\n") == std::string::npos) {
    const ssize_t got = ::recv(fd, buffer, sizeof buffer, 0);
    if (got <= 0) break;
    request.append(buffer, static_cast<std::size_t>(got));
  }
  return request;
}
inline void wait_for_close(int fd) {
  char buffer[1024];
  while (::recv(fd, buffer, sizeof buffer, 0) > 0) {
  }
}

inline probes::GuestProberOptions quick(Duration late_after = 20s) {
  probes::GuestProberOptions options;
  // Test machines can stall, so the default effectively disables stall detection.
  options.late_after = late_after;
  options.first_pause = 5ms;
  options.longest_pause = 20ms;
  options.allow_loopback = true;
  return options;
}

inline Probe probe(ProbeKind kind, std::uint16_t port = 0, Duration timeout = 10s) {
  Probe probe;
  probe.name = "p";
  probe.kind = kind;
  probe.port = port;
  probe.interval = 20ms;
  probe.timeout = timeout;
  return probe;
}

inline WatchGuest watch_request(VmId of, std::uint64_t number, std::vector<Probe> probes,
                                const std::string& address = "127.0.0.1") {
  WatchGuest request;
  request.vm = of;
  request.name = "web";
  request.watch = number;
  request.policy.probes = std::move(probes);
  request.policy.address = address;
  return request;
}

inline WatchGuest agent_request(VmId of, std::uint64_t number = 1, Duration interval = 20ms) {
  WatchGuest request = watch_request(of, number, {});
  request.policy.guest_agent = GuestAgentCheck{interval, 1s, 3, false};
  return request;
}

struct ProbeCounts {
  std::uint64_t passed, failed, busy, inconclusive;
};

// A prober with a fake agent and a sink.
struct Bench {
  FakeAgent agent;
  ResultSink sink;
  std::mutex counts_mutex;
  std::map<std::string, std::uint64_t> by_outcome;
  std::unique_ptr<probes::GuestProber> prober;

  ProbeCounts counts() {
    const std::lock_guard lock(counts_mutex);
    return {by_outcome["passed"], by_outcome["failed"], by_outcome["busy"],
            by_outcome["inconclusive"]};
  }
  void start(probes::GuestProberOptions options = quick()) {
    options.counted = [this](const char* outcome) {
      const std::lock_guard lock(counts_mutex);
      ++by_outcome[outcome];
    };
    prober = std::make_unique<probes::GuestProber>(options, agent, sink);
  }
  GuestChecked first_of(const Probe& sent) {
    if (!prober) start();
    prober->watch(watch_request(vm(1), 1, {sent}));
    return sink.first(vm(1));
  }
};

inline bool contains(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

}  // namespace clusterd::probe_test

namespace Catch {
template <>
struct StringMaker<clusterd::CheckOutcome> {
  static std::string convert(clusterd::CheckOutcome outcome) {
    switch (outcome) {
      case clusterd::CheckOutcome::passed:
        return "passed";
      case clusterd::CheckOutcome::failed:
        return "failed";
      case clusterd::CheckOutcome::busy:
        return "busy";
      case clusterd::CheckOutcome::unknown:
        return "unknown";
    }
    return "?";
  }
};
}  // namespace Catch
