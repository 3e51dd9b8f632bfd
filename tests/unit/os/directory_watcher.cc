#include "clusterd/os/directory_watcher.h"

#include <condition_variable>
#include <filesystem>
#include <fstream>

#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace directory_watcher_test {

using namespace clusterd;
using namespace std::chrono_literals;

namespace {

struct Watched {
  test::TemporaryFolder folder;
  const std::string path = folder.path + "/watched";
  std::mutex mutex;
  std::mutex handler_gate;  // the handler blocks while the test holds it
  std::condition_variable called;
  std::set<std::string> seen;  // "*": any file
  DirectoryWatcher watcher{1ms, [this](const std::string&, const std::set<std::string>& names) {
                             std::unique_lock lock(mutex);
                             seen.insert(names.begin(), names.end());
                             if (names.empty()) seen.insert("*");
                             called.notify_all();
                             lock.unlock();
                             const std::lock_guard gate(handler_gate);
                           }};

  bool reports(const std::string& name) {
    std::unique_lock lock(mutex);
    return called.wait_for(lock, 30s, [&] { return seen.erase(name) != 0; });
  }
};

}  // namespace

TEST_CASE_METHOD(Watched, "directory watcher: it follows a directory that is created again") {
  watcher.watch(path);
  for (const char* name : {"first", "second"}) {
    std::filesystem::create_directory(path);
    REQUIRE(reports("*"));
    std::ofstream(folder.path + "/draft") << "text";
    std::filesystem::rename(folder.path + "/draft", path + "/" + name);
    CHECK(reports(name));
    std::filesystem::remove_all(path);
  }
}

TEST_CASE_METHOD(Watched, "directory watcher: dropped events are reported as any change") {
  std::size_t queue_size = 0;
  REQUIRE(std::ifstream("/proc/sys/fs/inotify/max_queued_events") >> queue_size);
  std::filesystem::create_directory(path);
  std::ofstream files[] = {std::ofstream(path + "/a"), std::ofstream(path + "/b")};
  {
    const std::lock_guard gate(handler_gate);
    watcher.watch(path);
    REQUIRE(reports("*"));
    // The kernel merges consecutive events of one file.
    for (std::size_t i = 0; i <= queue_size; ++i) files[i % 2] << "x" << std::flush;
  }
  CHECK(reports("*"));
}

}  // namespace directory_watcher_test
