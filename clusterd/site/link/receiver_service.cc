#include "clusterd/site/link/receiver_service.h"

#include <fmt/core.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include <array>
#include <cstring>
#include <mutex>
#include <system_error>
#include <utility>
#include <vector>

#include "clusterd/adapters/http/listen_socket.h"
#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/model/config/sites.h"
#include "clusterd/os/child_process.h"
#include "clusterd/os/start_thread.h"
#include "clusterd/site/delta/data_protocol.h"

namespace clusterd::site {
namespace {

constexpr int kReceiverRetryMs = 1000;
constexpr int kKeepBufferMs = 1000;  // for the next part, because new memory is slow to touch
constexpr std::size_t kMaxReceiverOutput = 4096;

Result<http::Listening> listen_for_sites(const std::string& address) {
  return address.empty() ? http::listen_on_all(kDefaultSitePort) : http::listen_at(address);
}

// Waits until the receiver exits, which is an error, or until `stop` is readable.
Status watch_receiver(ChildProcess& receiver, int stop, const std::function<void()>& on_ready) {
  if (receiver.exit_fd() < 0) return Error{"cannot watch clusterd-receiver"};
  std::string output;
  for (bool ready = false;;) {
    // A receiver that prints without end is no longer read, and blocks.
    const int output_fd = output.size() < kMaxReceiverOutput ? receiver.output_fd() : -1;
    std::array<pollfd, 3> inputs{
        {{stop, POLLIN, 0}, {receiver.exit_fd(), POLLIN, 0}, {output_fd, POLLIN, 0}}};
    ::poll(inputs.data(), inputs.size(), -1);
    if (inputs[0].revents != 0) return ok_status();
    receiver.read_output([&](std::string_view text) { output += text; });
    if (!ready && output.starts_with(kReceiverReady)) {
      ready = true;
      output.erase(0, kReceiverReady.size());
      on_ready();
    }
    if (inputs[1].revents != 0) break;
  }
  const ChildProcess::Ended ended = receiver.reap();
  return Error{fmt::format("clusterd-receiver has ended with {} {}{}{}",
                           ended.by_signal ? "signal" : "exit status", ended.code,
                           output.empty() ? "" : ": ", last_lines(output, 300))};
}

}  // namespace

std::optional<std::string> HandlerGate::call(const RequestHandler& handler, const std::string& peer,
                                             std::string_view body) {
  const std::shared_lock lock(mutex_);
  if (closed_) return std::nullopt;
  return handler(peer, body);
}

void HandlerGate::close() {
  const std::unique_lock lock(mutex_);
  closed_ = true;
}

ReceiverService::ReceiverService(ReceiverOptions options, ReceiverSetup setup,
                                 std::shared_ptr<HandlerGate> gate)
    : options_(std::move(options)), setup_(std::move(setup)), gate_(std::move(gate)) {
  if (stop_.fd() >= 0) {
    thread_ = start_thread_without_signals([this] { supervise(); });
  } else {
    options_.on_problem(Error{"clusterd has run out of descriptors"});
  }
}

ReceiverService::~ReceiverService() {
  stop_.wake();
  if (thread_.joinable()) thread_.join();
}

void ReceiverService::supervise() {
  // This affects only this thread and those of the channels. The daemon runs at Nice=-5.
  ::setpriority(PRIO_PROCESS, 0, 0);
  pollfd stop{stop_.fd(), POLLIN, 0};
  do {
    if (const Status ended = run_receiver(); !ended) options_.on_problem(ended.error());
  } while (::poll(&stop, 1, kReceiverRetryMs) <= 0);
}

Status ReceiverService::run_receiver() {
  auto listening = listen_for_sites(options_.listen);
  if (!listening) return listening.error();
  std::vector<Descriptor> passed;
  passed.push_back(std::move(listening).value().socket);
  ReceiverSetup setup{setup_.site, {}};
  for (const auto& [peer, sealed] : setup_.peers) {
    auto credentials = open_credentials(options_.keys, sealed);
    if (!credentials) return credentials.error().in(peer);
    setup.peers.emplace(peer, std::move(credentials).value());
    for (std::size_t i = 0; i <= kDataChannels; ++i) {
      auto channel = i == 0 ? open_channel(peer, options_.on_link, kMaxLinkMessage)
                            : open_channel(peer, options_.on_data, kMaxDataMessage);
      if (!channel) return channel.error();
      passed.push_back(std::move(channel).value());
    }
  }
  const std::string input = to_bytes(setup);
  SpawnRequest request{.command = {options_.program}, .input = input};
  for (const Descriptor& descriptor : passed) request.pass_fds.push_back(descriptor.get());
  auto spawned = ChildProcess::spawn(request);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) {
    return Error{"cannot start " + failed->problem};
  }
  passed.clear();  // the threads of the channels now end when the receiver does
  return watch_receiver(std::get<ChildProcess>(spawned), stop_.fd(),
                        [this] { options_.on_problem(std::nullopt); });
}

Result<Descriptor> ReceiverService::open_channel(const std::string& peer,
                                                 const RequestHandler& handler, std::size_t limit) {
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) {
    return Error{std::string("cannot create a socket: ") + std::strerror(errno)};
  }
  Descriptor theirs(ends[1]);
  auto serve = [ours = Descriptor(ends[0]), gate = gate_, peer, handler, limit] {
    for (std::string request; receive_frame(ours.get(), limit, request);) {
      const auto reply = gate->call(handler, peer, request);
      if (!reply || !send_frame(ours.get(), *reply)) return;
      pollfd next{ours.get(), POLLIN, 0};
      if (::poll(&next, 1, kKeepBufferMs) == 0) std::string().swap(request);
    }
  };
  try {
    start_thread_without_signals(std::move(serve)).detach();
  } catch (const std::system_error& error) {
    return Error{std::string("cannot create a thread: ") + error.what()};
  }
  return theirs;
}

}  // namespace clusterd::site
