#include "resource-agents/colo/pair_qemu.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

#include <algorithm>
#include <thread>

#include "clusterd/os/file.h"
#include "resource-agents/block/guest/qmp.h"

namespace clusterd::colo {
namespace {

using enum Failure::Kind;

constexpr const char* kMonitor = "clusterd-pair-monitor";
constexpr Duration kOutOfBandTimeout{2000};
constexpr Duration kCancelInterval{25};
// A compromised QEMU must not exhaust the daemon's memory.
constexpr std::size_t kMaxLine = 4 << 20;
constexpr std::size_t kMaxEvents = 4096;
constexpr int kMaxDepth = 64;

[[noreturn]] void throw_system_error(const std::string& what) {
  throw Failure{rejected, system_error(what, errno).message};
}

// Returns 0 or the error number. It follows no link that QEMU may have put in its directory.
int connect_to_monitor(const Descriptor& socket, const Descriptor& directory) {
  const Descriptor file(::openat(directory.get(), kMonitor, O_PATH | O_NOFOLLOW | O_CLOEXEC));
  if (!file && errno != ENOENT) throw_system_error("cannot open QEMU's monitor");
  struct stat status{};
  if (::fstat(file.get(), &status) != 0 || !S_ISSOCK(status.st_mode)) return ENOTSOCK;
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  fmt::format_to_n(address.sun_path, sizeof address.sun_path - 1, "/proc/self/fd/{}", file.get());
  const auto* generic = reinterpret_cast<const sockaddr*>(&address);
  return ::connect(socket.get(), generic, sizeof address) == 0 ? 0 : errno;
}

Json value_of_reply(const std::string& command, const Json& reply) {
  if (reply.contains("return")) return reply.at("return");
  throw Failure{rejected, fmt::format("QEMU rejected {}: {}", command,
                                      reply.at("error").at("desc").get<std::string>())};
}

}  // namespace

std::optional<Failure> catch_failure(const std::function<void()>& steps) {
  try {
    steps();
  } catch (const Failure& failure) {
    return failure;
  } catch (const std::exception& error) {
    return Failure{rejected, std::string("QEMU sent an invalid reply: ") + error.what()};
  }
  return std::nullopt;
}

PairQemu::PairQemu(VmId vm, const std::string& name) {
  const auto recorded = require(libvirt::find_recorded_domain(vm, name));
  if (!recorded || !libvirt::open_qemu(*recorded)) {
    throw Failure{closed, "the domain " + name + " has no QEMU process"};
  }
  domain_ = *recorded;
  directory_.reset(
      ::open(domain_.directory.c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  if (!directory_) throw_system_error("cannot open " + domain_.directory);
}

// After a power failure, libvirt may reuse a directory that still has the socket of an earlier run.
// Only a socket that has a process rejects the wrong type, and that takes no place in its backlog.
bool PairQemu::has_monitor() const {
  const Descriptor probe(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (!probe) throw_system_error("cannot create a socket");
  return connect_to_monitor(probe, directory_) == EPROTOTYPE;
}

void PairQemu::add_monitor(libvirt::Session& session) {
  if (negotiated_) return;
  require(session.ensure(Clock::now() + timeout_));
  const libvirt::Domain domain = libvirt::find_domain(session, domain_.vm);
  if (!domain) throw Failure{rejected, libvirt::last_error("cannot find the domain").message};
  const block::Monitor monitor(session, domain.get());
  const Json address = {{"type", "unix"}, {"data", {{"path", path_of(kMonitor)}}}};
  const Json backend = {{"type", "socket"},
                        {"data", {{"addr", address}, {"server", true}, {"wait", false}}}};
  if (!has_monitor()) require(monitor.run("chardev-add", {{"id", kMonitor}, {"backend", backend}}));
  // Other guests may have the same user.
  if (::fchownat(directory_.get(), kMonitor, ::geteuid(), ::getegid(), AT_SYMLINK_NOFOLLOW) != 0) {
    throw_system_error("cannot take " + path_of(kMonitor));
  }
  const Json objects = require(monitor.run("qom-list", {{"path", "/objects"}}));
  if (std::ranges::any_of(objects, [](const Json& one) { return one.at("name") == kMonitor; })) {
    return;
  }
  require(monitor.run("object-add",
                      {{"qom-type", "monitor-qmp"}, {"id", kMonitor}, {"chardev", kMonitor}}));
}

void PairQemu::connect(Duration timeout) {
  if (negotiated_) return;
  socket_.reset();
  input_.clear();
  socket_.reset(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (const int error = connect_to_monitor(socket_, directory_)) {
    throw Failure{error == EAGAIN     ? timed_out
                  : error == ENOTSOCK ? rejected
                                      : closed,
                  system_error("cannot connect to " + path_of(kMonitor), error).message};
  }
  const char* command = "qmp_capabilities";
  value_of_reply(command, exchange("execute", command, {{"enable", {"oob"}}}, timeout));
  negotiated_ = true;
}

bool PairQemu::is_current() const {
  const auto recorded = libvirt::recorded_domain(domain_.name);
  return recorded && recorded->pid == domain_.pid && recorded->directory == domain_.directory;
}

Json PairQemu::run(const std::string& command, const Json& arguments) {
  return value_of_reply(command, exchange("execute", command, arguments, timeout_));
}

bool PairQemu::attempt(const std::string& command, const Json& arguments) {
  return exchange("execute", command, arguments, timeout_).contains("return");
}

bool PairQemu::sever_peer() {
  const Json listed = exchange("exec-oob", "query-yank", Json::object(), kOutOfBandTimeout);
  bool migrates = false;
  for (const Json& instance : value_of_reply("query-yank", listed)) {
    const bool is_migration = instance.at("type") == "migration";
    migrates = migrates || is_migration;
    if (!is_migration && !instance.value("node-name", "").starts_with("pair-")) continue;
    // QEMU rejects only an instance that has ended meanwhile.
    (void)exchange("exec-oob", "yank", {{"instances", Json::array({instance})}}, kOutOfBandTimeout);
  }
  return migrates;
}

bool PairQemu::responds() {
  const auto failure = catch_failure(
      [this] { (void)exchange("exec-oob", "query-yank", Json::object(), kOutOfBandTimeout); });
  if (failure && failure->kind != timed_out) throw *failure;
  return !failure;
}

void PairQemu::post(const std::string& command, const Json& arguments) {
  send("execute", command, arguments);
}

std::int64_t PairQemu::send(const char* verb, const std::string& command, const Json& arguments) {
  // The reply to a command that was abandoned, even by an earlier daemon, may still arrive.
  const auto id = Clock::now().time_since_epoch().count();
  const std::string text = Json{{verb, command}, {"arguments", arguments}, {"id", id}}.dump();
  if (::send(socket_.get(), text.data(), text.size(), MSG_NOSIGNAL) != std::ssize(text)) {
    negotiated_ = false;
    throw Failure{errno == EAGAIN ? timed_out : closed, "cannot send " + command + " to QEMU"};
  }
  return id;
}

Json PairQemu::exchange(const char* verb, const std::string& command, const Json& arguments,
                        Duration timeout) {
  const std::int64_t id = send(verb, command, arguments);
  const auto until = Clock::now() + timeout;
  while (const auto reply = receive(until, false)) {
    if (reply->contains("id") && reply->at("id") == id) return *reply;
    if (Clock::now() >= until) break;
  }
  throw Failure{timed_out, "QEMU did not reply to " + command + " in time"};
}

std::optional<Json> PairQemu::receive(Clock::time_point until, bool wants_event) {
  for (;;) {
    const std::size_t end = input_.find('\n');
    if (end == input_.npos) {
      if (!read_more(until)) return std::nullopt;
      continue;
    }
    const std::string line = input_.substr(0, end);
    input_.erase(0, end + 1);
    Json message = Json::parse(line, [](int depth, Json::parse_event_t, const Json&) {
      if (depth > kMaxDepth) throw Failure{rejected, "QEMU sent a reply that is nested too deeply"};
      return true;
    });
    if (!message.contains("event")) return message;
    const Json& time = message.at("timestamp");
    if (events_.size() == kMaxEvents) events_.pop_front();
    events_.push_back(
        {message.at("event"), Duration(time.at("seconds").get<std::uint32_t>()) * 1000 +
                                  Duration(time.at("microseconds").get<int>() / 1000)});
    if (wants_event || Clock::now() >= until) return std::nullopt;
  }
}

bool PairQemu::read_more(Clock::time_point until) {
  for (;;) {
    if (is_cancelled_ && is_cancelled_()) throw Failure{cancelled, "the request was replaced"};
    const auto left = std::chrono::ceil<Duration>(until - Clock::now());
    pollfd readable{socket_.get(), POLLIN, 0};
    const auto slice = std::clamp(left, Duration(0), kCancelInterval);
    if (::poll(&readable, 1, static_cast<int>(slice.count())) > 0) break;
    if (left <= kCancelInterval) return false;
  }
  char buffer[16384];
  const ssize_t count = ::read(socket_.get(), buffer, sizeof buffer);
  if (count <= 0 || input_.size() > kMaxLine) {
    negotiated_ = false;
    throw Failure{closed, "QEMU has closed its monitor"};
  }
  input_.append(buffer, static_cast<std::size_t>(count));
  return true;
}

std::optional<MonitorEvent> PairQemu::next_event(Clock::time_point until) {
  while (events_.empty() && receive(until, true) && Clock::now() < until) {
  }
  if (events_.empty()) return std::nullopt;
  MonitorEvent event = std::move(events_.front());
  events_.pop_front();
  return event;
}

void PairQemu::forget_events() {
  (void)run("query-status");  // its reply follows all earlier events
  events_.clear();
}

void PairQemu::await(const std::string& what, Duration timeout,
                     const std::function<bool()>& is_done) {
  const auto until = Clock::now() + timeout;
  for (Duration pause(2); !is_done(); pause = std::min(2 * pause, 4 * kCancelInterval)) {
    if (Clock::now() >= until)
      throw Failure{timed_out, "QEMU did not complete " + what + " in time"};
    std::this_thread::sleep_for(pause);
  }
}

std::string PairQemu::path_of(const std::string& file) const {
  return domain_.directory + "/" + file;
}

void PairQemu::write_secret(const std::string& file, std::string_view content) const {
  remove_file(file);
  const Descriptor created(
      ::openat(directory_.get(), file.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  struct stat owner{};
  if (!created || !write_fully(created.get(), 0, content) ||
      ::fstat(directory_.get(), &owner) != 0 ||
      ::fchown(created.get(), owner.st_uid, owner.st_gid) != 0) {
    throw_system_error("cannot write " + path_of(file));
  }
}

void PairQemu::remove_file(const std::string& file) const {
  if (::unlinkat(directory_.get(), file.c_str(), 0) != 0 && errno != ENOENT) {
    throw_system_error("cannot remove " + path_of(file));
  }
}

void PairQemu::kill() const {
  if (const auto process = libvirt::open_qemu(domain_)) require(process->kill());
}

}  // namespace clusterd::colo
