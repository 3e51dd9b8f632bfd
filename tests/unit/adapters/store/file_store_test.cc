// FileStore in ordinary use, and when the disk fails.
#include "clusterd/adapters/store/file_store.h"

#include <sys/stat.h>

#include <atomic>
#include <thread>

#include "tests/support/catch.h"
#include "tests/unit/adapters/store/store_fixture.h"

namespace file_store_test {

using namespace clusterd;
using namespace clusterd::store;
using namespace clusterd::store_test;

TEST_CASE("store: a new directory is private and remains blank") {
  const TemporaryFolder parent;
  const std::string folder = parent.path + "/state";
  CHECK(loaded(folder).condition == StoreCondition::blank);
  struct stat info {};
  REQUIRE(::stat(folder.c_str(), &info) == 0);
  CHECK((info.st_mode & 0777) == 0700);
  CHECK(loaded(folder).condition == StoreCondition::blank);
}

TEST_CASE("store: a directory that cannot be created is an error") {
  const TemporaryFolder parent;
  std::ofstream(parent.path + "/file") << "x";
  SyncSink sink;
  FileStore nowhere(parent.path + "/missing/state", sink);
  CHECK_FALSE(nowhere.load().ok());
  FileStore file(parent.path + "/file", sink);
  CHECK_FALSE(file.load().ok());
}

TEST_CASE("store: a compaction does not block, and keeps the records after its snapshot") {
  const TemporaryFolder folder;
  SyncSink sink;
  std::mutex disk;
  FileStoreOptions options;
  options.sync_data = [&](int fd) {
    const std::lock_guard<std::mutex> available(disk);
    return ::fdatasync(fd);
  };
  {
    FileStore store(folder.path, sink, options);
    REQUIRE(store.load().ok());
    REQUIRE(store.install("old", {}).ok());
    std::unique_lock<std::mutex> hung(disk);
    REQUIRE(store.append("a").ok());
    REQUIRE(store.append("b").ok());
    store.sync(LogIndex(2));
    REQUIRE(store.compact("after a", {"b"}).ok());
    REQUIRE(store.append("c").ok());
    store.sync(LogIndex(3));
    hung.unlock();
    REQUIRE(sink.wait(LogIndex(3)).ok);
    REQUIRE(store.append("d").ok());
    store.sync(LogIndex(4));
    REQUIRE(sink.wait(LogIndex(4)).ok);
  }
  CHECK_FALSE(std::filesystem::exists(folder.path + "/" + log_name(StoreGeneration(1))));
  const StoredState state = loaded(folder.path);
  CHECK(state.snapshot == "after a");
  CHECK(state.records == std::vector<std::string>{"b", "c", "d"});
}

TEST_CASE("store: an install replaces a compaction that is in progress") {
  const TemporaryFolder folder;
  SyncSink sink;
  {
    FileStore store(folder.path, sink);
    REQUIRE(store.load().ok());
    REQUIRE(store.install("old", {}).ok());
    REQUIRE(store.compact("compacted", {"a"}).ok());
    REQUIRE(store.install("received", {}).ok());
  }
  const StoredState state = loaded(folder.path);
  CHECK(state.snapshot == "received");
  CHECK(state.records.empty());
}

TEST_CASE("store: nothing is written if what must precede it cannot be written (R23)") {
  const TemporaryFolder folder;
  SyncSink sink;
  bool writable = true;
  FileStoreOptions options;
  options.before_write = [&]() -> Status {
    if (!writable) return Error{"read-only file system"};
    return ok_status();
  };
  {
    FileStore store(folder.path, sink, options);
    REQUIRE(store.load().ok());
    REQUIRE(store.install("old", {}).ok());
    writable = false;
    SECTION("a record") {
      REQUIRE(store.append("a").ok());
      store.sync(LogIndex(1));
      CHECK_FALSE(sink.wait(LogIndex(1)).ok);
    }
    SECTION("a snapshot") {
      CHECK_FALSE(store.install("new", {}).ok());
    }
    SECTION("a compaction") {
      REQUIRE(store.compact("new", {}).ok());
      store.sync(LogIndex(1));
      CHECK_FALSE(sink.wait(LogIndex(1)).ok);
    }
  }
  const StoredState state = loaded(folder.path);
  CHECK(state.snapshot == "old");
  CHECK(state.records.empty());
}

TEST_CASE("store: the snapshot and the synced records are loaded again in order") {
  const TemporaryFolder folder;
  SyncSink sink;
  {
    FileStore store(folder.path, sink);
    REQUIRE(store.load().ok());
    REQUIRE_FALSE(store.append("too early").ok());
    REQUIRE(store.install("snapshot", {}).ok());
    REQUIRE(store.append("a").ok());
    REQUIRE(store.append(std::string(100000, 'b')).ok());
    store.sync(LogIndex(2));
    REQUIRE(sink.wait(LogIndex(2)).ok);
  }
  {
    FileStore store(folder.path, sink);
    auto state = store.load();
    REQUIRE(state.ok());
    CHECK(state.value().condition == StoreCondition::intact);
    CHECK(state.value().snapshot == "snapshot");
    CHECK(state.value().records == std::vector<std::string>{"a", std::string(100000, 'b')});
    REQUIRE(store.append("c").ok());
    store.sync(LogIndex(3));
    REQUIRE(sink.wait(LogIndex(3)).ok);
  }
  CHECK(loaded(folder.path).records.size() == 3);
}

TEST_CASE("store: an install replaces snapshot and log, and leaves no other file") {
  const TemporaryFolder folder;
  SyncSink sink;
  FileStore store(folder.path, sink);
  REQUIRE(store.load().ok());
  for (int i = 0; i < 5; ++i) {
    REQUIRE(store.install("snapshot " + std::to_string(i), {}).ok());
    REQUIRE(store.append("record").ok());
    store.sync(LogIndex(static_cast<std::uint64_t>(i) + 1));
  }
  REQUIRE(sink.wait(LogIndex(5)).ok);
  CHECK(read_files(folder.path).size() == 3);
  const StoredState state = loaded(folder.path);
  CHECK(state.snapshot == "snapshot 4");
  CHECK(state.records == std::vector<std::string>{"record"});
}

TEST_CASE("store: the reply to an install follows the replies to all earlier syncs") {
  const TemporaryFolder folder;
  SyncSink sink;
  FileStore store(folder.path, sink);
  REQUIRE(store.load().ok());
  REQUIRE(store.install("of this node alone", {}).ok());
  REQUIRE(store.append("a local record").ok());
  store.sync(LogIndex(150));
  REQUIRE(store.install("of the others", LogIndex(110)).ok());
  CHECK(sink.count() == 2);
  CHECK(sink.newest() == LogIndex(110));
}

TEST_CASE("store: a state that was moved aside is kept, and the next load reports state_lost") {
  const TemporaryFolder folder;
  {
    SyncSink sink;
    FileStore store(folder.path, sink);
    REQUIRE(store.load().ok());
    REQUIRE(store.install("as it was written", {}).ok());
    REQUIRE(store.append("record").ok());
    REQUIRE(store.move_aside("as it was in memory").ok());
    CHECK_FALSE(store.append("another").ok());
    CHECK_FALSE(store.install("another", {}).ok());
  }
  auto files = read_files(folder.path);
  CHECK(files["state.diverged"] == "as it was in memory");
  CHECK(files["snapshot.diverged"].find("as it was written") != std::string::npos);
  CHECK(files.contains("log.diverged"));

  SyncSink sink;
  FileStore next(folder.path, sink);
  auto found = next.load();
  REQUIRE(found.ok());
  CHECK(found.value().condition == StoreCondition::state_lost);
  REQUIRE(next.install("of the others", {}).ok());
  CHECK(loaded(folder.path).snapshot == "of the others");
}

TEST_CASE("store: a sync without new records gets a reply") {
  const TemporaryFolder folder;
  SyncSink sink;
  FileStore store(folder.path, sink);
  REQUIRE(store.load().ok());
  store.sync(LogIndex(1));
  CHECK(sink.wait(LogIndex(1)).ok);
  REQUIRE(store.install("", {}).ok());
  store.sync(LogIndex(2));
  CHECK(sink.wait(LogIndex(2)).ok);
}

TEST_CASE("store: append does not wait for a hung disk, and waiting syncs are combined") {
  const TemporaryFolder folder;
  SyncSink sink;
  std::atomic<bool> hang{false};
  std::atomic<int> syncs{0};
  FileStoreOptions options;
  options.sync_data = [&](int) {
    ++syncs;
    while (hang) std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return 0;
  };
  options.position_delay = Duration(3600000);
  FileStore store(folder.path, sink, options);
  REQUIRE(store.load().ok());
  REQUIRE(store.install("s", {}).ok());
  hang = true;
  syncs = 0;
  REQUIRE(store.append("r").ok());
  store.sync(LogIndex(1));
  while (syncs == 0) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  for (std::uint64_t i = 2; i <= 100; ++i) {
    REQUIRE(store.append("r").ok());
    store.sync(LogIndex(i));
  }
  CHECK(sink.count() == 0);
  hang = false;
  REQUIRE(sink.wait(LogIndex(100)).ok);
  CHECK(syncs == 2);
  CHECK(sink.count() == 2);
}

TEST_CASE("store: recording the acknowledged position adds no sync before a reply") {
  const TemporaryFolder folder;
  SyncSink sink;
  std::atomic<int> syncs{0};
  FileStoreOptions options;
  options.sync_data = [&](int fd) {
    ++syncs;
    return ::fdatasync(fd);
  };
  options.position_delay = Duration(3600000);
  {
    FileStore store(folder.path, sink, options);
    REQUIRE(store.load().ok());
    REQUIRE(store.install("s", {}).ok());
    syncs = 0;
    for (std::uint64_t i = 1; i <= 20; ++i) {
      REQUIRE(store.append("r").ok());
      store.sync(LogIndex(i));
      REQUIRE(sink.wait(LogIndex(i)).ok);
    }
    CHECK(syncs == 20);
  }
  CHECK(syncs == 21);  // the destructor syncs the last position
  // That position is on disk, so the loss of the last record is not mistaken for a torn tail.
  Files files = read_files(folder.path);
  std::string& log = files[log_name(StoreGeneration(1))];
  log.resize(log.size() - kFrameHeader - 1);
  write_files(folder.path, files);
  CHECK(loaded(folder.path).condition == StoreCondition::state_lost);
}

TEST_CASE("store: the acknowledged position is synced after an idle period") {
  const TemporaryFolder folder;
  SyncSink sink;
  std::atomic<int> syncs{0};
  FileStoreOptions options;
  options.sync_data = [&](int fd) {
    ++syncs;
    return ::fdatasync(fd);
  };
  options.position_delay = Duration(1);
  FileStore store(folder.path, sink, options);
  REQUIRE(store.load().ok());
  REQUIRE(store.install("s", {}).ok());
  syncs = 0;
  REQUIRE(store.append("r").ok());
  store.sync(LogIndex(1));
  REQUIRE(sink.wait(LogIndex(1)).ok);
  for (int i = 0; i < 5000 && syncs < 2; ++i) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  CHECK(syncs == 2);
}

TEST_CASE("store: a failed fsync is final for syncs, appends and installs") {
  const TemporaryFolder folder;
  SyncSink sink;
  std::atomic<bool> broken{false};
  FileStoreOptions options;
  options.sync_data = [&](int fd) {
    if (!broken) return ::fdatasync(fd);
    errno = EIO;
    return -1;
  };
  FileStore store(folder.path, sink, options);
  REQUIRE(store.load().ok());
  REQUIRE(store.install("s", {}).ok());
  broken = true;
  REQUIRE(store.append("r").ok());
  store.sync(LogIndex(1));
  const StoreSynced reply = sink.wait(LogIndex(1));
  CHECK_FALSE(reply.ok);
  CHECK(reply.problem.find("durable") != std::string::npos);
  broken = false;  // the kernel reports the error only once, but the store must remember it
  store.sync(LogIndex(2));
  CHECK_FALSE(sink.wait(LogIndex(2)).ok);
  CHECK_FALSE(store.append("r").ok());
  CHECK_FALSE(store.install("s2", {}).ok());
  CHECK(loaded(folder.path).snapshot == "s");
}

TEST_CASE("store: a failed install leaves the state before it, and is final") {
  const TemporaryFolder folder;
  SyncSink sink;
  std::atomic<int> good{1000};
  FileStoreOptions options;
  options.sync_data = [&](int fd) {
    if (good-- > 0) return ::fdatasync(fd);
    errno = EIO;
    return -1;
  };
  FileStore store(folder.path, sink, options);
  REQUIRE(store.load().ok());
  REQUIRE(store.install("s", {}).ok());
  REQUIRE(store.append("r").ok());
  store.sync(LogIndex(1));
  REQUIRE(sink.wait(LogIndex(1)).ok);
  good = 1;  // the new log still works, the new snapshot does not
  CHECK_FALSE(store.install("s2", {}).ok());
  CHECK_FALSE(store.append("r2").ok());
  const StoredState state = loaded(folder.path);
  CHECK(state.condition == StoreCondition::intact);
  CHECK(state.snapshot == "s");
  CHECK(state.records == std::vector<std::string>{"r"});
}

TEST_CASE("store: a trial write detects a full or broken disk, and leaves no file") {
  const TemporaryFolder folder;
  SyncSink sink;
  bool works = true;
  FileStoreOptions options;
  options.sync_data = [&](int fd) {
    if (works) return ::fdatasync(fd);
    errno = ENOSPC;
    return -1;
  };
  FileStore store(folder.path, sink, options);
  REQUIRE(store.load().ok());
  REQUIRE(store.install("s", {}).ok());
  const auto files = read_files(folder.path);
  CHECK(store.try_write(100000).ok());
  works = false;
  CHECK(store.try_write(100000).error().message.find("No space left") != std::string::npos);
  CHECK(read_files(folder.path) == files);
  works = true;
  CHECK(store.append("r").ok());  // a failed trial does not make the store fail
}

TEST_CASE("store: a state that cannot be made durable is loaded with that problem") {
  const TemporaryFolder folder;
  SyncSink sink;
  {
    FileStore earlier(folder.path, sink);
    REQUIRE(earlier.load().ok());
    REQUIRE(earlier.install("s", {}).ok());
  }
  bool works = false;
  FileStoreOptions options;
  options.sync_data = [&](int fd) { return works ? ::fdatasync(fd) : ::fdatasync(-1); };
  FileStore store(folder.path, sink, options);
  const StoredState broken = store.load().value();
  CHECK(broken.snapshot == "s");
  CHECK_FALSE(broken.write_problem.empty());
  CHECK_FALSE(store.append("r").ok());
  works = true;
  CHECK(store.load().value().write_problem.empty());
}

TEST_CASE("store: an install concurrent with syncs loses nothing and replies to all of them") {
  const TemporaryFolder folder;
  SyncSink sink;
  {
    FileStore store(folder.path, sink);
    REQUIRE(store.load().ok());
    std::uint64_t index = 0;
    for (int round = 0; round < 20; ++round) {
      REQUIRE(store.install("upto " + std::to_string(index), {}).ok());
      REQUIRE(sink.newest() == LogIndex(index));
      for (int i = 0; i < 20; ++i) {
        REQUIRE(store.append(std::to_string(++index)).ok());
        store.sync(LogIndex(index));
      }
    }
    REQUIRE(sink.wait(LogIndex(index)).ok);
  }
  const StoredState state = loaded(folder.path);
  CHECK(state.snapshot == "upto 380");
  REQUIRE(state.records.size() == 20);
  CHECK(state.records.front() == "381");
  CHECK(state.records.back() == "400");
}

}  // namespace file_store_test
