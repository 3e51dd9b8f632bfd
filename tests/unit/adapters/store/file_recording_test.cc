// Tests the segment files of a FileRecording.
#include "clusterd/adapters/store/file_recording.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <memory>

#include "tests/support/catch.h"
#include "tests/unit/adapters/store/store_fixture.h"

namespace file_recording_test {

using namespace clusterd;
using namespace clusterd::store;
using namespace clusterd::store_test;

namespace {

constexpr std::uint64_t kLimit = 64 * 1024;

struct Lines {
  std::mutex mutex;
  std::vector<std::string> lines;
};

class RecordingBench {
 public:
  explicit RecordingBench(std::uint64_t limit = kLimit) : limit_(limit) { open(); }

  void open() {
    FileRecordingOptions options;
    options.limit = limit_;
    options.log = [this](const std::string& line) {
      const std::lock_guard<std::mutex> lock(logged_.mutex);
      logged_.lines.push_back(line);
    };
    recording = std::make_unique<FileRecording>(folder(), std::move(options));
  }
  // Waits until all data is written.
  void close() { recording.reset(); }
  [[nodiscard]] std::string folder() const { return parent_.path + "/recording"; }
  std::vector<std::string> logged() {
    const std::lock_guard<std::mutex> lock(logged_.mutex);
    return logged_.lines;
  }
  // Returns the content of each file, by name.
  [[nodiscard]] std::map<std::string, std::string> files() const {
    std::map<std::string, std::string> found;
    for (const auto& entry : std::filesystem::directory_iterator(folder())) {
      std::ifstream in(entry.path(), std::ios::binary);
      found[entry.path().filename()] = {std::istreambuf_iterator<char>(in), {}};
    }
    return found;
  }
  [[nodiscard]] std::uint64_t size() const {
    std::uint64_t sum = 0;
    for (const auto& [name, bytes] : files()) sum += bytes.size();
    return sum;
  }

  std::unique_ptr<FileRecording> recording;

 private:
  const std::uint64_t limit_;
  TemporaryFolder parent_;
  Lines logged_;
};

unsigned mode_of(const std::string& path) {
  struct stat info {};
  REQUIRE(::stat(path.c_str(), &info) == 0);
  return info.st_mode & 0777U;
}

}  // namespace

TEST_CASE("file recording: only the owner can read the segments") {
  RecordingBench bench;
  bench.recording->begin("head");
  bench.recording->append("one");
  bench.recording->append("two");
  bench.close();
  CHECK(bench.files() == std::map<std::string, std::string>{{"00000001.rec", "headonetwo"}});
  CHECK(mode_of(bench.folder()) == 0700U);
  CHECK(mode_of(bench.folder() + "/00000001.rec") == 0600U);
  CHECK(bench.logged().empty());
}

TEST_CASE("file recording: the oldest segments are deleted to stay within the limit") {
  RecordingBench bench;
  constexpr std::size_t kRounds = 30;
  for (std::size_t round = 1; round <= kRounds; ++round) {
    bench.recording->begin("head " + std::to_string(round));
    while (bench.recording->state() == Recording::State::open) {
      bench.recording->append(std::string(100, 'x'));
    }
    CHECK(bench.recording->state() == Recording::State::segment_full);
    bench.close();
    CHECK(bench.size() <= kLimit);
    bench.open();
  }
  bench.close();
  // The newest segments remain and keep their numbers.
  const auto files = bench.files();
  CHECK(bench.size() > kLimit / 2);
  CHECK(files.size() >= FileRecording::kSegments - 1);
  CHECK(files.rbegin()->first == "00000030.rec");
  CHECK(files.rbegin()->second.starts_with("head 30"));
  CHECK(bench.logged().empty());
}

TEST_CASE("file recording: a restarted daemon continues with the next segment number") {
  RecordingBench bench;
  bench.recording->begin("first");
  bench.close();
  bench.open();
  bench.recording->begin("second");
  bench.close();
  CHECK(bench.files() ==
        std::map<std::string, std::string>{{"00000001.rec", "first"}, {"00000002.rec", "second"}});
}

TEST_CASE("file recording: a write error stops it and is logged once") {
  RecordingBench bench;
  std::ofstream(bench.folder()) << "a file where the folder should be";
  bench.recording->begin("head");
  bench.recording->append("one");
  bench.close();
  REQUIRE(bench.logged().size() == 1);
  CHECK(bench.logged()[0].find(bench.folder()) != std::string::npos);
}

TEST_CASE("file recording: it continues with a new segment after a pause, but not after a stop") {
  RecordingBench bench;
  bench.recording->begin("first");
  bench.recording->pause("full");
  CHECK(bench.recording->state() == Recording::State::stopped);
  bench.recording->resume();
  CHECK(bench.recording->state() == Recording::State::segment_full);
  bench.recording->begin("second");
  CHECK(bench.recording->state() == Recording::State::open);
  bench.recording->stop("too large");
  bench.recording->resume();
  CHECK(bench.recording->state() == Recording::State::stopped);
  bench.close();
  CHECK(bench.files().at("00000002.rec") == "second");
}

TEST_CASE("file recording: a state larger than the limit is recorded with its events") {
  RecordingBench bench;
  const std::string head(kLimit + 1, 'x');
  bench.recording->begin(head);
  bench.recording->append(std::string(kLimit, 'e'));
  CHECK(bench.recording->state() == Recording::State::open);
  bench.recording->append("e");
  CHECK(bench.recording->state() == Recording::State::segment_full);
  bench.close();
  CHECK(bench.logged().empty());
  CHECK(bench.files().at("00000001.rec").size() == 2 * head.size());
}

TEST_CASE("file recording: the last event before a crash is written") {
  RecordingBench bench;
  bench.close();
  const int signal = GENERATE(SIGABRT, SIGSEGV);
  const pid_t child = ::fork();
  REQUIRE(child >= 0);
  if (child == 0) {
    FileRecording recording(bench.folder(), {});
    recording.flush_on_crash();
    recording.begin("head");
    for (int i = 0; i < 1000; ++i) recording.append(".");
    recording.append("the last event");
    ::raise(signal);
    ::_exit(0);
  }
  int status = 0;
  REQUIRE(::waitpid(child, &status, 0) == child);
  CHECK(WIFSIGNALED(status));
  CHECK(WTERMSIG(status) == signal);
  CHECK(bench.files().at("00000001.rec").ends_with("the last event"));
}

}  // namespace file_recording_test
