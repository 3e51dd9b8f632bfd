// Tests logins and actions over real HTTP, with the real credentials and the real authorization.
#include "clusterd/web/action_api.h"

#include <atomic>
#include <mutex>
#include <nlohmann/json.hpp>
#include <thread>

#include "clusterd/adapters/credentials/access_directory.h"
#include "clusterd/adapters/credentials/hashes.h"
#include "clusterd/adapters/http/http_server.h"
#include "clusterd/adapters/qb/main_loop.h"
#include "clusterd/base/overloaded.h"
#include "clusterd/base/serialize.h"
#include "clusterd/daemon/services/vm_data_workers.h"
#include "clusterd/engine/admin/commands/authorize.h"
#include "clusterd/notices/web.h"
#include "clusterd/runtime/state_cache.h"
#include "clusterd/web/site.h"
#include "tests/support/access_table.h"
#include "tests/support/catch.h"
#include "tests/support/http_client.h"

namespace action_api_test {

using namespace clusterd;
using namespace clusterd::test;
using Json = nlohmann::json;

namespace {

const std::string kJson = "Content-Type: application/json\r\n";

std::string bearer(const std::string& name) {
  return "Authorization: Bearer token-of-" + name + "\r\n";
}

const std::string kProxySecret = "Clusterd-Proxy-Secret: the-secret\r\n";

std::string proxied(const std::string& user, const std::string& groups) {
  return kProxySecret + "Clusterd-User: " + user + "\r\nClusterd-Groups: " + groups + "\r\n";
}

std::string login_body(const std::string& user, const std::string& password = "secret") {
  return Json{{"user", user}, {"password", password}}.dump();
}

// Each of access_principals() has a token, and a user with the password "secret".
class Console final : public RequestGateway, public Audit, public web::VmData {
 public:
  explicit Console(bool basic_authentication = false, bool with_proxy = false) {
    const std::string password = credentials::hash_password("secret").value();
    for (const auto& [who, principal] : access_principals()) {
      const auto add = [&, binding = principal.bindings.front()](
                           const std::string& name, CredentialKind kind, const std::string& hash) {
        table[name] = {kind, binding, hash, {}, {Epoch(1), LogIndex(table.size() + 1)}};
      };
      const std::string token = "token-of-" + principal.name;
      add(principal.name, CredentialKind::user, password);
      add(token, CredentialKind::token, credentials::hash_token(token).value());
    }
    directory.update(table, {});
    state_.position.epoch = Epoch(5);
    state_.position.index = LogIndex(100);
    http::HttpServerOptions options;
    options.listen = "127.0.0.1:0";
    options.handlers = {api_.handler()};
    options.identify = std::bind_front(&web::ActionApi::identify, &api_);
    options.needs_login = [this] { return needs_login.load(); };
    options.cache_lifetime = Duration(0);
    if (with_proxy) {
      options.proxy = {"the-secret", {{"ops", {Role::operator_}}, {"staff", {Role::reader}}}};
    }
    options.on_proxy_denial = [this](const std::string&, const http::ProxyDenial&) { ++denials; };
    if (basic_authentication) options.access.users["alice"] = password;
    server_ = http::HttpServer::open(site_, std::move(options)).value();
    thread_ = std::thread([this] { loop_->run(); });
  }
  ~Console() override {
    server_.reset();
    loop_->post([this] { loop_->stop(); });
    thread_.join();
  }

  // The connection stays open for as long as the result exists.
  std::unique_ptr<HttpClient> send(const std::string& path, const std::string& headers,
                                   const std::string& body = "") {
    auto client = std::make_unique<HttpClient>(server_->port());
    REQUIRE(client->write("POST /api/v1" + path + " HTTP/1.1\r\nHost: localhost\r\n" + headers +
                          "Connection: close\r\nContent-Length: " + std::to_string(body.size()) +
                          "\r\n\r\n" + body));
    return client;
  }
  HttpReply post(const std::string& path, const std::string& headers,
                 const std::string& body = "") {
    return parse_reply(send(path, headers, body)->read());
  }
  HttpReply get(const std::string& path, const std::string& headers) {
    return http_get(server_->port(), "/api/v1" + path, "Host: localhost\r\n" + headers);
  }
  // Returns the header of the new session.
  std::string log_in(const std::string& user, const std::string& headers = "") {
    const HttpReply reply = post("/login", kJson + headers, login_body(user));
    REQUIRE(reply.status == 200);
    CHECK(reply.head.find("Cache-Control: no-store") != std::string::npos);
    return "Clusterd-Session: " + Json::parse(reply.body).at("session").get<std::string>() + "\r\n";
  }
  // Returns the encodings of the requests that have passed authorization since the last call.
  std::string take_executed() {
    const std::lock_guard lock(mutex_);
    return std::exchange(executed_, {});
  }

