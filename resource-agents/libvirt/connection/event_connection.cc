#include "resource-agents/libvirt/connection/event_connection.h"

#include <pthread.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <condition_variable>
#include <mutex>
#include <utility>
#include <vector>

namespace clusterd::libvirt {
namespace {

constexpr std::chrono::milliseconds kFirstReconnectPause{100};
constexpr std::chrono::milliseconds kMaxReconnectPause{5000};
constexpr std::chrono::milliseconds kThreadExitTimeout{1000};
constexpr std::chrono::milliseconds kRelistDelay{60000};

// By default, libvirt prints every error to stderr. The callers report errors instead.
void ignore_error(void*, virErrorPtr) {}
void ignore_timer(int, void*) {}

// The registration is global and permanent, and must precede the first connection.
bool register_event_loop() {
  virSetErrorFunc(nullptr, ignore_error);
  return virEventRegisterDefaultImpl() == 0;
}

using Handlers = std::shared_ptr<const EventHandlers>;

const EventHandlers& handlers_of(void* opaque) {
  return **static_cast<Handlers*>(opaque);
}
void free_handlers(void* opaque) {
  delete static_cast<Handlers*>(opaque);
}

int on_lifecycle(virConnectPtr, virDomainPtr domain, int event, int detail, void* opaque) {
  handlers_of(opaque).lifecycle(id_of(domain), event, detail);
  return 0;
}

void on_agent(virConnectPtr, virDomainPtr domain, int state, int, void* opaque) {
  if (state == VIR_CONNECT_DOMAIN_EVENT_AGENT_LIFECYCLE_STATE_CONNECTED) {
    handlers_of(opaque).agent_connected(id_of(domain));
  }
}

void on_iteration(virConnectPtr, virDomainPtr domain, int iteration, void* opaque) {
  if (iteration <= 1) handlers_of(opaque).migration_began(id_of(domain));
}

void on_reboot(virConnectPtr, virDomainPtr domain, void* opaque) {
  handlers_of(opaque).rebooted(id_of(domain), "");
}

// All other watchdog actions cause a lifecycle event.
void on_watchdog(virConnectPtr, virDomainPtr domain, int action, void* opaque) {
  if (action != VIR_DOMAIN_EVENT_WATCHDOG_RESET) return;
  handlers_of(opaque).rebooted(id_of(domain), "its watchdog device triggered a reset");
}

void on_io_error(virConnectPtr, virDomainPtr domain, const char*, const char* alias, int action,
                 void* opaque) {
  report_io_error(handlers_of(opaque), id_of(domain), alias, action);
}

// READY precedes the pivot, whereas COMPLETED can arrive after a query has found the new source.
void on_block_job(virConnectPtr, virDomainPtr domain, const char* target, int type, int status,
                  void* opaque) {
  if (target == nullptr || type == VIR_DOMAIN_BLOCK_JOB_TYPE_BACKUP) return;
  if (status != VIR_DOMAIN_BLOCK_JOB_READY && status != VIR_DOMAIN_BLOCK_JOB_COMPLETED) return;
  handlers_of(opaque).block_job(id_of(domain), target);
}

void on_device_removed(virConnectPtr, virDomainPtr domain, const char*, void* opaque) {
  handlers_of(opaque).device_removed(id_of(domain));
}

// libvirt stores all callbacks as one function type, and casts them back by the event ID.
template <class Function>
virConnectDomainEventGenericCallback generic(Function* function) {
  return reinterpret_cast<virConnectDomainEventGenericCallback>(
      reinterpret_cast<void (*)()>(function));
}

}  // namespace

struct EventLoop::State {
  std::atomic<bool> stopping{false};
};

EventLoop::EventLoop() : state_(std::make_shared<State>()) {
  static const bool registered = register_event_loop();
  if (!registered) return;
  wake_timer_ = virEventAddTimeout(-1, ignore_timer, nullptr, nullptr);
  thread_ = std::thread([state = state_] {
    ::pthread_setname_np(::pthread_self(), "libvirt-events");
    while (!state->stopping) virEventRunDefaultImpl();
  });
}

EventLoop::~EventLoop() {
  state_->stopping = true;
  if (!thread_.joinable()) return;
  virEventUpdateTimeout(wake_timer_, 0);
  thread_.join();
  virEventRemoveTimeout(wake_timer_);
}

struct EventConnection::State {
  State(std::string uri_, CallCounter& calls_, std::shared_ptr<void> keep_alive_,
        EventHandlers handlers_)
      : uri(std::move(uri_)),
        calls(calls_),
        keep_alive(std::move(keep_alive_)),
        handlers(std::make_shared<const EventHandlers>(std::move(handlers_))) {}

