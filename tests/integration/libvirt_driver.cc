// libvirt-probe: tests LibvirtHypervisor with a real libvirtd and QEMU, prints timings, and exits
// with 0 if all checks pass. Run it as root in a lab node. It stops, kills and restarts libvirtd,
// which must have been started after the hook was installed.
//
//   libvirt-probe [--kernel VMLINUX --initrd ARCHIVE]
//
// The options name a guest with an agent and ACPI support. Without them, the checks that need such
// a guest are skipped. The hook scripts aa-stall and zz-stall, which run before and after the real
// hook, simulate a hung host: they block while /run/hook-stall.{aa,zz}.GUEST.OPERATION exists.
#include <libvirt/libvirt.h>
#include <libvirt/virterror.h>
#include <signal.h>
#include <unistd.h>

#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <fstream>
#include <functional>
#include <mutex>
#include <thread>

#include "clusterd/ports/sink.h"
#include "resource-agents/libvirt/files/hook_probe.h"
#include "resource-agents/libvirt/hypervisor/libvirt_hypervisor.h"
#include "resource-agents/libvirt/inventory/process_scan.h"

namespace clusterd {
namespace {

using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

double seconds_since(Clock::time_point begun) {
  return std::chrono::duration<double>(Clock::now() - begun).count();
}

class EventQueue final : public Sink<HypervisorEvent> {
 public:
  // Waits for an event of type T that `wanted` accepts. Drops earlier events of that type only.
  template <class T>
  std::optional<T> next(Duration timeout, const std::function<bool(const T&)>& wanted) {
    std::unique_lock lock(mutex_);
    const auto limit = Clock::now() + timeout;
    for (;;) {
      for (auto it = events_.begin(); it != events_.end();) {
        const auto* found = std::get_if<T>(&*it);
        if (found == nullptr) {
          ++it;
          continue;
        }
        const T event = *found;
        it = events_.erase(it);
        if (wanted(event)) return event;
      }
      if (changed_.wait_until(lock, limit) == std::cv_status::timeout) return std::nullopt;
    }
  }
  void clear() {
    const std::lock_guard lock(mutex_);
    events_.clear();
  }

 private:
  void on_posted(HypervisorEvent event) override {
    const std::lock_guard lock(mutex_);
    events_.push_back(std::move(event));
    changed_.notify_all();
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<HypervisorEvent> events_;
};

struct Options {
  std::string kernel;
  std::string initrd;
};

VmId vm(std::uint8_t n) {
  VmId id;
  id.uuid.bytes = {0xc1, 0x05, 0x7e, 0, 0, 0, 0x40, 0, 0x80, 0, 0, 0, 0, 0, 0, n};
  return id;
}
std::string name_of(VmId id) {
  return "probe" + std::to_string(id.uuid.bytes[15]);
}

std::string domain_xml(VmId id, const Options& options) {
  std::string os = "<os><type arch='x86_64' machine='pc'>hvm</type>";
  if (!options.kernel.empty()) {
    os += "<kernel>" + options.kernel + "</kernel><initrd>" + options.initrd +
          "</initrd><cmdline>console=ttyS0 nokaslr loglevel=0</cmdline>";
  }
  return "<domain type='qemu'><name>" + name_of(id) + "</name><uuid>" + id.str() +
         "</uuid><memory unit='MiB'>112</memory><vcpu>1</vcpu>" + os +
         "</os><features><acpi/></features><cpu mode='custom' match='exact'><model>qemu64"
         "</model></cpu><devices><emulator>/usr/bin/qemu-system-x86_64</emulator>"
         "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"
         "<memballoon model='none'/></devices></domain>";
}

pid_t libvirtd_pid() {
  std::ifstream file("/run/libvirtd.pid");
  pid_t pid = 0;
  file >> pid;
  return pid;
}
pid_t qemu_pid(VmId id) {
  const auto found = libvirt::processes_by_uuid(std::nullopt);
  if (!found || found.value().count(id) == 0) return 0;
  return found.value().at(id);
}

const char* shown(const std::optional<DomainObservation>& seen) {
  if (!seen) return "unknown";
  switch (seen->state) {
    case DomainState::absent:
      return "absent";
    case DomainState::running:
      return "running";
    case DomainState::paused:
      return "paused";
    case DomainState::paused_io_error:
      return "paused by an I/O error";
    case DomainState::paused_incoming:
      return "paused, incoming or starting";
    case DomainState::shutting_down:
      return "shutting down";
    case DomainState::crashed:
      return "crashed";
    case DomainState::unknown:
      return "unknown";
  }
  return "?";
}

class Walkthrough {
 public:
  explicit Walkthrough(Options options) : options_(std::move(options)) { reconnect(); }

