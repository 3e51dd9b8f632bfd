#include "clusterd/os/directory_watcher.h"

#include <poll.h>
#include <sys/inotify.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <optional>
#include <system_error>
#include <utility>
#include <vector>

#include "clusterd/os/start_thread.h"

namespace clusterd {
namespace {

constexpr std::chrono::seconds kRetryInterval{1};
constexpr std::uint32_t kEvents = IN_MODIFY | IN_CREATE | IN_DELETE | IN_MOVE | IN_MOVE_SELF;

}  // namespace

DirectoryWatcher::DirectoryWatcher(std::chrono::milliseconds delay, Handler handler)
    : delay_(delay), handler_(std::move(handler)) {
  if (wakeup_.fd() < 0) throw std::system_error(errno, std::generic_category(), "eventfd");
  thread_ = start_thread_without_signals([this] { run(); });
}

DirectoryWatcher::~DirectoryWatcher() {
  {
    const std::lock_guard lock(mutex_);
    closing_ = true;
  }
  wakeup_.wake();
  thread_.join();
}

void DirectoryWatcher::watch(const std::string& directory) {
  const std::lock_guard lock(mutex_);
  if (!directories_.try_emplace(directory).second) return;
  retry_at_ = {};
  wakeup_.wake();
}

void DirectoryWatcher::unwatch(const std::string& directory) {
  const std::lock_guard lock(mutex_);
  const auto removed = directories_.extract(directory);
  if (removed && removed.mapped().watch >= 0) {
    ::inotify_rm_watch(inotify_.get(), removed.mapped().watch);
  }
}

void DirectoryWatcher::run() {
  std::optional<Clock::time_point> deliver_at;
  for (;;) {
    std::unique_lock lock(mutex_);
    if (closing_) return;
    read_events();
    std::optional<Clock::time_point> until;
    if (!add_watches(lock)) until = retry_at_;
    if (!deliver_at && has_changes()) deliver_at = Clock::now() + delay_;
    // Events wait in the kernel until the delay is over, so a busy file costs one wakeup.
    std::array<pollfd, 2> inputs{
        {{wakeup_.fd(), POLLIN, 0}, {deliver_at ? -1 : inotify_.get(), POLLIN, 0}}};
    lock.unlock();
    if (deliver_at && *deliver_at <= Clock::now()) {
      deliver_at.reset();
      deliver();
      continue;
    }
    if (deliver_at) until = std::min(*deliver_at, until.value_or(*deliver_at));
    int timeout = -1;
    if (until) {
      const auto left = std::chrono::ceil<std::chrono::milliseconds>(*until - Clock::now());
      timeout = static_cast<int>(std::max<std::int64_t>(left.count(), 0));
    }
    if (::poll(inputs.data(), inputs.size(), timeout) > 0) wakeup_.clear();
  }
}

bool DirectoryWatcher::add_watches(std::unique_lock<std::mutex>& lock) {
  std::vector<std::string> missing;
  for (const auto& [path, directory] : directories_) {
    if (directory.watch < 0) missing.push_back(path);
  }
  if (missing.empty() || Clock::now() < retry_at_) return missing.empty();
  retry_at_ = Clock::now() + kRetryInterval;
  if (!inotify_) inotify_.reset(::inotify_init1(IN_CLOEXEC | IN_NONBLOCK));
  bool complete = true;
  for (const std::string& path : missing) {
    lock.unlock();  // a hung mount must not block the callers of watch() and unwatch()
    // In the other order, a directory that is created in between would be reported as changed
    // before its watch begins.
    const bool readable = ::access(path.c_str(), R_OK) == 0;
    const int watch = ::inotify_add_watch(inotify_.get(), path.c_str(), kEvents | IN_ONLYDIR);
    lock.lock();
    const auto directory = directories_.find(path);
    if (directory == directories_.end()) {
      if (watch >= 0) ::inotify_rm_watch(inotify_.get(), watch);
      continue;
    }
    directory->second.watch = watch;
    // If the kernel's limits prevent a watch, the handler polls the directory in this way.
    if (watch >= 0 || readable) directory->second.any_changed = true;
    complete = complete && watch >= 0;
  }
  return complete;
}

void DirectoryWatcher::read_events() {
  constexpr int kMaxReads = 64;
  std::array<char, 16384> buffer;
  for (int reads = 0; inotify_ && reads < kMaxReads; ++reads) {
    const ssize_t size = ::read(inotify_.get(), buffer.data(), buffer.size());
    if (size <= 0) return;
    for (const char* next = buffer.data(); next < buffer.data() + size;) {
      inotify_event event;
      std::memcpy(&event, next, sizeof event);
      const char* name = next + sizeof event;
      next = name + event.len;
      for (auto& [path, directory] : directories_) {
        if ((event.mask & IN_Q_OVERFLOW) != 0) directory.any_changed = true;
        if (directory.watch < 0 || directory.watch != event.wd) continue;
        if (event.len > 0) directory.changed.insert(name);
        if ((event.mask & IN_MOVE_SELF) != 0) ::inotify_rm_watch(inotify_.get(), event.wd);
        if ((event.mask & (IN_IGNORED | IN_MOVE_SELF)) != 0) directory.watch = -1;
      }
    }
  }
}

bool DirectoryWatcher::has_changes() const {
  return std::ranges::any_of(directories_, [](const auto& entry) {
    return entry.second.any_changed || !entry.second.changed.empty();
  });
}

void DirectoryWatcher::deliver() {
  std::map<std::string, std::set<std::string>> changes;
  {
    const std::lock_guard lock(mutex_);
    for (auto& [path, directory] : directories_) {
      auto names = std::exchange(directory.changed, {});
      if (std::exchange(directory.any_changed, false)) {
        changes[path] = {};
      } else if (!names.empty()) {
        changes[path] = std::move(names);
      }
    }
  }
  for (const auto& [path, names] : changes) handler_(path, names);
}

}  // namespace clusterd
