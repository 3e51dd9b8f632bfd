// ActionApi: serves logins and actions (docs/design/access.md#sessions). It authenticates the
// client; the gateway authorizes and audits each command.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "clusterd/model/state.h"
#include "clusterd/ports/access.h"
#include "clusterd/ports/audit.h"
#include "clusterd/ports/loop.h"
#include "clusterd/web/actions.h"
#include "clusterd/web/sessions.h"
#include "clusterd/web/vm_data.h"

namespace clusterd::web {

class ActionApi {
 public:
  static constexpr Duration kTimeout{20'000};  // without a reply or progress
  // Between two changes of one user's password. Even a reader can cause these log entries.
  static constexpr Duration kPasswordInterval{60'000};
  // Of one user of the proxy. Each costs an audit record, and no password slows them down.
  static constexpr std::size_t kMaxSignOns = Sessions::kMaxPerUser;
  static constexpr Duration kSignOnWindow{60'000};

  // The objects outlive the ActionApi, and the loop does not run after its destruction.
  struct Ports {
    Loop& loop;
    const Authenticator& authenticator;
    RequestGateway& gateway;
    Audit& audit;
    VmData* vm_data;  // null disables the actions, and logins unless reading needs one
    std::function<const ClusterState&()> state;  // called on the loop
    std::function<Instant()> now;                // called on any thread
    std::function<std::string()> new_secret;     // likewise; returns an unguessable text
    std::function<bool()> needs_login{};         // likewise; only needed without `vm_data`
  };
  explicit ActionApi(Ports ports) : ports_(std::move(ports)) {}

  // Returns the handler for one server, which must not outlive this object.
  [[nodiscard]] PostHandler handler();
  // Returns the owner of a token, or else of a session, which it does not renew. Any thread may
  // call it.
  [[nodiscard]] std::optional<Principal> identify(const std::string& token,
                                                  const std::string& session);

 private:
  struct Command {
    ActionTarget target;  // without an action for the change of a password, and for a recheck
    PostHandler::Respond respond;
    OpId after;  // the last log entry before the command
    std::string user;
    ClientId client{};
    Loop::TimerId timer = Loop::kNoTimer;
    std::vector<Notice> warnings{};  // for the response
  };

  // These run on the server's thread.
  void receive(const HttpPost& post, const PostHandler::Respond& respond);
  [[nodiscard]] HttpResponse log_in(const HttpPost& post);
  [[nodiscard]] HttpResponse sign_on(const ProxyUser& user, const HttpPost& post);
  [[nodiscard]] HttpResponse open_session(Principal principal, const HttpPost& post);
  void change_password(const Principal& principal, const HttpPost& post,
                       const PostHandler::Respond& respond);
  void pass_to_loop(const Principal& principal, ControlRequest request, const ActionTarget& target,
                    const HttpPost& post, const PostHandler::Respond& respond);
  // Any thread may call this.
  [[nodiscard]] std::optional<Principal> authenticate(const HttpPost& post);

  // These run on the loop.
  [[nodiscard]] bool has_room_for(const Principal& principal) const;
  void plan_restore(const Principal& principal, const RestoreRequest& wanted, Command command);
  void submit(Principal principal, ControlRequest request, Command command);
  void repeat_checks(const Principal& principal, int rounds);
  void restart_timer(std::uint64_t id);
  void on_reply(std::uint64_t id, const ControlReply& reply);
  [[nodiscard]] HttpResponse accepted(const Command& command, const ControlReply& reply) const;

  const Ports ports_;
  Sessions sessions_;
  std::map<std::string, Instant> password_changes_;  // recent ones, by user; the server's thread
  std::multimap<std::string, Instant> sign_ons_;     // likewise
  std::map<std::uint64_t, Command> commands_;        // without a final reply; only the loop uses it
  std::uint64_t next_command_ = 0;
};

}  // namespace clusterd::web