  bool run();

 private:
  void reconnect();
  void check(bool passed, const std::string& what) {
    std::printf("%s %s\n", passed ? "ok  " : "FAIL", what.c_str());
    std::fflush(stdout);
    failures_ += passed ? 0 : 1;
  }
  void print_time(const std::string& what, double value) {
    std::printf("     %-58s %7.3f s\n", what.c_str(), value);
  }
  OpId next_op() { return {Epoch(1), LogIndex(++index_)}; }
  OpId start(VmId id, Duration timeout = 30s) {
    const OpId op = next_op();
    hypervisor_->start({op, id, name_of(id), Generation(1), domain_xml(id, options_), timeout});
    return op;
  }
  std::optional<VmOperationEnded> ended(OpId op, Duration timeout = 40s) {
    return events_.next<VmOperationEnded>(timeout, [op](const auto& e) { return e.op == op; });
  }
  bool ended_with(OpId op, Outcome outcome) {
    const auto event = ended(op);
    if (event && event->outcome != outcome) std::printf("     %s\n", event->detail.c_str());
    return event && event->outcome == outcome;
  }
  OpId stop(VmId id, Duration shutdown, Duration destroy = 30s) {
    const OpId op = next_op();
    hypervisor_->stop({op, id, shutdown, destroy});
    return op;
  }
  std::optional<DomainObservation> query(VmId id) {
    hypervisor_->query({id, ++query_id_});
    return wait_for_reply(query_id_);
  }
  std::optional<DomainObservation> revoke_and_query(OpId op, VmId id) {
    hypervisor_->revoke_and_query({op, id, ++query_id_});
    return wait_for_reply(query_id_);
  }
  std::optional<DomainObservation> wait_for_reply(std::uint64_t number) {
    const auto event =
        events_.next<DomainQueried>(15s, [=](const auto& e) { return e.query_id == number; });
    if (!event) check(false, "a query gets a reply");
    return event ? event->found : std::nullopt;
  }
  bool is(const std::optional<DomainObservation>& seen, DomainState state) {
    return seen && seen->state == state;
  }
  std::optional<DomainChanged> changed(VmId id, StopCause cause, Duration timeout = 10s) {
    return events_.next<DomainChanged>(
        timeout, [=](const auto& e) { return e.vm == id && e.cause == cause; });
  }
  bool admits_migration() { return hypervisor_->admit({next_op(), vm(30), {}}).ok(); }
  // Creates a domain without clusterd. Returns libvirt's error message, which is empty on success.
  std::string create_by_hand(VmId id) {
    const auto connection = virConnectOpen("qemu:///system");
    const auto domain = virDomainCreateXML(connection, domain_xml(id, options_).c_str(), 0);
    const std::string error = domain == nullptr ? virGetLastErrorMessage() : "";
    if (domain != nullptr) virDomainFree(domain);
    virConnectClose(connection);
    return error;
  }

  void one_start_and_kill();
  void parallel(std::uint8_t count);
  void stop_of_a_guest_that_ignores_shutdown();
  void daemon_ends_during_a_stop();
  void paused_and_signalled();
  void hook_rejects();
  void hook_is_checked_once();
  void create_hangs_after_the_hook();
  void create_hangs_before_the_hook();
  void libvirtd_hangs();
  void libvirtd_restarts();
  void guest_with_agent();

