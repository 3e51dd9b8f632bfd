// AlertWebhook: turns Alertmanager's notifications into commands that set and clear the external
// conditions of nodes. It can issue no other command.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "clusterd/model/event.h"
#include "clusterd/model/state.h"
#include "clusterd/ports/loop.h"
#include "clusterd/ports/website.h"

namespace clusterd::web {

inline constexpr std::size_t kMaxAlerts = 128;  // in one notification

// Returns one command for each pair of node and alert name in a payload of version 4, or why the
// payload is invalid. A firing alert wins over a resolved one. The commands that clear come first,
// because a node's conditions are limited. Node names are in lower case and may be unknown.
[[nodiscard]] std::variant<std::vector<NodeCommand>, Notice> parse_alerts(std::string_view body);

class AlertWebhook {
 public:
  static constexpr const char* kPath = "/api/v1/alerts";
  static constexpr Duration kTimeout{10'000};
  using Respond = PostHandler::Respond;

  // `state` and `consume` are called on the loop. `consume` receives ClientRequest and ClientGone
  // events, with clients that are numbered upwards from `first_client`. `loop` outlives the
  // webhook, and does not run after its destruction.
  AlertWebhook(Loop& loop, ClientId first_client, std::function<const ClusterState&()> state,
               std::function<void(Event)> consume);

  // Returns the handler for a server, which must not outlive this object. It requires `token`.
  [[nodiscard]] PostHandler handler(std::string token);
  // Handles one notification. Any thread may call it, and it does not block. `respond` is called
  // once: with 200 when all commands are applied, with 400 or 404 if none was issued, and with 503
  // if one has failed or kTimeout has passed.
  void receive(std::string_view body, Respond respond);
  // Takes the reply to a ClientRequest. Main loop only.
  void reply(ClientId client, const ControlReply& reply);

 private:
  struct Delivery {
    Respond respond;
    std::set<ClientId> waiting;
    Loop::TimerId timer = Loop::kNoTimer;
    HttpResponse response{200, "application/json", "{}"};
  };

  void submit(std::vector<NodeCommand> commands, Respond respond);
  void finish(ClientId first);

  Loop& loop_;
  ClientId next_client_;
  const std::function<const ClusterState&()> state_;
  const std::function<void(Event)> consume_;
  std::map<ClientId, Delivery> deliveries_;  // by the client of the first command
};

}  // namespace clusterd::web
