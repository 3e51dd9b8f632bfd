// Helpers for the tests of FileStore.
#pragma once

#include <stdlib.h>

#include <chrono>
#include <condition_variable>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "clusterd/adapters/store/file_store.h"
#include "tests/support/catch.h"
#include "tests/support/temporary_folder.h"

namespace clusterd::store_test {

// A directory in memory, because these tests load thousands of times and need no real flush.
struct TemporaryFolder : test::TemporaryFolder {
  TemporaryFolder()
      : test::TemporaryFolder(std::filesystem::is_directory("/dev/shm") ? "/dev/shm" : "/tmp") {}
};

class SyncSink final : public Sink<StoreEvent> {
 public:
  // Waits for the reply that covers `upto`, and returns it.
  StoreSynced wait(LogIndex upto) {
    std::unique_lock<std::mutex> lock(mutex_);
    const bool came = changed_.wait_for(lock, std::chrono::seconds(20), [&] {
      return !replies_.empty() && replies_.back().upto >= upto;
    });
    REQUIRE(came);
    return replies_.back();
  }
  // Returns the index of the latest reply.
  LogIndex newest() {
    const std::lock_guard<std::mutex> lock(mutex_);
    return replies_.empty() ? LogIndex(0) : replies_.back().upto;
  }
  std::size_t count() {
    const std::lock_guard<std::mutex> lock(mutex_);
    return replies_.size();
  }

 private:
  void on_posted(StoreEvent event) override {
    const std::lock_guard<std::mutex> lock(mutex_);
    replies_.push_back(std::get<StoreSynced>(event));
    changed_.notify_all();
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<StoreSynced> replies_;
};

using Files = std::map<std::string, std::string>;

inline Files read_files(const std::string& folder) {
  Files files;
  for (const auto& entry : std::filesystem::directory_iterator(folder)) {
    std::ifstream in(entry.path(), std::ios::binary);
    files[entry.path().filename()] = std::string(std::istreambuf_iterator<char>(in), {});
  }
  return files;
}

inline void write_files(const std::string& folder, const Files& files) {
  for (const auto& entry : std::filesystem::directory_iterator(folder)) {
    std::filesystem::remove(entry.path());
  }
  for (const auto& [name, bytes] : files) {
    std::ofstream(folder + "/" + name, std::ios::binary) << bytes;
  }
}

inline StoredState loaded(const std::string& folder) {
  SyncSink sink;
  store::FileStore store(folder, sink);
  auto state = store.load();
  REQUIRE(state.ok());
  return std::move(state).value();
}

// The files of a store with a snapshot, acknowledged records, and records that were written but
// never acknowledged.
struct Sample {
  std::vector<std::string> acknowledged = {"first", "", "the third record"};
  std::vector<std::string> torn = {"fourth", "fifth record"};
  std::string log;  // the file name
  Files files;
  std::size_t acknowledged_end = 0;  // offset in the log
};

inline Sample sample() {
  const TemporaryFolder folder;
  Sample made;
  {
    SyncSink sink;
    store::FileStore store(folder.path, sink);
    REQUIRE(store.load().ok());
    REQUIRE(store.install("older snapshot", {}).ok());
    REQUIRE(store.append("of the older").ok());
    REQUIRE(store.install("snapshot text", {}).ok());
    for (const auto& record : made.acknowledged) REQUIRE(store.append(record).ok());
    store.sync(LogIndex(3));
    REQUIRE(sink.wait(LogIndex(3)).ok);
  }
  made.files = read_files(folder.path);
  made.log = store::log_name(store::StoreGeneration(2));
  REQUIRE(made.files.contains(made.log));
  auto parsed = store::parse_log(made.files[made.log], store::StoreGeneration(2));
  auto end = std::get<store::LogFile>(parsed).end;
  REQUIRE(end.offset == made.files[made.log].size());
  made.acknowledged_end = made.files[made.log].size();
  for (const auto& record : made.torn) append_frame(made.files[made.log], end, record);
  return made;
}

}  // namespace clusterd::store_test