  Options options_;
  EventQueue events_;
  std::unique_ptr<libvirt::LibvirtHypervisor> hypervisor_;
  std::uint64_t index_ = 0;
  std::uint64_t query_id_ = 0;
  int failures_ = 0;
};

void Walkthrough::reconnect() {
  hypervisor_.reset();
  events_.clear();
  libvirt::LibvirtOptions options;
  options.virt_type = "qemu";
  options.log = [](const std::string& line) { std::printf("     log: %s\n", line.c_str()); };
  options.hook = libvirt::kHookPath;
  options.query_timeout = 2s;
  const auto begun = Clock::now();
  hypervisor_ = std::make_unique<libvirt::LibvirtHypervisor>(options, events_);
  const auto up =
      events_.next<HypervisorConnection>(15s, [](const auto& event) { return event.up; });
  check(up.has_value(), "the connection comes up");
  print_time("until connected", seconds_since(begun));
}

void Walkthrough::one_start_and_kill() {
  auto begun = Clock::now();
  const OpId op = start(vm(1));
  check(ended_with(op, Outcome::done), "a start succeeds");
  print_time("one start", seconds_since(begun));
  begun = Clock::now();
  const auto seen = query(vm(1));
  print_time("one query", seconds_since(begun));
  check(is(seen, DomainState::running) && seen->started_by == op,
        "a query finds the domain running, with its operation");
  hypervisor_->list({7, {vm(1), vm(2)}});
  const auto listed = events_.next<DomainsListed>(15s, [](const auto&) { return true; });
  check(listed && listed->ok && listed->domains.size() == 1 && listed->facts.total.memory > 0,
        "the listing has the domain and the host's size");
  if (listed) {
    std::printf("     host: %llu MiB, %u cpus, %s; problem: '%s'\n",
                static_cast<unsigned long long>(listed->facts.total.memory >> 20),
                listed->facts.total.vcpus, listed->facts.cpu_model.c_str(),
                listed->facts.problem.c_str());
    const HostFacts& facts = listed->facts;
    check(facts.machines.contains("pc") && facts.cpu_models.contains("qemu64") &&
              facts.cpu_features != Digest{},
          "the listing has the machine types, usable CPU models and host-model");
  }
  events_.clear();
  begun = Clock::now();
  ::kill(qemu_pid(vm(1)), SIGKILL);
  check(changed(vm(1), StopCause::failed).has_value(), "a killed QEMU is reported as failed");
  print_time("kill -9 of QEMU to event", seconds_since(begun));
  check(is(query(vm(1)), DomainState::absent), "the killed domain is absent");
  print_time("kill -9 of QEMU to 'absent'", seconds_since(begun));
}

void Walkthrough::parallel(std::uint8_t count) {
  const auto begun = Clock::now();
  for (std::uint8_t n = 0; n < count; ++n) start(vm(static_cast<std::uint8_t>(10 + n)));
  int done = 0;
  for (std::uint8_t n = 0; n < count; ++n) {
    const auto event = events_.next<VmOperationEnded>(60s, [](const auto&) { return true; });
    if (event && event->outcome == Outcome::done) ++done;
    if (n == 0) print_time(std::to_string(count) + " parallel starts, first", seconds_since(begun));
  }
  print_time(std::to_string(count) + " parallel starts, last", seconds_since(begun));
  check(done == count, std::to_string(count) + " parallel starts succeed");
  const auto stopping = Clock::now();
  for (std::uint8_t n = 0; n < count; ++n) stop(vm(static_cast<std::uint8_t>(10 + n)), 0s);
  done = 0;
  for (std::uint8_t n = 0; n < count; ++n) {
    const auto event = events_.next<VmOperationEnded>(60s, [](const auto&) { return true; });
    if (event && event->outcome == Outcome::done) ++done;
  }
  print_time(std::to_string(count) + " parallel destroys, last", seconds_since(stopping));
  check(done == count, std::to_string(count) + " parallel stops succeed");
}

void Walkthrough::stop_of_a_guest_that_ignores_shutdown() {
  Options bare;
  std::swap(bare, options_);  // without an operating system, the guest ignores the power button
  check(ended_with(start(vm(2)), Outcome::done), "a guest without an OS starts");
  std::swap(bare, options_);
  const auto begun = Clock::now();
  check(ended_with(stop(vm(2), 2s), Outcome::done), "the guest is destroyed after its timeout");
  print_time("stop with an ignored shutdown, timeout 2 s", seconds_since(begun));
  check(is(query(vm(2)), DomainState::absent), "the destroyed domain is absent");
}

// A guest is not destroyed if the daemon exits before its shutdown timeout has expired.
void Walkthrough::daemon_ends_during_a_stop() {
  Options bare;
  std::swap(bare, options_);
  check(ended_with(start(vm(2)), Outcome::done), "another guest without an OS starts");
  std::swap(bare, options_);
  const auto button_presses = [&] { return hypervisor_->calls()["virDomainShutdownFlags"]; };
  const auto before = button_presses();
  stop(vm(2), 60s);
  const auto begun = Clock::now();
  while (button_presses() == before && seconds_since(begun) < 20) std::this_thread::sleep_for(10ms);
  check(button_presses() == before + 1, "the power button is pressed");
  reconnect();
  check(is(query(vm(2)), DomainState::running), "the guest survives the daemon's exit");
  check(ended_with(stop(vm(2), 0s), Outcome::done), "a stop succeeds");
}

void Walkthrough::paused_and_signalled() {
  check(ended_with(start(vm(3)), Outcome::done), "a start succeeds");
  events_.clear();
  const auto connection = virConnectOpen("qemu:///system");
  const auto domain = virDomainLookupByUUID(connection, vm(3).uuid.bytes.data());
  virDomainSuspend(domain);
  check(changed(vm(3), StopCause::none).has_value(), "a suspend causes an event");
  check(is(query(vm(3)), DomainState::paused), "the suspended domain is paused");
  virDomainResume(domain);
  virDomainFree(domain);
  virConnectClose(connection);
  ::kill(qemu_pid(vm(3)), SIGTERM);
  check(changed(vm(3), StopCause::destroyed).has_value(),
        "a SIGTERM to QEMU is not reported as a guest shutdown");
  check(is(query(vm(3)), DomainState::absent), "the terminated domain is absent");
}

void Walkthrough::hook_rejects() {
  check(create_by_hand(vm(4)).empty(), "an unprotected domain can be created manually");
  check(ended_with(stop(vm(4), 0s), Outcome::done), "the manually created domain stops");
  hypervisor_->protect(vm(4));
  check(hypervisor_->write_protection().ok(), "the VM is protected");
  const std::string error = create_by_hand(vm(4));
  check(error.find("clusterd") != std::string::npos, "the hook rejects a start without a grant");
  std::printf("     %s\n", error.c_str());
  check(ended_with(start(vm(4)), Outcome::done), "the hook accepts a start by clusterd");
  check(ended_with(stop(vm(4), 0s), Outcome::done), "a stop succeeds");
  check(!create_by_hand(vm(4)).empty(), "the grant cannot be used again");
  const OpId op = next_op();
  check(is(revoke_and_query(op, vm(4)), DomainState::absent),
        "the domain is absent after a revocation");
  hypervisor_->start({op, vm(4), name_of(vm(4)), Generation(1), domain_xml(vm(4), options_), 9s});
  check(ended_with(op, Outcome::failed_without_effect), "a revoked start fails");
}

void Walkthrough::hook_is_checked_once() {
  reconnect();
  // Listings overlap if one times out while libvirt is starting.
  constexpr int kListings = 3;
  for (int n = 0; n < kListings; ++n) hypervisor_->list({++query_id_, {}});
  for (int n = 0; n < kListings; ++n) {
    const auto listed = events_.next<DomainsListed>(30s, [](const auto&) { return true; });
    check(listed && listed->ok && listed->facts.problem.empty(),
          "one of several concurrent listings finds no problem");
  }
  check(events_.next<HypervisorConnection>(90s, [](const auto& e) { return e.up; }).has_value(),
        "the connection is reported a second time");
  check(admits_migration(), "a migration is admitted before the next listing");
}

// The start hangs after it has passed the hook, so the domain must never be reported as absent.
void Walkthrough::create_hangs_after_the_hook() {
  const std::string stall = "/run/hook-stall.zz." + name_of(vm(5)) + ".start";
  hypervisor_->protect(vm(5));
  check(hypervisor_->write_protection().ok(), "the VM is protected");
  std::ofstream(stall) << "x";
  auto begun = Clock::now();
  const OpId op = start(vm(5), 1s);
  check(ended_with(op, Outcome::unknown), "a hanging create is unknown");
  print_time("start until unknown, timeout 1 s", seconds_since(begun));
  check(hypervisor_->stuck_threads() == 1, "one thread is counted as stuck");
  begun = Clock::now();
  check(is(query(vm(1)), DomainState::absent), "other VMs can still be queried");
  print_time("query of another VM meanwhile", seconds_since(begun));
  check(ended_with(start(vm(6)), Outcome::done), "other VMs can still be started");
  const auto seen = revoke_and_query(op, vm(5));
  check(!is(seen, DomainState::absent), "the domain is not reported as absent after a revocation");
  std::printf("     reported state: %s\n", shown(seen));
  events_.clear();
  ::unlink(stall.c_str());
  bool running = false;
  while (!running && changed(vm(5), StopCause::none, 20s)) {
    running = is(query(vm(5)), DomainState::running);
  }
  check(running, "the unblocked start takes effect and causes an event");
  while (hypervisor_->stuck_threads() > 0 && changed(vm(5), StopCause::none, 20s)) {
  }
  check((!events_.next<VmOperationEnded>(0s, [](const auto&) { return true; })),
        "the operation has no second result");
  check(hypervisor_->stuck_threads() == 0, "no thread is stuck any more");
  check(ended_with(stop(vm(5), 0s), Outcome::done), "a stop succeeds");
  check(ended_with(stop(vm(6), 0s), Outcome::done), "a stop succeeds");
}

// The start hangs before it reaches the hook, so it cannot take effect after the revocation.
void Walkthrough::create_hangs_before_the_hook() {
  const std::string stall = "/run/hook-stall.aa." + name_of(vm(7)) + ".prepare";
  hypervisor_->protect(vm(7));
  check(hypervisor_->write_protection().ok(), "the VM is protected");
  std::ofstream(stall) << "x";
  const OpId op = start(vm(7), 1s);
  check(ended_with(op, Outcome::unknown), "a hanging create is unknown");
  const auto seen = revoke_and_query(op, vm(7));
  std::printf("     meanwhile: %s\n", shown(seen));
  ::unlink(stall.c_str());
  std::this_thread::sleep_for(2s);
  check(is(revoke_and_query(op, vm(7)), DomainState::absent), "the hook rejects the late start");
  check(qemu_pid(vm(7)) == 0, "no QEMU process exists");
}

void Walkthrough::libvirtd_hangs() {
  hypervisor_->protect(vm(8));
  check(hypervisor_->write_protection().ok(), "the VM is protected");
  ::kill(libvirtd_pid(), SIGSTOP);
  auto begun = Clock::now();
  const OpId op = start(vm(8), 1s);
  check(ended_with(op, Outcome::unknown), "with libvirtd stopped a start is unknown");
  print_time("start until unknown, timeout 1 s", seconds_since(begun));
  begun = Clock::now();
  check(!revoke_and_query(op, vm(8)), "a query has no result");
  print_time("query until its timeout of 2 s", seconds_since(begun));
  begun = Clock::now();
  const auto down = events_.next<HypervisorConnection>(40s, [](const auto& e) { return !e.up; });
  check(down.has_value(), "the keepalive detects that libvirtd hangs");
  print_time("from then until the connection is down", seconds_since(begun));
  if (down) std::printf("     %s\n", down->problem.c_str());
  begun = Clock::now();
  ::kill(libvirtd_pid(), SIGCONT);
  check(events_.next<HypervisorConnection>(40s, [](const auto& e) { return e.up; }).has_value(),
        "the adapter reconnects");
  print_time("SIGCONT to up", seconds_since(begun));
  check(is(revoke_and_query(op, vm(8)), DomainState::absent), "the unknown start ends absent");
  std::this_thread::sleep_for(2s);
  check(qemu_pid(vm(8)) == 0, "no QEMU process appears later");
}

void Walkthrough::libvirtd_restarts() {
  hypervisor_->protect(vm(9));
  check(hypervisor_->write_protection().ok(), "the VM is protected");
  const OpId op = start(vm(9));
  check(ended_with(op, Outcome::done), "a start succeeds");
  const pid_t qemu = qemu_pid(vm(9));
  events_.clear();
  auto begun = Clock::now();
  ::kill(libvirtd_pid(), SIGKILL);
  check(events_.next<HypervisorConnection>(10s, [](const auto& e) { return !e.up; }).has_value(),
        "a killed libvirtd is reported at once");
  print_time("kill -9 of libvirtd to event", seconds_since(begun));
  std::this_thread::sleep_for(300ms);
  ::unlink("/run/libvirtd.pid");
  begun = Clock::now();
  if (std::system("libvirtd -d") != 0) check(false, "libvirtd starts again");
  check(events_.next<HypervisorConnection>(20s, [](const auto& e) { return e.up; }).has_value(),
        "the connection comes back");
  print_time("start of libvirtd to up", seconds_since(begun));
  check(!admits_migration(), "the hook of the new libvirtd needs a check");
  const auto seen = query(vm(9));
  check(is(seen, DomainState::running) && seen->started_by == op && qemu_pid(vm(9)) == qemu,
        "the protected VM was adopted without a grant, by its operation");
  reconnect();  // simulates a restart of clusterd
  hypervisor_->list({8, {}});
  const auto listed = events_.next<DomainsListed>(15s, [](const auto&) { return true; });
  // The VMs of earlier steps are listed as absent, because the hook has saved their devices.
  std::vector<DomainObservation> active = listed ? listed->domains : decltype(active){};
  std::erase_if(active, [](const auto& domain) { return domain.state == DomainState::absent; });
  check(listed && listed->ok && active.size() == 1 && active[0].started_by == op,
        "a new daemon lists the protected VM");
  ++index_;
  check(ended_with(stop(vm(9), 0s), Outcome::done), "a stop succeeds");
}

void Walkthrough::guest_with_agent() {
  if (options_.kernel.empty()) {
    std::printf("NOT RUN: agent and shutdown by the guest (no --kernel)\n");
    return;
  }
  auto begun = Clock::now();
  check(ended_with(start(vm(20)), Outcome::done), "a guest with an agent starts");
  bool agent_up = false;
  while (!agent_up && seconds_since(begun) < 60) {
    if (!changed(vm(20), StopCause::none, 60s)) break;
    const auto seen = query(vm(20));
    agent_up = seen && seen->agent;
  }
  check(agent_up, "the agent replies, which causes an event");
  print_time("start to agent", seconds_since(begun));
  reconnect();
  const auto first = query(vm(20));
  check(first && !first->agent, "a new daemon does not know of the agent yet");
  check(changed(vm(20), StopCause::none).has_value(), "the new daemon pings the agent");
  const auto second = query(vm(20));
  check(second && second->agent, "the new daemon then reports the agent");
  begun = Clock::now();
  events_.clear();
  const OpId op = stop(vm(20), 20s);
  check(changed(vm(20), StopCause::guest_shutdown).has_value(), "the guest shuts itself down");
  check(ended_with(op, Outcome::done), "the graceful stop succeeds");
  print_time("stop by the guest's shutdown", seconds_since(begun));
}

bool Walkthrough::run() {
  one_start_and_kill();
  stop_of_a_guest_that_ignores_shutdown();
  daemon_ends_during_a_stop();
  paused_and_signalled();
  hook_rejects();
  parallel(3);
  parallel(9);
  create_hangs_after_the_hook();
  create_hangs_before_the_hook();
  guest_with_agent();
  hook_is_checked_once();
  libvirtd_restarts();
  libvirtd_hangs();
  for (const auto& [call, count] : hypervisor_->calls()) {
    std::printf("     %6llu %s\n", static_cast<unsigned long long>(count), call.c_str());
  }
  std::printf("%d failures\n", failures_);
  return failures_ == 0;
}

}  // namespace
}  // namespace clusterd

int main(int argc, char** argv) {
  ::signal(SIGPIPE, SIG_IGN);  // as in the daemon; libvirt may write to a closed connection
  clusterd::Options options;
  for (int i = 1; i + 1 < argc; i += 2) {
    if (std::string(argv[i]) == "--kernel") options.kernel = argv[i + 1];
    if (std::string(argv[i]) == "--initrd") options.initrd = argv[i + 1];
  }
  clusterd::Walkthrough walk{std::move(options)};
  return walk.run() ? 0 : 1;
}
