// DirectoryWatcher reports changes to the files in a set of directories. It uses inotify on one
// thread, and costs nothing while no file changes.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <thread>

#include "clusterd/os/descriptor.h"
#include "clusterd/os/mailbox.h"

namespace clusterd {

class DirectoryWatcher {
 public:
  // Receives the names of the files in `directory` that were written, created, renamed or deleted.
  // An empty set means that any file may have changed. That is reported when a watch begins, after
  // the kernel has dropped events, and once per second while an existing directory cannot be
  // watched. It runs on the watcher's thread, and may call watch() and unwatch().
  using Handler =
      std::function<void(const std::string& directory, const std::set<std::string>& names)>;

  // The handler is called `delay` after the first change, with all changes until then. A file that
  // is written continuously is therefore reported once per `delay`.
  DirectoryWatcher(std::chrono::milliseconds delay, Handler handler);
  // Waits for a running call of the handler.
  ~DirectoryWatcher();
  DirectoryWatcher(const DirectoryWatcher&) = delete;
  DirectoryWatcher& operator=(const DirectoryWatcher&) = delete;

  // Watches `directory`, without its subdirectories. It need not exist: the watcher then tries
  // again once per second, as it does after the directory was removed. Thread-safe. Cannot fail.
  void watch(const std::string& directory);
  // The handler may still receive changes that were already collected. Thread-safe.
  void unwatch(const std::string& directory);

 private:
  using Clock = std::chrono::steady_clock;
  struct Directory {
    int watch = -1;
    bool any_changed = false;
    std::set<std::string> changed;
  };

  void run();
  // These three require the mutex. add_watches() releases it while it looks up a path, and returns
  // whether every directory is watched.
  bool add_watches(std::unique_lock<std::mutex>& lock);
  void read_events();
  [[nodiscard]] bool has_changes() const;
  void deliver();

  const std::chrono::milliseconds delay_;
  const Handler handler_;
  Descriptor inotify_;
  Wakeup wakeup_;
  std::mutex mutex_;
  std::map<std::string, Directory> directories_;
  Clock::time_point retry_at_;
  bool closing_ = false;
  std::thread thread_;
};

}  // namespace clusterd
