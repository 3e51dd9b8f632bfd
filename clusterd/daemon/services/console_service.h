// ConsoleService: the graphical consoles of this node's users (docs/design/console.md#screens). It
// connects each to the VM's node, and ends it when its user could no longer open it. Main loop
// only.
#pragma once

#include <map>

#include "clusterd/config/node_settings.h"
#include "clusterd/daemon/services/console_listener.h"
#include "clusterd/engine/controller.h"
#include "clusterd/model/api/principal.h"
#include "clusterd/ports/control.h"
#include "clusterd/runtime/log_limiter.h"
#include "resource-agents/libvirt/guest/screens.h"

namespace clusterd::node_daemon {

class ConsoleService {
 public:
  // Any thread may call `control` and `read_load`. `warn` is called on the loop, also when
  // problem() changes. The references outlive the service, and the loop does not run after its
  // destruction.
  ConsoleService(Loop& loop, const Controller& controller, Control& control,
                 const config::NodeSettings& settings, console::ReadLoad read_load,
                 std::function<void(const std::string& line)> warn);

  // Executes an authorized request, and replies to `client`. `uid` is nullopt for an HTTP client.
  void open(ClientId client, const Principal& principal, std::optional<uid_t> uid,
            const OpenConsole& request);
  // Returns why the other nodes cannot connect, or nullopt.
  [[nodiscard]] const std::optional<Notice>& problem() const { return listener_.problem(); }

 private:
  struct Console {
    Principal principal;
    std::optional<uid_t> uid;
    OpenConsole request;
    console::ScreenRequest screen;
    NodeBoot host;
    std::unique_ptr<console::RelayThread> thread{};  // null while the links are being read
  };

  [[nodiscard]] bool has_room_for(const Principal& principal, std::optional<uid_t> uid) const;
  [[nodiscard]] static bool knows_permissions(const Console& open, const LocalView& local);
  [[nodiscard]] bool may_continue(const Console& open, const LocalView& local) const;
  void start(ClientId client, console::OpenScreen connect);
  void remove_ended();
  void schedule_check();
  void check_all();
  // Any thread may call these two.
  [[nodiscard]] console::Opened open_local(const console::ScreenRequest& request,
                                           const Wakeup& cancel);
  void log_error(const Error& error);

  Loop& loop_;
  const Controller& controller_;
  Control& control_;
  const config::NodeSettings& settings_;
  const std::function<void(const std::string& line)> warn_;
  LogLimiter log_limiter_;
  bool checking_ = false;
  libvirt::Screens screens_{settings_.libvirt_uri};
  LinkReader links_{loop_};
  Worker checker_{loop_};  // separate, so that a hung Corosync cannot delay a logout
  ConsoleListener listener_;
  std::map<ClientId, Console> consoles_;
};

}  // namespace clusterd::node_daemon