  std::string uri;
  CallCounter& calls;                // owned by keep_alive
  std::shared_ptr<void> keep_alive;  // keeps everything alive that an abandoned thread may use
  Handlers handlers;
  std::mutex mutex;
  std::condition_variable changed;
  bool closed = false;
  bool keepalive_expired = false;
  std::string close_reason;
  bool stopping = false;
  bool ended = false;
};

namespace {

const char* reason_text(int reason) {
  switch (static_cast<virConnectCloseReason>(reason)) {
    case VIR_CONNECT_CLOSE_REASON_ERROR:
      return "the connection to libvirt failed";
    case VIR_CONNECT_CLOSE_REASON_EOF:
      return "the libvirt daemon has exited";
    case VIR_CONNECT_CLOSE_REASON_KEEPALIVE:
      return "the libvirt daemon does not respond";
    case VIR_CONNECT_CLOSE_REASON_CLIENT:
      return "clusterd closed the connection to libvirt";
  }
  return "the connection to libvirt was closed for an unknown reason";
}

}  // namespace

EventConnection::EventConnection(std::string uri, CallCounter& calls,
                                 std::shared_ptr<void> keep_alive, EventHandlers handlers)
    : state_(std::make_shared<State>(std::move(uri), calls, std::move(keep_alive),
                                     std::move(handlers))) {
  std::thread([state = state_] { run(state); }).detach();
}

EventConnection::~EventConnection() {
  std::unique_lock lock(state_->mutex);
  state_->stopping = true;
  state_->changed.notify_all();
  state_->changed.wait_for(lock, kThreadExitTimeout, [&] { return state_->ended; });
}

void EventConnection::run(const std::shared_ptr<State>& state) {
  auto pause = kFirstReconnectPause;
  bool down_reported = false;
  const auto stopping = [&] { return state->stopping; };
  for (;;) {
    Result<Connection> opened = open_connection(state->uri, state->calls);
    if (opened) {
      const Connection connection = std::move(opened).value();
      serve(state, connection.get());
      pause = kFirstReconnectPause;
      down_reported = true;  // by serve()
    } else if (!down_reported) {
      state->handlers->down(opened.error().message);
      down_reported = true;
    }
    std::unique_lock lock(state->mutex);
    if (state->changed.wait_for(lock, pause, stopping)) break;
    pause = std::min(pause * 2, kMaxReconnectPause);
  }
  const std::lock_guard lock(state->mutex);
  state->ended = true;
  state->changed.notify_all();
}

// Returns when the connection is closed or the EventConnection is being destroyed.
void EventConnection::serve(const std::shared_ptr<State>& state, virConnectPtr connection) {
  {
    const std::lock_guard lock(state->mutex);
    state->closed = state->keepalive_expired = false;
  }
  const auto on_close = [](virConnectPtr, int reason, void* opaque) {
    auto& s = *static_cast<State*>(opaque);
    const std::lock_guard lock(s.mutex);
    s.closed = true;
    s.keepalive_expired = reason == VIR_CONNECT_CLOSE_REASON_KEEPALIVE;
    s.close_reason = reason_text(reason);
    s.changed.notify_all();
  };
  state->calls.count("virConnectRegisterCloseCallback");
  // A raw pointer is safe: libvirt runs the callback under the lock that unregistering takes, so no
  // callback follows serve(). In-process drivers never call a free callback, so none is passed.
  const bool has_close =
      virConnectRegisterCloseCallback(connection, on_close, state.get(), nullptr) == 0;
  const std::array<std::pair<int, virConnectDomainEventGenericCallback>, 8> wanted{{
      {VIR_DOMAIN_EVENT_ID_LIFECYCLE, generic(on_lifecycle)},  // I/O errors show as SUSPENDED
      {VIR_DOMAIN_EVENT_ID_AGENT_LIFECYCLE, generic(on_agent)},
      {VIR_DOMAIN_EVENT_ID_REBOOT, generic(on_reboot)},
      {VIR_DOMAIN_EVENT_ID_WATCHDOG, generic(on_watchdog)},
      {VIR_DOMAIN_EVENT_ID_IO_ERROR, generic(on_io_error)},
      {VIR_DOMAIN_EVENT_ID_MIGRATION_ITERATION, generic(on_iteration)},
      {VIR_DOMAIN_EVENT_ID_BLOCK_JOB_2, generic(on_block_job)},
      {VIR_DOMAIN_EVENT_ID_DEVICE_REMOVED, generic(on_device_removed)},
  }};
  std::vector<int> callbacks;
  for (const auto& [id, callback] : wanted) {
    state->calls.count("virConnectDomainEventRegisterAny");
    auto* opaque = new Handlers(state->handlers);
    const int handle =
        virConnectDomainEventRegisterAny(connection, nullptr, id, callback, opaque, free_handlers);
    if (handle >= 0) callbacks.push_back(handle);
    if (handle < 0) delete static_cast<Handlers*>(opaque);
  }
  if (callbacks.size() == wanted.size()) {
    state->handlers->up();
    std::unique_lock lock(state->mutex);
    const auto over = [&] { return state->closed || state->stopping; };
    // A starting libvirtd serves requests while it is still reconnecting to its QEMU processes, and
    // sends no event if it kills one of them (qemuProcessReconnect). A second `up` makes the engine
    // list all domains again.
    if (!state->changed.wait_for(lock, kRelistDelay, over)) {
      lock.unlock();
      state->handlers->up();
      lock.lock();
      state->changed.wait(lock, over);
    }
    if (state->stopping) state->close_reason = "clusterd is stopping";
    const auto& expired = state->handlers->keepalive_expired;
    if (state->keepalive_expired && expired) expired();
  } else {
    state->close_reason = last_error("cannot register for libvirt events").message;
  }
  state->handlers->down(state->close_reason);
  for (const int handle : callbacks) virConnectDomainEventDeregisterAny(connection, handle);
  if (has_close) virConnectUnregisterCloseCallback(connection, on_close);
}

void report_io_error(const EventHandlers& handlers, VmId vm, const char* alias, int action) {
  const bool names_disk = action != VIR_DOMAIN_EVENT_IO_ERROR_PAUSE && alias != nullptr;
  handlers.io_error(vm, names_disk ? alias : "");
}

StopCause stop_cause(int event, int detail, bool killed_by_host) {
  if (event == VIR_DOMAIN_EVENT_CRASHED) {
    // After CRASHLOADED, the guest runs its crash kernel and must not be interrupted.
    return detail == VIR_DOMAIN_EVENT_CRASHED_PANICKED ? StopCause::crashed : StopCause::none;
  }
  if (event != VIR_DOMAIN_EVENT_STOPPED) return StopCause::none;
  switch (static_cast<virDomainEventStoppedDetailType>(detail)) {
    case VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN:
      return killed_by_host ? StopCause::destroyed : StopCause::guest_shutdown;
    case VIR_DOMAIN_EVENT_STOPPED_DESTROYED:
      return StopCause::destroyed;
    case VIR_DOMAIN_EVENT_STOPPED_CRASHED:
      return StopCause::crashed;
    case VIR_DOMAIN_EVENT_STOPPED_MIGRATED:
      return StopCause::migrated;
    case VIR_DOMAIN_EVENT_STOPPED_SAVED:
      return StopCause::destroyed;
    case VIR_DOMAIN_EVENT_STOPPED_FAILED:
      return StopCause::failed;
    case VIR_DOMAIN_EVENT_STOPPED_FROM_SNAPSHOT:
      return StopCause::none;
  }
  return StopCause::none;
}

}  // namespace clusterd::libvirt
