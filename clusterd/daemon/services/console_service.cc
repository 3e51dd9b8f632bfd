#include "clusterd/daemon/services/console_service.h"

#include <algorithm>

#include "clusterd/adapters/console/viewer_socket.h"
#include "clusterd/adapters/http/access_check.h"
#include "clusterd/engine/admin/commands/authorize.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/access.h"
#include "clusterd/notices/console.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {
namespace {

constexpr std::size_t kMaxConsoles = 64;
constexpr std::size_t kMaxConsolesForOperators = 48;  // the rest remains for administrators
constexpr std::ptrdiff_t kMaxConsolesOfUser = 8;
constexpr Duration kViewerTimeout{60'000};
constexpr Duration kLocalScreenTimeout{10'000};
constexpr Duration kPermissionCheckInterval{1000};

// A client may repeat a request that was `unavailable`.
ControlReply console_refusal(const std::string& user, const Notice& cause) {
  if (cause == notice::console_needs_administrator) {
    return {ReplyCode::rejected, {notice::access_denied(user, cause)}};
  }
  const bool lasts = cause == notice::console_no_vnc || cause == notice::console_relay_disabled ||
                     cause == notice::unknown_vm;
  return {lasts ? ReplyCode::rejected : ReplyCode::unavailable, {cause}};
}

struct RemoteScreen {
  Result<corosync::KnetLinks> read;
  NodeId self;
  NodeId node;
  std::string name;  // of `node`
  std::uint16_t port;

  console::Opened operator()(const console::ScreenRequest& request, const Wakeup& cancel) const {
    if (!read) return notice::console_failed(read.error().message);
    const corosync::KnetLinks& links = read.value();
    if (port == 0 || links.key.empty()) return notice::console_relay_disabled(name);
    const PeerAddresses peer(links, self, node, port);
    auto opened = peer.request<console::Opened>(cancel, [&](Descriptor socket) {
      return console::request_screen(std::move(socket), links.key, request, cancel);
    });
    if (opened) return std::move(opened).value();
    return notice::console_node_unreachable(name, std::to_string(port), opened.error().message);
  }
};

}  // namespace

ConsoleService::ConsoleService(Loop& loop, const Controller& controller, Control& control,
                               const config::NodeSettings& settings, console::ReadLoad read_load,
                               std::function<void(const std::string& line)> warn)
    : loop_(loop),
      controller_(controller),
      control_(control),
      settings_(settings),
      warn_(std::move(warn)),
      listener_(loop, links_, settings.console_port,
                {std::bind_front(&ConsoleService::open_local, this), std::move(read_load),
                 std::bind_front(&ConsoleService::log_error, this), warn_}) {}

void ConsoleService::open(ClientId client, const Principal& principal, std::optional<uid_t> uid,
                          const OpenConsole& request) {
  const auto refuse = [&](const Notice& cause) {
    control_.reply(client, console_refusal(principal.name, cause));
  };
  const ClusterState& state = controller_.state();
  const auto id = vm_by_name(state, request.vm);
  if (!id || state.vms.at(*id).tombstone) return refuse(notice::unknown_vm(request.vm));
  const VmState& vm = state.vms.at(*id);
  if (vm.operation && is_migration(vm.operation->kind)) {
    return refuse(notice::console_vm_migrating(vm.name));
  }
  const auto host = active_on(vm);
  if (!host) return refuse(notice::console_vm_inactive(vm.name));
  Console wanted{principal, uid, request, {*id, principal.role() == Role::administrator}, *host};
  if (!knows_permissions(wanted, controller_.local_view())) {
    return refuse(notice::console_node_outdated());
  }
  remove_ended();
  if (!has_room_for(principal, uid)) return refuse(notice::console_too_many());
  consoles_.emplace(client, std::move(wanted));
  schedule_check();
  const NodeId self = controller_.self().node;
  if (host->node == self) return start(client, std::bind_front(&ConsoleService::open_local, this));
  links_.read([=, this, name = node_name(state, host->node)](const auto& links) {
    start(client, RemoteScreen{links, self, host->node, name, settings_.console_port});
  });
}

bool ConsoleService::has_room_for(const Principal& principal, std::optional<uid_t> uid) const {
  const bool administers = principal.role() == Role::administrator;
  const auto is_own = [&](const auto& one) {
    return one.second.uid == uid && (uid || one.second.principal.name == principal.name);
  };
  return consoles_.size() < (administers ? kMaxConsoles : kMaxConsolesForOperators) &&
         std::ranges::count_if(consoles_, is_own) < kMaxConsolesOfUser;
}

// A node that is cut off would miss a revocation. Root's role cannot be revoked.
bool ConsoleService::knows_permissions(const Console& open, const LocalView& local) {
  return open.uid == 0U || (local.active && local.quorate);
}

bool ConsoleService::may_continue(const Console& open, const LocalView& local) const {
  const ClusterState& state = controller_.state();
  if (!knows_permissions(open, local)) return false;
  // The console belongs to the VM, whatever its name is by now.
  const OpenConsole request{vm_name(state, open.screen.vm)};
  if (authorize(state, open.principal, request)) return false;
  if (open.screen.privileged && open.principal.role() != Role::administrator) return false;
  return vm_by_name(state, request.vm) == open.screen.vm &&
         state.vms.at(open.screen.vm).holders.contains(open.host);
}

void ConsoleService::start(ClientId client, console::OpenScreen connect) {
  Console& open = consoles_.at(client);
  const auto refuse = [this, client, user = open.principal.name](const Notice& cause) {
    control_.reply(client, console_refusal(user, cause));
  };
  const auto fail = [this, refuse](const Error& error) {
    log_error(error);
    refuse(notice::console_failed(error.message));
  };
  const auto run = [=, this, request = open.screen, uid = open.uid](const Wakeup& cancel) {
    const console::Opened screen = connect(request, cancel);
    if (const auto* cause = std::get_if<Notice>(&screen)) return refuse(*cause);
    const std::string ticket = http::random_secret();
    const auto announce = [&](const std::string& path) {
      control_.reply(client, {ReplyCode::done, {}, uid ? path : ticket});
    };
    const auto viewer = console::await_viewer(settings_.run_dir, ticket, uid.value_or(0),
                                              {cancel, kViewerTimeout}, announce);
    if (!viewer) return fail(viewer.error());
    if (!viewer.value()) return;
    console::relay(*viewer.value(), *std::get<std::unique_ptr<console::Channel>>(screen), cancel);
  };
  open.thread = std::make_unique<console::RelayThread>(run, fail);
}

void ConsoleService::remove_ended() {
  std::erase_if(consoles_, [](const auto& one) {
    return one.second.thread && one.second.thread->has_ended();
  });
}

void ConsoleService::schedule_check() {
  if (consoles_.empty() || std::exchange(checking_, true)) return;
  loop_.add_timer(kPermissionCheckInterval, [this] { check_all(); });
}

void ConsoleService::check_all() {
  remove_ended();
  std::map<ClientId, Principal> users;
  for (const auto& [client, open] : consoles_) users.emplace(client, open.principal);
  checker_.submit([this, users]() mutable {
    for (auto& [client, user] : users) {
      user.bindings = user.current_bindings ? user.current_bindings() : std::vector<RoleBinding>{};
    }
    return [this, users] {
      const LocalView local = controller_.local_view();
      for (auto& [client, open] : consoles_) {
        if (users.contains(client)) open.principal = users.at(client);
        if (open.thread && !may_continue(open, local)) open.thread->cancel();
      }
      checking_ = false;
      schedule_check();
    };
  });
}

console::Opened ConsoleService::open_local(const console::ScreenRequest& request,
                                           const Wakeup& cancel) {
  using Outcome = std::variant<Descriptor, Notice>;
  const auto mailbox = std::make_shared<Mailbox<Outcome>>();
  screens_.open(request.vm, request.privileged,
                [mailbox](Outcome outcome) { mailbox->post(std::move(outcome)); });
  const console::Waiter waiter(cancel, kLocalScreenTimeout);
  if (const Status ready = waiter.wait({{mailbox->fd(), POLLIN, 0}}); !ready) {
    return notice::console_failed(ready.error().message);
  }
  Outcome outcome = std::move(mailbox->take().at(0));
  if (const auto* cause = std::get_if<Notice>(&outcome)) return *cause;
  return std::make_unique<console::Channel>(std::get<Descriptor>(std::move(outcome)));
}

void ConsoleService::log_error(const Error& error) {
  const auto line =
      log_limiter_.admit(watchdog::boottime(), "Cannot serve a console: " + error.message);
  if (line) loop_.post([this, line] { warn_(*line); });
}

}  // namespace clusterd::node_daemon
