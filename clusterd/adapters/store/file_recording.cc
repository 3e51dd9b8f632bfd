#include "clusterd/adapters/store/file_recording.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cinttypes>
#include <cstdio>
#include <optional>
#include <utility>

namespace clusterd::store {
namespace {

// Points to the flag that shows the signal handler whether all data has been written.
std::atomic<const std::atomic<bool>*> idle_flag{nullptr};

// Uses only async-signal-safe functions (signal-safety(7)).
extern "C" void wait_until_written(int signal) {
  const std::atomic<bool>* written = idle_flag.load();
  const timespec millisecond{0, 1000000};
  for (int i = 0; i < 200 && written != nullptr && !written->load(); ++i) {
    ::nanosleep(&millisecond, nullptr);
  }
  ::raise(signal);  // delivered after the return, with its default action
}

constexpr std::array kCrashes = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL};

std::string file_name(std::uint64_t number) {
  return fmt::format("{:08}.rec", number);
}

std::optional<std::uint64_t> number_of(const std::string& name) {
  std::uint64_t number = 0;
  if (std::sscanf(name.c_str(), "%" SCNu64, &number) != 1) return std::nullopt;
  if (file_name(number) != name) return std::nullopt;
  return number;
}

}  // namespace

FileRecording::FileRecording(std::string folder, FileRecordingOptions options)
    : folder_(std::move(folder)), options_(std::move(options)) {
  worker_ = std::thread([this] { run(); });
}

FileRecording::~FileRecording() {
  const std::atomic<bool>* own = &idle_;
  idle_flag.compare_exchange_strong(own, nullptr);
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_one();
  worker_.join();
}

void FileRecording::flush_on_crash() {
  idle_flag = &idle_;
  struct sigaction action {};
  action.sa_handler = wait_until_written;
  action.sa_flags = static_cast<int>(SA_RESETHAND);
  for (const int signal : kCrashes) ::sigaction(signal, &action, nullptr);
}

// ---- The main loop's side ----

Recording::State FileRecording::state() const {
  if (stopped_) return State::stopped;
  return in_segment_ >= segment_events_ ? State::segment_full : State::open;
}

void FileRecording::begin(std::string bytes) {
  in_segment_ = 0;
  // The checkpoints of a large cluster must not outweigh its events.
  segment_events_ = std::max<std::uint64_t>(options_.limit / kSegments, bytes.size());
  add(Chunk{true, std::move(bytes)});
}

void FileRecording::append(std::string_view bytes) {
  in_segment_ += bytes.size();
  add(Chunk{false, std::string(bytes)});
}

void FileRecording::add(Chunk chunk) {
  // A segment has a checkpoint, as many bytes of events, and one more event. Two of them must fit.
  capacity_ = std::max<std::uint64_t>(capacity_, 6 * chunk.bytes.size());
  bool fits = false;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    fits = pending_bytes_ + chunk.bytes.size() <= capacity_ / 2;
    if (fits) {
      pending_bytes_ += chunk.bytes.size();
      idle_ = false;
      if (pending_.empty()) changed_.notify_one();
      if (pending_.empty() || chunk.begins) {
        pending_.push_back(std::move(chunk));
      } else {
        pending_.back().bytes += chunk.bytes;
      }
    }
  }
  if (!fits) fail("the disk is too slow");
}

void FileRecording::stop(const std::string& why) {
  stopped_ = true;
  if (!std::exchange(ended_, true) && options_.log) {
    options_.log("Recording for replay has stopped until clusterd restarts: " + why);
  }
}

void FileRecording::pause(const std::string& why) {
  if (!stopped_.exchange(true) && options_.log)
    options_.log("Recording for replay is paused: " + why);
}

void FileRecording::fail(const std::string& why) {
  retry_at_ = std::chrono::steady_clock::now() + std::chrono::minutes(1);
  pause(why);
}

void FileRecording::resume() {
  if (!stopped_ || ended_ || std::chrono::steady_clock::now() < retry_at_.load()) return;
  in_segment_ = segment_events_;
  stopped_ = false;
  if (options_.log) options_.log("Recording for replay continues");
}

// ---- The worker thread ----

void FileRecording::run() {
  bool failed = false;
  std::unique_lock<std::mutex> lock(mutex_);
  while (true) {
    changed_.wait(lock, [this] { return stopping_ || !pending_.empty(); });
    if (pending_.empty()) return;
    std::deque<Chunk> batch = std::exchange(pending_, {});
    pending_bytes_ = 0;
    lock.unlock();
    for (const Chunk& chunk : batch) {
      if (failed && !chunk.begins) continue;
      const Status status = write(chunk);
      failed = !status;
      if (failed) fail(status.error().message);
    }
    lock.lock();
    if (pending_.empty()) idle_ = true;
  }
}

Status FileRecording::scan_folder() {
  if (::mkdir(folder_.c_str(), 0700) != 0 && errno != EEXIST) {
    return system_error(folder_ + " cannot be created", errno);
  }
  const auto names = list_directory(folder_);
  if (!names) return names.error();
  for (const std::string& name : names.value()) {
    const auto number = number_of(name);
    struct stat info {};
    if (!number || ::stat(path(*number).c_str(), &info) != 0) continue;
    sizes_[*number] = static_cast<std::uint64_t>(info.st_size);
    total_ += sizes_[*number];
  }
  scanned_ = true;
  return ok_status();
}

// Deletes the oldest segments, but never the newest one, which is being written.
Status FileRecording::make_room(std::uint64_t bytes) {
  while (total_ + bytes > capacity_ && sizes_.size() > 1) {
    const auto oldest = sizes_.begin();
    if (::unlink(path(oldest->first).c_str()) != 0 && errno != ENOENT) {
      return system_error(path(oldest->first) + " cannot be removed", errno);
    }
    total_ -= oldest->second;
    sizes_.erase(oldest);
  }
  return ok_status();
}

Status FileRecording::write(const Chunk& chunk) {
  if (!scanned_) {
    if (Status status = scan_folder(); !status) return status;
  }
  if (chunk.begins) {
    const std::uint64_t number = sizes_.empty() ? 1 : sizes_.rbegin()->first + 1;
    auto file = File::open(path(number), O_WRONLY | O_CREAT | O_EXCL);
    if (!file) return file.error();
    file_ = std::move(file).value();
    sizes_[number] = 0;
  }
  if (Status status = make_room(chunk.bytes.size()); !status) return status;
  std::uint64_t& size = sizes_.rbegin()->second;
  if (Status status = file_.write_at(size, chunk.bytes); !status) {
    // A segment without its whole checkpoint would end a replay.
    if (chunk.begins && ::unlink(path(sizes_.rbegin()->first).c_str()) == 0) {
      sizes_.erase(std::prev(sizes_.end()));
    }
    return status;
  }
  size += chunk.bytes.size();
  total_ += chunk.bytes.size();
  return ok_status();
}

std::string FileRecording::path(std::uint64_t number) const {
  return folder_ + "/" + file_name(number);
}

}  // namespace clusterd::store