  ClientId submit(Principal principal, ControlRequest request, OnReply on_reply) override {
    if (const auto denial = authorize(state_, principal, request)) {
      on_reply({ReplyCode::rejected, {*denial}});
      return {};
    }
    if (const auto* command = std::get_if<ClusterCommand>(&request);
        command && command->kind == ClusterCommandKind::recheck) {
      ++rechecks;
      on_reply({});
      return {};
    }
    if (principal.name == ignored_user) {
      ++ignored;
      return {};
    }
    const std::lock_guard lock(mutex_);
    executed_ += to_bytes(request);
    sender = principal;
    on_reply({.more = true});
    const auto* vm = std::get_if<VmCommand>(&request);
    const bool has_task =
        std::holds_alternative<BackupCommand>(request) || (vm != nullptr && vm->as_task);
    on_reply({outcome, {}, has_task ? "5.101" : ""});
    return {};
  }
  void abandon(ClientId) override {}
  // Only the point "p" exists.
  void plan_restore(const ClusterState&, const RestoreRequest& wanted,
                    std::function<void(PlannedRestore)> done) override {
    ++planned_restores;
    if (wanted.order->point == "p") return done({{}, wanted});
    done({{ReplyCode::rejected, {notice::api_unknown_point(wanted.order->point)}}});
  }
  void write_yaml(std::string, const std::string& vm,
                  std::function<void(ControlReply)> done) override {
    done({ReplyCode::done, {}, "the YAML of " + vm});
  }
  void record(AuditActor, AuditAction, const ControlReply&) override {}
  void deny(AuditActor, AuditAction, const Notice&) override { ++denials; }

  Principal sender;  // of the last request
  CredentialTable table;
  credentials::AccessDirectory directory;
  std::atomic<bool> needs_login = false;
  std::atomic<int> minutes = 0;
  std::atomic<int> denials = 0;
  std::atomic<int> planned_restores = 0;
  std::atomic<int> rechecks = 0;
  std::string ignored_user;  // whose requests get no reply; set it before the first request
  std::atomic<int> ignored = 0;
  std::atomic<ReplyCode> outcome = ReplyCode::done;

