// EventConnection: the libvirt connection that receives domain events. It reconnects with
// exponential backoff whenever it is closed.
//
// libvirt has one event loop per process, so only one EventLoop may exist at a time.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <thread>

#include "clusterd/model/outcome.h"
#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::libvirt {

// `up` and `down` run on the connection's thread, the others on the event thread. None may block.
struct EventHandlers {
  // connected, and events may have been missed; repeated once, 60 s later
  std::function<void()> up;
  std::function<void(const std::string& problem)> down;
  std::function<void()> keepalive_expired;  // precedes `down`; may be empty
  std::function<void(VmId vm, int event, int detail)> lifecycle;
  std::function<void(VmId vm)> agent_connected;
  std::function<void(VmId vm)> migration_began;  // QEMU started to send the guest's memory
  // The guest restarted within the same QEMU process. `reason` is empty unless the guest's watchdog
  // reset it; libvirt then also sends an ordinary reboot event.
  std::function<void(VmId vm, const std::string& reason)> rebooted;
  // A request to the disk `alias` has failed. `alias` is empty if QEMU has paused the guest.
  std::function<void(VmId vm, const std::string& alias)> io_error;
  // A block job that can change the source of the disk `target` is ready or has completed.
  std::function<void(VmId vm, const std::string& target)> block_job;
  std::function<void(VmId vm)> device_removed;
};

// The thread that runs libvirt's default event loop.
class EventLoop {
 public:
  EventLoop();
  ~EventLoop();
  EventLoop(const EventLoop&) = delete;
  EventLoop& operator=(const EventLoop&) = delete;

 private:
  struct State;
  std::shared_ptr<State> state_;
  int wake_timer_ = -1;
  std::thread thread_;
};

class EventConnection {
 public:
  EventConnection(std::string uri, CallCounter& calls, std::shared_ptr<void> keep_alive,
                  EventHandlers handlers);
  // Waits up to one second for its thread, and abandons the thread if it is blocked in libvirt.
  ~EventConnection();
  EventConnection(const EventConnection&) = delete;
  EventConnection& operator=(const EventConnection&) = delete;

 private:
  struct State;
  static void run(const std::shared_ptr<State>& state);
  static void serve(const std::shared_ptr<State>& state, virConnectPtr connection);

  std::shared_ptr<State> state_;
};

// Passes an IO_ERROR event to `handlers.io_error`, whatever its action. `alias` may be null.
void report_io_error(const EventHandlers& handlers, VmId vm, const char* alias, int action);

// Returns the cause in a STOPPED or CRASHED lifecycle event. libvirt also reports a shutdown if
// QEMU was terminated by a signal; `killed_by_host` identifies that case.
[[nodiscard]] StopCause stop_cause(int event, int detail, bool killed_by_host);

}  // namespace clusterd::libvirt
