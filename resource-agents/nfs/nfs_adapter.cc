#include "resource-agents/nfs/nfs_adapter.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <charconv>
#include <climits>
#include <fstream>
#include <mutex>
#include <optional>
#include <system_error>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/helper_process.h"
#include "clusterd/os/safe_file.h"
#include "clusterd/os/start_thread.h"

namespace clusterd::nfs {
namespace {

// A change of the mounts is noticed at once. This is for a keytab and for the host's name.
constexpr int kRereadMilliseconds = 10000;
constexpr unsigned kMaxReleases = 64;  // at the same time
constexpr std::size_t kMaxResultBytes = 4096;

ReleaseRequest request_of(const NfsMount& mount) {
  ReleaseRequest request{mount.server, 0, mount.minor_version, mount.owner};
  const std::size_t colon = mount.server.rfind(':');
  if (colon == std::string::npos) return request;  // the helper rejects the port
  std::from_chars(mount.server.data() + colon + 1, mount.server.data() + mount.server.size(),
                  request.port);
  request.server.resize(colon);
  std::erase_if(request.server, [](char c) { return c == '[' || c == ']'; });
  return request;
}

NfsOutcome outcome_of(ReleaseResult::Kind kind) {
  switch (kind) {
    case ReleaseResult::Kind::released:
      return NfsOutcome::released;
    case ReleaseResult::Kind::refused:
      return NfsOutcome::refused;
    case ReleaseResult::Kind::unknown:
      break;
  }
  return NfsOutcome::failed;
}

// The next boot reads this before the daemon starts, possibly after a loss of power.
Status store_usual_owner(const std::string& path, bool wanted) {
  if ((::access(path.c_str(), F_OK) == 0) == wanted) return ok_status();
  if (wanted) return replace_file(path, "");
  return ::unlink(path.c_str()) == 0 ? sync_directory_of(path)
                                     : system_error("cannot remove " + path, errno);
}

std::string first_line_of(const std::string& path) {
  std::string line;
  std::getline(std::ifstream(path), line);
  return trimmed(line);
}

}  // namespace

class NfsAdapter::Shared {
 public:
  Shared(NfsOptions options, Sink<DisksEvent>& sink) : options_(std::move(options)), sink_(&sink) {}

  void close() {
    const std::lock_guard lock(mutex_);
    sink_ = nullptr;
    ::eventfd_write(wake_.get(), 1);
  }

  void post(DisksEvent event) {
    const std::lock_guard lock(mutex_);
    if (sink_ != nullptr) sink_->post(std::move(event));
  }

  void warn(const std::string& line) {
    const std::lock_guard lock(mutex_);
    if (sink_ != nullptr && options_.warn) options_.warn(line);
  }

  void set_request(const WatchNfsClient& request) {
    const std::lock_guard lock(mutex_);
    usual_owner_ = request.usual_owner;
    must_report_ = true;
    ::eventfd_write(wake_.get(), 1);
  }

  void watch_until_closed() {
    const HostFiles& files = options_.files;
    const Descriptor mounts(::open(files.mounts.c_str(), O_RDONLY | O_CLOEXEC));
    static_name_ = first_line_of(files.static_name);
    std::string last_problem;
    for (std::unique_lock lock(mutex_); sink_ != nullptr; lock.lock()) {
      const bool usual_owner = usual_owner_;
      if (std::exchange(must_report_, false)) reported_.reset();
      lock.unlock();
      Status done = report_changes();
      if (Status stored = store_usual_owner(files.usual_owner, usual_owner); done) done = stored;
      const std::string problem = done ? "" : done.error().message;
      if (std::exchange(last_problem, problem) != problem && !done) {
        warn("A failover from this host may have to wait for the NFS lease: " + problem);
      }
      std::array<pollfd, 2> events{{{mounts.get(), POLLPRI, 0}, {wake_.get(), POLLIN, 0}}};
      ::poll(events.data(), events.size(), kRereadMilliseconds);
      eventfd_t ignored = 0;
      ::eventfd_read(wake_.get(), &ignored);
    }
  }

