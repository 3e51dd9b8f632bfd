#include "clusterd/web/action_api.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/web.h"

namespace clusterd::web {
namespace {

constexpr std::string_view kLoginPath = "/api/v1/login";
constexpr std::string_view kLogoutPath = "/api/v1/logout";
constexpr std::string_view kWhoamiPath = "/api/v1/whoami";
constexpr std::string_view kRenewPath = "/api/v1/renew";
constexpr std::size_t kMaxActionBody = 4096;
// Half of PostHandler::max_waiting. The other half remains for administrators and logins.
constexpr std::size_t kMaxOperatorCommands = 16;
constexpr std::ptrdiff_t kMaxCommandsPerOperator = 8;
constexpr Duration kTaskPollInterval{100};

AuditActor http_actor(const Principal& principal) {
  return {principal.name, std::string(yaml_value(principal.role())), "http", principal.source};
}

AuditActor anonymous_actor(const std::string& address) {
  return {"", "", "http", address};
}

AuditAction post_action(const HttpPost& post) {
  return {"POST", sanitize_line(post.path, limits::kDetail)};
}

// A token or a user has one binding.
nlohmann::json identity_json(const Principal& principal) {
  const auto& bindings = principal.bindings;
  return {{"name", principal.name},
          {"role", std::string(yaml_value(principal.role()))},
          {"vm_selector", bindings.empty() ? LabelSelector{} : bindings.front().vm_selector}};
}

int status_of(const ControlReply& reply) {
  switch (reply.code) {
    case ReplyCode::done:
      return 202;
    case ReplyCode::usage:
      return 400;
    case ReplyCode::rejected:
      return rejection_of(reply) == notice::access_denied ? 403 : 409;
    case ReplyCode::unavailable:
      return 503;
    case ReplyCode::unknown:
      break;
  }
  return 504;
}

// Returns the target's task if it is open, or if it was opened after the log entry `after`.
std::optional<TaskId> task_of(const TaskTable& tasks, const ActionTarget& target, OpId after) {
  const auto matches = [&](const Task& task) {
    return task.kind == target.action->task && task.subject == target.subject;
  };
  for (const auto& [id, task] : tasks.open) {
    if (matches(task)) return id;
  }
  for (const Task& task : tasks.ended) {
    if (matches(task) && task.id.entry > after) return task.id;
  }
  return std::nullopt;
}

}  // namespace

PostHandler ActionApi::handler() {
  PostHandler made;
  made.serves = [](const std::string& path) {
    return path == kLoginPath || path == kLogoutPath || path == kWhoamiPath || path == kRenewPath ||
           find_action(path);
  };
  made.accepts_token = [this](const std::string& token) {
    return ports_.authenticator.verify_token(token).has_value();
  };
  made.handle = std::bind_front(&ActionApi::receive, this);
  made.max_body = kMaxActionBody;
  made.for_users = true;
  return made;
}

void ActionApi::receive(const HttpPost& post, const PostHandler::Respond& respond) {
  if (post.path == kLoginPath) return respond(log_in(post));
  const auto principal = authenticate(post);
  if (!principal) {
    // After a 401, a browser would discard the password of basic authentication.
    const bool ended = post.token.empty() && !post.session.empty();
    const Notice cause = ended ? notice::api_session_ended() : notice::api_token_invalid();
    ports_.audit.deny(anonymous_actor(post.address), post_action(post), cause);
    return respond(api_error(ended ? 403 : 401, cause));
  }
  // An open page sends this regularly, so it must not renew the session.
  if (post.path == kWhoamiPath) return respond(json_response(200, identity_json(*principal)));
  if (post.path == kLogoutPath) {
    sessions_.close(post.session, ports_.now());
    if (post.token.empty()) ports_.audit.record(http_actor(*principal), {"logout"}, {});
    return respond(json_response(200, nlohmann::json::object()));
  }
  if (post.path == kRenewPath) {
    sessions_.renew(post.session, ports_.now());
    return respond(json_response(200, nlohmann::json::object()));
  }
  const ActionTarget target = find_action(post.path).value();
  // A console reconnects without its user.
  if (target.action->preview != Preview::screen) sessions_.renew(post.session, ports_.now());
  const auto request = action_request(target, post.body);
  if (const auto* problem = std::get_if<Notice>(&request)) {
    ports_.audit.deny(http_actor(*principal), post_action(post), *problem);
    return respond(api_error(400, *problem));
  }
  ports_.loop.post([=, this, action = post_action(post)] {
    if (!has_room_for(*principal)) {
      const Notice cause = notice::control_too_many_commands();
      ports_.audit.deny(http_actor(*principal), action, cause);
      return respond(api_error(503, cause));
    }
    const Position& position = ports_.state().position;
    submit(*principal, std::get<ControlRequest>(request),
           {target, respond, {position.epoch, position.index}, principal->name});
  });
}

HttpResponse ActionApi::log_in(const HttpPost& post) {
  // The name is not recorded, because users sometimes type their password in its place.
  const auto deny = [&](int status, const Notice& cause) {
    ports_.audit.deny(anonymous_actor(post.address), AuditAction{"login"}, cause);
    return api_error(status, cause);
  };
  // Another site cannot send this content type, so it cannot guess passwords through a browser.
  const auto members =
      post.type.starts_with("application/json") ? parse_body(post.body) : std::nullopt;
  if (!members) return deny(400, notice::api_invalid_body());
  const Arguments given(*members);
  std::optional<Principal> principal;
  const bool checked = post.try_password([&] {
    principal = ports_.authenticator.verify_password(given.text("user"), given.text("password"));
    return principal.has_value();
  });
  if (!checked) return deny(429, notice::api_login_throttled());
  if (!principal) return deny(403, notice::api_login_failed());
  principal->source = post.address;
  const std::string secret = ports_.new_secret();
  sessions_.open(secret, principal->credential.value(), ports_.now());
  ports_.audit.record(http_actor(*principal), {"login"}, {});
  nlohmann::json body = identity_json(*principal);
  body["session"] = secret;
  return json_response(200, body);
}

std::optional<Principal> ActionApi::authenticate(const HttpPost& post) {
  std::optional<Principal> principal;
  if (!post.token.empty()) {
    principal = ports_.authenticator.verify_token(post.token);
  } else if (const auto credential = sessions_.find(post.session, ports_.now())) {
    principal = ports_.authenticator.find(*credential);
  }
  if (!principal) return std::nullopt;
  principal->source = post.address;
  principal->current_bindings = [this,
                                 again = HttpPost{.token = post.token, .session = post.session}] {
    return authenticate(again).value_or(Principal{}).bindings;
  };
  return principal;
}

bool ActionApi::has_room_for(const Principal& principal) const {
  const auto own = std::ranges::count_if(
      commands_, [&](const auto& command) { return command.second.user == principal.name; });
  return principal.role() == Role::administrator ||
         (commands_.size() < kMaxOperatorCommands && own < kMaxCommandsPerOperator);
}

void ActionApi::submit(Principal principal, ControlRequest request, Command command) {
  const std::uint64_t id = next_command_++;
  commands_.emplace(id, std::move(command));
  restart_timer(id);
  // The gateway may reply after this object's destruction, so the callback uses only the loop.
  const auto forward = [this, id, &loop = ports_.loop](const ControlReply& reply) {
    loop.post([this, id, reply] { on_reply(id, reply); });
  };
  commands_.at(id).client =
      ports_.gateway.submit(std::move(principal), std::move(request), forward);
}

void ActionApi::restart_timer(std::uint64_t id) {
  Loop::TimerId& timer = commands_.at(id).timer;
  ports_.loop.cancel_timer(timer);
  timer = ports_.loop.add_timer(kTimeout, [this, id] {
    const Command late = std::move(commands_.extract(id).mapped());
    ports_.gateway.abandon(late.client);
    late.respond(api_error(504, notice::api_result_unknown()));
  });
}

void ActionApi::on_reply(std::uint64_t id, const ControlReply& reply) {
  if (!commands_.contains(id)) return;
  if (reply.more) return restart_timer(id);  // a failover waits until the other site is silent
  const Command command = std::move(commands_.extract(id).mapped());
  ports_.loop.cancel_timer(command.timer);
  if (reply.code == ReplyCode::done) return respond_with_task(command, reply, Duration(0));
  command.respond(api_error(status_of(reply), rejection_of(reply)));
}

// The task of a migration is opened by a later log entry, when the coordinator has planned it.
void ActionApi::respond_with_task(const Command& command, const ControlReply& reply,
                                  Duration waited) {
  const std::optional<TaskKind> kind = command.target.action->task;
  const auto task = kind ? task_of(ports_.state().tasks, command.target, command.after)
                         : TaskId::parse(reply.payload);
  std::vector<Notice> notices = reply.notices;
  if (!task && kind == TaskKind::migration) {
    if (waited < kTaskTimeout) {
      ports_.loop.add_timer(kTaskPollInterval, [=, this] {
        respond_with_task(command, reply, waited + kTaskPollInterval);
      });
      return;
    }
    notices.push_back(notice::api_migration_without_task(command.target.subject));
  }
  nlohmann::json body{{"task", nullptr}, {"result", nullptr}, {"notices", nlohmann::json::array()}};
  if (task) body["task"] = task->str();
  if (command.target.action->immediate) body["result"] = yaml_value(TaskOutcome::succeeded);
  if (command.target.action->preview == Preview::screen) body["ticket"] = reply.payload;
  for (const Notice& one : notices) {
    body["notices"].push_back({{"code", one.code()}, {"message", render(one)}});
  }
  command.respond(json_response(status_of(reply), body));
}

}  // namespace clusterd::web