 private:
  std::mutex mutex_;
  std::string executed_;
  ClusterState state_ = access_state();
  const std::unique_ptr<qb::MainLoop> loop_ = qb::MainLoop::create().value();
  StateCache cache_{*loop_,
                    [this] {
                      const LocalView local{.quorate = true, .active = true};
                      return StateCache::Source{state_, local, state_.time};
                    },
                    Duration(60'000)};
  web::Site site_{"n1", [this](const Bindings& roles) { return cache_.reader(roles); }, true};
  web::ActionApi api_{
      {*loop_, directory, *this, *this, this, [this]() -> const ClusterState& { return state_; },
       [this] { return Instant{} + Duration(60'000 * minutes); }, http::random_secret}};
  std::unique_ptr<http::HttpServer> server_;
  std::thread thread_;
};

TEST_CASE("actions: a limited user logs in without basic authentication, and reads its VMs") {
  const std::string limited = access_principals().at(1).principal.name;
  for (const bool basic_authentication : {false, true}) {
    Console console(basic_authentication);
    console.needs_login = true;
    CHECK(console.get("/status", "").status == 401);
    CHECK(console.get("/events", "").status == 401);
    CHECK(console.get("/openapi.json", "").status == 200);
    const std::string session = console.log_in(limited);
    for (const std::string& headers : {session, bearer(limited)}) {
      CHECK(console.get("/vms/own", headers).status == 200);
      CHECK(console.get("/vms/other", headers).status == 404);
    }
    CHECK(console.get("/vms/other", bearer("reader")).status == 200);
    REQUIRE(console.post("/logout", session).status == 200);
    CHECK(console.get("/vms/own", session).status == 401);
  }
}

struct HttpForm {
  std::string path;  // empty if HTTP cannot express the request
  Json body = Json::object();
};

template <class Kind>
HttpForm form_for(const std::string& object, Kind kind, const std::map<Kind, std::string>& verbs) {
  return {verbs.contains(kind) ? object + "/" + verbs.at(kind) : ""};
}

// Returns the POST request for a command, and changes the command to what the API must submit.
HttpForm to_http(ControlRequest& request) {
  return std::visit(
      overloaded{
          [](VmCommand& vm) -> HttpForm {
            using enum VmCommandKind;
            if (vm.group || (!vm.to.empty() && vm.kind != migrate)) return {};
            vm.wait = false;
            vm.as_task = true;
            HttpForm form = form_for("/vms/" + vm.name, vm.kind,
                                     {{start, "start"},
                                      {stop, "stop"},
                                      {force_stop, "power-off"},
                                      {restart, "restart"},
                                      {migrate, "migrate"}});
            if (!vm.to.empty()) form.body["to"] = vm.to;
            return form;
          },
          [](BackupCommand& job) -> HttpForm {
            if (!(job.repository + job.point + job.point_name).empty()) return {};
            return form_for(
                "/vms/" + job.vm, job.kind,
                {{BackupJobKind::backup, "backup"}, {BackupJobKind::test, "test-backup"}});
          },
          [](NodeCommand& node) -> HttpForm {
            using enum NodeCommandKind;
            if (node.force) return {};
            HttpForm form =
                form_for("/nodes/" + node.name, node.kind,
                         {{drain, "drain"}, {undrain, "undrain"}, {confirm_dead, "confirm-dead"}});
            if (node.kind == confirm_dead) form.body["confirm"] = node.name;
            return form;
          },
          [](SiteTestRequest& plan_test) -> HttpForm {
            plan_test.wait = false;
            return {plan_test.end || plan_test.keep ? "" : "/plans/" + plan_test.plan + "/test"};
          },
          [](SiteCommand& site) -> HttpForm {
            if (site.kind != SiteOpKind::failover) return {};
            site.wait = false;
            site.confirm_down = "south";
            return {"/plans/" + site.plan + "/failover", {{"confirm", "south"}}};
          },
          [](CancelTask& cancel) -> HttpForm {
            cancel.wait = false;
            return {"/tasks/" + cancel.id.str() + "/cancel"};
          },
          [](SnapshotCommand& snapshot) -> HttpForm {
            using enum SnapshotAction;
            snapshot.wait = false;
            HttpForm form = form_for("/vms/" + snapshot.vm, snapshot.action,
                                     {{create, "snapshot"},
                                      {revert, "revert"},
                                      {SnapshotAction::remove, "delete-snapshot"}});
            form.body["snapshot"] = snapshot.name;
            return form;
          },
          [](RestoreRequest& restore) -> HttpForm {
            restore.order = RestoreOrder{.repository = "vault", .point = "p"};
            return {"/vms/" + restore.vm + "/restore",
                    {{"repository", "vault"}, {"point", "p"}, {"confirm", restore.vm}}};
          },
          [](AcknowledgeAlarm& alarm) -> HttpForm {
            alarm.period = std::chrono::hours(12);
            return {"/alarms/" + alarm.problem + "/acknowledge",
                    {{"fingerprint", alarm.fingerprint}, {"reason", alarm.reason}, {"for", "12h"}}};
          },
          [](UnacknowledgeAlarm& alarm) -> HttpForm {
            return {"/alarms/" + alarm.problem + "/unacknowledge"};
          },
          [](ExportConfiguration&) -> HttpForm { return {"/vms/own/yaml"}; },
          [](OpenConsole& screen) -> HttpForm { return {"/vms/" + screen.vm + "/console"}; },
          [](auto&) { return HttpForm{}; }},
      request);
}

}  // namespace

TEST_CASE("actions: every role may send exactly its requests, with a token and with a session") {
  Console console;
  std::vector<std::pair<Who, std::string>> clients;
  for (const auto& [who, principal] : access_principals()) {
    clients.emplace_back(who, bearer(principal.name));
    clients.emplace_back(who, console.log_in(principal.name));
  }
  std::set<const web::Action*> covered;
  for (AccessCase& one : access_cases()) {
    const HttpForm form = to_http(one.request);
    if (form.path.empty()) continue;
    INFO(one.name << ": " << form.path);
    covered.insert(web::find_action("/api/v1" + form.path).value().action);
    CHECK(console.post(form.path, "", form.body.dump()).status == 401);
    CHECK(console.get(form.path, bearer("administrator")).status == 404);
    for (const auto& [who, header] : clients) {
      INFO("principal " << static_cast<int>(who));
      CHECK(console.post(form.path, header, form.body.dump()).status ==
            (one.permits(who) ? 202 : 403));
      CHECK(console.take_executed() == (one.permits(who) ? to_bytes(one.request) : ""));
    }
  }
  CHECK(covered.size() == web::actions().size());  // so the skipped commands have no path
}

TEST_CASE("actions: not even an administrator can add an option or omit a confirmation") {
  Console console;
  const std::vector<std::pair<const char*, std::string>> invalid{
      {"/vms/own/start", R"({"to": "n2"})"},
      {"/vms/own/stop", R"({"name": "other"})"},
      {"/vms/own/backup", R"({"repository": "far"})"},
      {"/vms/own/migrate", R"({"to": 2})"},
      {"/vms/own/migrate", "to=n2"},
      {"/vms/own/migrate", std::string(2000, '[') + std::string(2000, ']')},
      {"/vms/own/revert", ""},
      {"/alarms/vm_drift/acknowledge", R"({"fingerprint": "1-1."})"},
      {"/alarms/vm_drift/acknowledge", R"({"fingerprint": "1-1.", "reason": "r", "for": "400d"})"},
      {"/vms/own/restore", R"({"repository": "vault", "point": "p", "confirm": "other"})"},
      {"/vms/own/restore", R"({"repository": "vault", "confirm": "own"})"},
      {"/vms/own/restore", R"({"point": "p", "confirm": "own"})"},
      {"/nodes/n1/drain", R"({"force": "true"})"},
      {"/nodes/n1/drain", R"({"reason": "\u001b"})"},
      {"/nodes/n1/confirm-dead", ""},
      {"/nodes/n1/confirm-dead", R"({"confirm": "n2"})"},
      {"/plans/shop/failover", "{}"},
      {"/tasks/x/cancel", ""}};
  for (const auto& [path, body] : invalid) {
    INFO(path << " " << body);
    CHECK(console.post(path, bearer("administrator"), body).status == 400);
  }
  CHECK(std::cmp_equal(console.denials.load(), invalid.size()));
  CHECK(console.post("/nodes/n1/fence", bearer("administrator")).status == 405);
  CHECK(console.take_executed().empty());
}

TEST_CASE("actions: only an administrator can have a point read, or receive the YAML of a VM") {
  Console console;
  const std::string body = R"({"repository": "vault", "point": "missing", "confirm": "own"})";
  CHECK(console.post("/vms/own/restore", bearer("operator"), body).status == 403);
  CHECK(console.planned_restores == 0);
  CHECK(console.post("/vms/own/restore", bearer("administrator"), body).status == 409);
  CHECK(console.take_executed().empty());
  const auto yaml = [&](const char* user) {
    return Json::parse(console.post("/vms/own/yaml", bearer(user)).body).value("yaml", "");
  };
  CHECK(yaml("operator").empty());
  CHECK(yaml("administrator") == "the YAML of own");
}

TEST_CASE("actions: the nodes repeat their checks after a restore, unless it has failed") {
  Console console;
  const auto rechecks_after_restore = [&] {
    console.post("/vms/own/restore", bearer("administrator"),
                 R"({"repository": "vault", "point": "p", "confirm": "own"})");
    // The loop works in order, so each further command waits for one round of checks.
    for (int i = 0; i < 3; ++i) console.post("/vms/own/stop", bearer("administrator"));
    return console.rechecks.exchange(0);
  };
  CHECK(rechecks_after_restore() == kRechecksAfterRestore);
  console.outcome = ReplyCode::rejected;
  CHECK(rechecks_after_restore() == 0);
}

TEST_CASE("actions: the response names the new task, and an unknown result is no rejection") {
  Console console;
  const auto task_of = [&](const std::string& path) -> Json {
    return Json::parse(console.post(path, bearer("operator")).body).at("task");
  };
  CHECK(task_of("/vms/own/backup") == "5.101");
  CHECK(task_of("/vms/own/migrate") == "5.101");
  CHECK(task_of("/vms/own/power-off") == "5.101");
  CHECK(task_of("/nodes/n1/undrain").is_null());
  const auto result_of = [&](const std::string& path) -> Json {
    return Json::parse(console.post(path, bearer("operator")).body).at("result");
  };
  CHECK(result_of("/nodes/n1/undrain") == "succeeded");
  CHECK(result_of("/vms/own/backup").is_null());
  // The reply to a repeated drain has no task.
  CHECK(task_of("/nodes/n1/drain").is_null() != result_of("/nodes/n1/drain").is_null());
  for (const auto& [code, status] : {std::pair{ReplyCode::rejected, 409},
                                     {ReplyCode::unavailable, 503},
                                     {ReplyCode::unknown, 504}}) {
    console.outcome = code;
    CHECK(console.post("/vms/own/stop", bearer("operator")).status == status);
  }
}

TEST_CASE("actions: one operator cannot block the others, and the rejection is audited") {
  Console console;
  console.ignored_user = "token token-of-operator";
  std::vector<std::unique_ptr<HttpClient>> waiting;
  for (int sent = 0; sent < 8; ++sent) {
    waiting.push_back(console.send("/vms/own/stop", bearer("operator")));
  }
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(15);
  while (console.ignored < 8 && std::chrono::steady_clock::now() < deadline) {
    std::this_thread::yield();
  }
  REQUIRE(console.ignored == 8);
  CHECK(console.post("/vms/own/stop", bearer("operator")).status == 503);
  CHECK(console.denials == 1);
  CHECK(console.post("/vms/own/stop", console.log_in("operator")).status == 202);
}

TEST_CASE("actions: a session ends") {
  Console console;
  const std::string session = console.log_in("operator");
  REQUIRE(console.post("/vms/own/stop", session).status == 202);
  CHECK(console.sender.current_bindings().size() == 1);
  SECTION("with a logout") {
    CHECK(console.post("/logout", session).status == 200);
  }
  SECTION("without actions, although the page is open") {
    console.minutes = 29;
    CHECK(console.post("/whoami", session).status == 200);
    console.minutes = 30;
  }
  SECTION("without input, although a console reconnects") {
    console.minutes = 20;
    CHECK(console.post("/renew", session).status == 200);
    console.minutes = 49;
    CHECK(console.post("/vms/own/console", session).status == 202);
    console.minutes = 50;
  }
  SECTION("after its lifetime, although it is used") {
    while ((console.minutes += 20) < 8 * 60) {
      CHECK(console.post("/vms/own/stop", session).status == 202);
    }
  }
  SECTION("when its user is revoked, even if the name is used again") {
    console.table.at("operator").id = {Epoch(2), LogIndex(1)};
    console.directory.update(console.table, {});
  }
  SECTION("when its user has too many others") {
    const std::string other = console.log_in("reader");
    for (std::size_t i = 0; i < web::Sessions::kMaxPerUser; ++i) console.log_in("operator");
    CHECK(console.post("/whoami", other).status == 200);
  }
  CHECK(console.sender.current_bindings().empty());
  CHECK(Json::parse(console.post("/vms/own/stop", session).body).at("code") == "api_session_ended");
}

TEST_CASE("actions: another site can neither act nor try a password") {
  Console console;
  const std::string session = console.log_in("operator");
  for (const std::string site : {"cross-site", "same-site"}) {
    const std::string form = "Sec-Fetch-Mode: navigate\r\nSec-Fetch-Site: " + site + "\r\n";
    CHECK(console.post("/vms/own/stop", session + form).status == 403);
  }
  CHECK(console.post("/login", "Content-Type: text/plain\r\n", login_body("operator")).status ==
        400);
  CHECK(console.take_executed().empty());
}

TEST_CASE("actions: while passwords are guessed, even a recently used one is not checked") {
  Console console;
  const std::string session = console.log_in("operator");
  bool throttled = false;
  for (int i = 0; i < 20 && !throttled; ++i) {
    CHECK(console.post("/login", kJson, login_body("operator", "guess")).status == 403);
    throttled = console.post("/login", kJson, login_body("operator")).status == 429;
  }
  CHECK(throttled);
  CHECK(console.post("/vms/own/stop", session).status == 202);
}

TEST_CASE("actions: basic authentication gives no role, and only a token replaces it") {
  Console console(true);
  const std::string basic = "Authorization: Basic YWxpY2U6c2VjcmV0\r\n";  // alice:secret
  CHECK(console.post("/vms/own/stop", basic).status == 401);
  CHECK(console.post("/login", kJson, login_body("operator")).status == 401);
  const std::string session = console.log_in("operator", basic);
  CHECK(console.post("/vms/own/stop", session).status == 401);
  CHECK(console.post("/vms/own/stop", session + basic).status == 202);
  CHECK(console.post("/vms/own/stop", bearer("operator")).status == 202);
  for (const char* path :
       {"/status", "/history", "/failovers", "/tasks", "/vms/other/explain", "/what-if?down=n1"}) {
    INFO(path);
    CHECK(console.get(path, bearer("unknown")).status == 401);
    for (const auto& one : access_principals()) {
      const bool is_hidden =
          one.principal.name == "limited" && std::string_view(path).starts_with("/vms/other");
      CHECK(console.get(path, bearer(one.principal.name)).status == (is_hidden ? 404 : 200));
    }
  }
}

TEST_CASE("actions: a change of the password needs the old one, and its rate is limited") {
  Console console;
  const std::string session = console.log_in("reader");
  const auto change = [&](const std::string& headers, const char* old, const char* next) {
    const Json body{{"password", old}, {"new_password", next}};
    return Json::parse(console.post("/password", headers, body.dump()).body).value("code", "");
  };
  CHECK(change(bearer("reader"), "secret", "a long password") == "api_no_password");
  CHECK(change(session, "secret", "short") == "credential_password_invalid");
  CHECK(console.take_executed().empty());
  CHECK(change(session, "secret", "a long password") == "");
  CHECK_FALSE(console.take_executed().empty());
  CHECK(change(session, "secret", "a long password") == "api_password_too_soon");
  console.minutes = 1;
  bool throttled = false;
  for (int i = 0; i < 20 && !throttled; ++i) {
    const std::string code = change(session, "guess", "a long password");
    throttled = code == "api_login_throttled";
    CHECK((throttled || code == "api_password_wrong"));
  }
  CHECK(throttled);
  CHECK(console.take_executed().empty());
}

TEST_CASE("actions: a restore is rejected if its forecast has named a disk by another target") {
  const std::string uuid = "00000000-0000-4000-8000-000000000001";
  // The three targets are those of the disks /a, /b and /c.
  const auto xml = [&](const std::vector<std::string>& targets) {
    std::string text = "<domain type='kvm'><name>web</name><uuid>" + uuid +
                       "</uuid><memory>65536</memory><os><type>hvm</type></os><devices>";
    char file = 'a';
    for (const std::string& target : targets) {
      text += std::string("<disk type='file' device='disk'><driver name='qemu' type='raw'/>") +
              "<source file='/" + file++ + "'/><target dev='" + target + "' bus='virtio'/></disk>";
    }
    return text + "</devices></domain>";
  };
  mover::PointContent content;
  content.point.vm = uuid;
  content.point.disks = {{DiskId(1), "vda", 512},
                         {DiskId(2), "vdb", 0, PointDiskState::excluded},
                         {DiskId(3), "vdc", 0, PointDiskState::excluded}};
  content.manifest.disks.emplace_back().target = "vda";
  content.manifest.files[mover::kDomainFile] = xml({"vda", "vdb", "vdc"});
  const auto reply_for = [&](const std::vector<std::string>& targets) {
    return node_daemon::plan_from_point({"web", RestoreOrder{}}, {xml(targets), {}}, content).reply;
  };
  CHECK(reply_for({"vda", "vdb", "vdc"}).code == ReplyCode::done);
  CHECK(web::rejection_of(reply_for({"vdb", "vda", "vdc"})) == notice::api_restore_disk_retargeted);
  CHECK(web::rejection_of(reply_for({"vda", "vdc", "vdb"})) == notice::api_restore_disk_retargeted);
}

TEST_CASE("single sign-on: forged, repeated and incomplete headers are rejected and audited") {
  Console console(false, true);
  const std::string user = "Clusterd-User: ann\r\n";
  const std::string groups = "Clusterd-Groups: ops\r\n";
  const std::vector<std::string> invalid{user,
                                         groups,
                                         user + groups,
                                         user + groups + "Clusterd-Proxy-Secret: the-secreT\r\n",
                                         kProxySecret + user,
                                         kProxySecret + groups,
                                         "X-Forwarded-For: 192.0.2.1\r\n",
                                         proxied("ann", "ops") + "clusterd-user: ann\r\n",
                                         proxied("ann", "staff") + groups,
                                         proxied("ann", "ops") + kProxySecret,
                                         proxied("ann, bob", "ops"),
                                         proxied("root (ann)", "ops"),
                                         proxied("ann", "clusterd,Ops"),
                                         proxied("ann", "x\\,ops")};
  for (const std::string& headers : invalid) {
    INFO(headers);
    CHECK(console.get("/status", headers).status == 403);
    CHECK(console.get("/console?ticket=0", headers).status == 403);
    CHECK(console.post("/vms/own/stop", headers + bearer("operator")).status == 403);
  }
  CHECK(std::cmp_equal(console.denials.load(), 3 * invalid.size()));
  CHECK(console.get("/status", proxied("ann", "other, staff")).status == 200);
  CHECK(console.get("/status", "").status == 200);
}

TEST_CASE("single sign-on: the rate of logins is limited for each user") {
  Console console(false, true);
  const auto status_for = [&](const std::string& user) {
    return console.post("/login", kJson + proxied(user, "staff"), "{}").status;
  };
  for (std::size_t i = 0; i < web::ActionApi::kMaxSignOns; ++i) REQUIRE(status_for("ann") == 200);
  CHECK(status_for("ann") == 429);
  CHECK(console.denials == 1);
  CHECK(status_for("bob") == 200);
  console.minutes = 1;
  CHECK(status_for("ann") == 200);
}

TEST_CASE("single sign-on: it is disabled by default") {
  Console console;
  CHECK(console.get("/status", proxied("ann", "ops")).status == 403);
  CHECK(console.get("/status", "X-Forwarded-For: 192.0.2.1\r\n").status == 200);
}

TEST_CASE("single sign-on: an action needs the proxy and a session of the same user") {
  Console console(GENERATE(false, true), true);
  const std::string ann = proxied("ann", "staff,ops");
  CHECK(console.post("/login", ann + "Content-Type: text/plain\r\n").status == 400);
  const std::string session = console.log_in("administrator", ann);
  for (const std::string& headers :
       {ann, session, ann + bearer("operator"), proxied("bob", "ops") + session,
        ann + session + "Sec-Fetch-Site: same-site\r\n"}) {
    INFO(headers);
    CHECK(console.post("/vms/own/stop", headers).status / 100 == 4);
  }
  CHECK(console.take_executed().empty());
  CHECK(Json::parse(console.post("/whoami", ann + session).body).at("role") == "operator");
  CHECK(Json::parse(console.post("/password", ann + session).body).at("code") == "api_no_password");
  REQUIRE(console.post("/vms/own/stop", ann + session).status == 202);
  CHECK(console.sender.name == "sso ann");
  CHECK(console.sender.current_bindings().size() == 2);
  CHECK(console.post("/vms/own/stop", proxied("ann", "staff") + session).status == 403);
  CHECK(console.sender.current_bindings().size() == 1);
  CHECK(console.post("/logout", ann + session).status == 200);
  CHECK(console.sender.current_bindings().empty());
}

}  // namespace action_api_test