  void run_release(const ReleaseNfsOwner& request) {
    // This host may have renewed the dead boot without a reboot (R21), and still uses that owner.
    const std::string kernel = first_line_of(options_.files.boot_id);
    if (request.mount.owner.find(kernel) != std::string::npos) {  // also if the id is unreadable
      return fail(request, "this host may still use that owner");
    }
    helper::HelperProcess process(encode_request(request_of(request.mount)),
                                  {.command = {options_.program, "release"},
                                   .stall_timeout = options_.timeout,
                                   .max_line = kMaxResultBytes});
    // The result precedes the helper's cleanup, for which a start need not wait.
    while (!process.wait(Duration(10)) && !process.result()) continue;
    const std::optional<std::string>& line = process.result();
    if (!line) return fail(request, process.no_result().message);
    const ReleaseResult result = decode_result(*line);
    post(NfsOwnerReleased{request, outcome_of(result.kind), result.message});
    while (!process.wait(Duration(100))) continue;
  }

  void fail(const ReleaseNfsOwner& request, const std::string& cause) {
    post(NfsOwnerReleased{request, NfsOutcome::failed, cause});
  }

  std::atomic<unsigned>& releases() { return releases_; }

 private:
  Status report_changes() {
    auto read = read_host_client(options_.files);
    if (!read) return read.error();
    HostClient client = std::move(read).value();
    // The daemon's unit hides a later change of the host's name, but hostnamectl changes this file.
    const std::string name = first_line_of(options_.files.static_name);
    if (name != static_name_ && is_name_within(name, HOST_NAME_MAX) &&
        std::ranges::count(client.host_names, name) == 0) {
      client.host_names.push_back(name);
    }
    const ReportNfsClient report = report_of(client);
    if (std::exchange(reported_, report) != report) post(report);
    if (!client.has_owner_of_boot() || client.host_names == recorded_names_) return ok_status();
    const std::string& path = options_.files.host_names;
    Status recorded = publish_file(path, path + "~", joined(client.host_names, "\n") + "\n");
    if (recorded) recorded_names_ = client.host_names;
    return recorded;
  }

  const NfsOptions options_;
  const Descriptor wake_{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
  std::atomic<unsigned> releases_ = 0;  // in progress
  std::mutex mutex_;                    // guards the next three
  Sink<DisksEvent>* sink_;              // null after close()
  bool usual_owner_ = false;
  bool must_report_ = false;
  // Only the thread that watches uses these.
  std::optional<ReportNfsClient> reported_;
  std::vector<std::string> recorded_names_;
  std::string static_name_;  // when the watch began
};

NfsAdapter::NfsAdapter(NfsOptions options, Sink<DisksEvent>& sink)
    : shared_(std::make_shared<Shared>(std::move(options), sink)) {}

NfsAdapter::~NfsAdapter() {
  shared_->close();
  if (watcher_.joinable()) watcher_.join();  // it uses only local files
}

void NfsAdapter::watch(const WatchNfsClient& request) {
  shared_->set_request(request);
  if (watcher_.joinable()) return;
  try {
    watcher_ = start_thread_without_signals([shared = shared_] { shared->watch_until_closed(); });
  } catch (const std::system_error& error) {
    shared_->warn(std::string("Cannot watch the NFS mounts: ") + error.what());
  }
}

void NfsAdapter::release(const ReleaseNfsOwner& request) {
  if (shared_->releases() >= kMaxReleases) {
    return shared_->fail(request, "too many releases are in progress");
  }
  ++shared_->releases();
  try {
    start_thread_without_signals([shared = shared_, request] {
      shared->run_release(request);
      --shared->releases();
    }).detach();
  } catch (const std::system_error& error) {
    --shared_->releases();
    shared_->fail(request, error.what());
  }
}

}  // namespace clusterd::nfs
