#include "clusterd/adapters/store/file_store.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <utility>
#include <variant>

namespace clusterd::store {
namespace {

constexpr const char* kSnapshot = "snapshot";
constexpr const char* kNewSnapshot = "snapshot.new";
constexpr const char* kTrial = "trial";
constexpr const char* kMarker = "initialised";
constexpr StoreGeneration kFirst{1};

std::optional<StoreGeneration> generation_of(const std::string& name) {
  unsigned long long number = 0;
  if (std::sscanf(name.c_str(), "log-%16llx", &number) != 1) return std::nullopt;
  const StoreGeneration generation(number);
  if (log_name(generation) != name) return std::nullopt;
  return generation;
}

StoredState state_lost(const std::string& problem) {
  StoredState state;
  state.condition = StoreCondition::state_lost;
  state.problem = problem;
  return state;
}

}  // namespace

FileStore::FileStore(std::string folder, Sink<StoreEvent>& sink, FileStoreOptions options)
    : folder_(std::move(folder)), sink_(sink), options_(std::move(options)) {
  worker_ = std::thread([this] { run(); });
}

FileStore::~FileStore() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_one();
  worker_.join();
}

// ---- Loading ----

Result<StoredState> FileStore::load() {
  if (options_.reserve) {
    const std::lock_guard<std::mutex> io(io_);
    borrowed_ += options_.reserve->make_room(0);
  }
  const Status made = make_folder();
  auto folder = scan_folder();
  if (!folder) return made ? folder.error() : made.error();
  Folder found = std::move(folder).value();
  StoredState state = found.marker ? load_initialised(found) : load_unmarked(found);
  if (!made) state.write_problem = made.error().message;
  const std::lock_guard<std::mutex> lock(mutex_);
  newest_ = found.newest;
  return state;
}

Status FileStore::make_folder() const {
  if (::mkdir(folder_.c_str(), 0700) != 0 && errno != EEXIST) {
    return system_error(folder_ + " cannot be created", errno);
  }
  const std::size_t slash = folder_.find_last_of('/');
  const std::string parent = slash == folder_.npos ? "." : folder_.substr(0, slash) + "/";
  return sync_folder(parent);
}

Result<FileStore::Folder> FileStore::scan_folder() const {
  const auto names = list_directory(folder_);
  if (!names) return names.error();
  Folder folder;
  for (const std::string& name : names.value()) {
    if (name == kMarker) folder.marker = true;
    if (const auto generation = generation_of(name)) {
      folder.logs.push_back(name);
      folder.newest = std::max(folder.newest, *generation);
    }
  }
  return folder;
}

// An unreadable file gives state_lost and not an error, so that the daemon starts and can receive
// the state from the other members.
StoredState FileStore::load_initialised(Folder& folder) {
  auto bytes = read_file(path(kSnapshot));
  if (!bytes) return state_lost(bytes.error().message);
  if (!bytes.value()) return state_lost("the snapshot is missing");
  auto parsed = parse_snapshot(*bytes.value());
  if (const auto* damage = std::get_if<Damage>(&parsed)) return state_lost(damage->what);
  auto& snapshot = std::get<SnapshotFile>(parsed);
  folder.newest = std::max(folder.newest, snapshot.generation);

  const std::string name = log_name(snapshot.generation);
  auto log_bytes = read_file(path(name));
  if (!log_bytes) return state_lost(log_bytes.error().message);
  if (!log_bytes.value()) return state_lost("the log " + name + " is missing");
  auto parsed_log = parse_log(*log_bytes.value(), snapshot.generation);
  if (const auto* damage = std::get_if<Damage>(&parsed_log)) return state_lost(damage->what);
  auto& log = std::get<LogFile>(parsed_log);

  // The previous daemon may have died between the rename of the snapshot and its sync.
  Status durable = sync_folder(folder_);
  if (durable) durable = open_log(snapshot.generation, log, *log_bytes.value());
  if (durable) remove_stale_files(folder, name);
  snapshot_bytes_ = snapshot.payload.size();
  StoredState state;
  if (!durable) state.write_problem = durable.error().message;
  state.condition = StoreCondition::intact;
  state.snapshot = std::move(snapshot.payload);
  state.records = std::move(log.records);
  return state;
}

// Without the `initialised` file, the directory is either empty or a crash interrupted the first
// install() before it was acknowledged. Anything more means that the file itself was lost.
StoredState FileStore::load_unmarked(Folder& folder) {
  auto bytes = read_file(path(kSnapshot));
  if (!bytes) return state_lost(bytes.error().message);
  if (bytes.value()) {
    auto parsed = parse_snapshot(*bytes.value());
    const auto* snapshot = std::get_if<SnapshotFile>(&parsed);
    if (snapshot != nullptr) folder.newest = std::max(folder.newest, snapshot->generation);
    auto log = read_file(path(log_name(kFirst)));
    const bool first = snapshot != nullptr && folder.newest == kFirst && log && log.value() &&
                       *log.value() == encode_empty_log(kFirst);
    if (!first) return state_lost("the marker file 'initialised' is missing, but a state exists");
  } else if (folder.newest > kFirst) {
    return state_lost("a log exists without a snapshot or the marker file 'initialised'");
  }
  remove_stale_files(folder, "");
  ::unlink(path(kSnapshot).c_str());
  StoredState blank;
  if (auto status = sync_folder(folder_); !status) blank.write_problem = status.error().message;
  folder.newest = StoreGeneration();
  return blank;
}

// Durably truncates the torn tail, so that no part of it can reappear after new records.
Status FileStore::open_log(StoreGeneration generation, const LogFile& log, std::string_view bytes) {
  auto opened = File::open(path(log_name(generation)), O_RDWR);
  if (!opened) return opened.error();
  const std::lock_guard<std::mutex> io(io_);
  log_ = std::move(opened).value();
  if (auto status = log_.truncate(log.end.offset); !status) return status;
  // Every loaded record is about to count as acknowledged, so it must be durable. The
  // unacknowledged records are written again: if the previous daemon exited after a failed sync,
  // they may exist only in the page cache. Linux marks those pages clean, so a sync alone would not
  // write them.
  const std::string_view unacknowledged =
      bytes.substr(log.acknowledged, log.end.offset - log.acknowledged);
  if (auto status = log_.write_at(log.acknowledged, unacknowledged); !status) return status;
  turn_ = log.turn + 1;
  const std::string position = encode_position(generation, turn_, log.end);
  if (auto status = log_.sync(options_.sync_data); !status) return status;
  if (auto status = log_.write_at(position_offset(turn_), position); !status) return status;
  if (auto status = log_.sync(options_.sync_data); !status) return status;
  written_ = durable_ = allocated_ = log.end.offset;
  open_ = generation;
  const std::lock_guard<std::mutex> lock(mutex_);
  generation_ = generation;
  end_ = log.end;
  return ok_status();
}

void FileStore::remove_stale_files(const Folder& folder, const std::string& keep) const {
  for (const std::string& log : folder.logs) {
    if (log != keep) ::unlink(path(log).c_str());
  }
  ::unlink(path(kNewSnapshot).c_str());
}

Status FileStore::try_write(std::size_t bytes) {
  const std::string trial = path(kTrial);
  const std::lock_guard<std::mutex> io(io_);
  const Status written = write_reserved(trial, std::string(bytes, '\0'));
  if (::unlink(trial.c_str()) != 0 && errno != ENOENT && written.ok()) {
    return system_error(trial + " cannot be removed", errno);
  }
  restore_reserve();
  return written;
}

// ---- The reserve ----

Status FileStore::write_reserved(const std::string& file, std::string_view bytes) {
  if (!options_.reserve) return write_file(file, bytes, options_.sync_data);
  borrowed_ += options_.reserve->make_room(0);
  const auto opened = File::open(file, O_WRONLY | O_CREAT | O_TRUNC);
  if (!opened) return opened.error();
  borrowed_ += options_.reserve->allocate(opened.value(), 0, bytes.size());
  if (auto status = opened.value().write_at(0, bytes); !status) return status;
  return opened.value().sync(options_.sync_data);
}

// Allocates nearly a whole slice at once. Whatever a released slice leaves free goes to the program
// that has filled the file system.
void FileStore::allocate_log(std::uint64_t bytes) {
  constexpr std::uint64_t kStep = SpaceReserve::kSlice - 4 * kLogBlock;
  if (!options_.reserve || written_ + bytes <= allocated_) return;
  allocated_ = written_ + std::max(bytes, kStep);
  borrowed_ += options_.reserve->allocate(log_, written_, allocated_ - written_);
}

void FileStore::restore_reserve() {
  if (options_.reserve) borrowed_ -= options_.reserve->restore(borrowed_);
}

// ---- Writing ----

Status FileStore::append(std::string_view record) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (failure_) return *failure_;
  if (generation_ == StoreGeneration()) return Error{"there is no snapshot to append to"};
  if (record.size() > kMaxRecord) return Error{"the record is larger than any valid message"};
  if (pending_.size() + record.size() > kMaxPending) {
    failure_ = Error{"the disk is too slow: 128 MiB are waiting to be written"};
    return *failure_;
  }
  append_frame(pending_, end_, record);
  return ok_status();
}

void FileStore::sync(LogIndex upto) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    unanswered_ = requested_ = requested_ ? std::max(*requested_, upto) : upto;
  }
  changed_.notify_one();
}

Status FileStore::install(std::string_view snapshot, std::optional<LogIndex> upto) {
  const std::lock_guard<std::mutex> io(io_);
  StoreGeneration generation;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (failure_) return *failure_;
    generation = newest_.next();
  }
  if (auto status = install_files(snapshot, generation, {}, empty_log_end(generation)); !status) {
    fail(status.error().message);
    return status;
  }
  const std::lock_guard<std::mutex> lock(mutex_);
  generation_ = newest_ = generation;
  end_ = empty_log_end(generation);
  pending_.clear();  // the snapshot includes or replaces these records
  compacted_.reset();
  position_late_ = false;
  requested_.reset();
  if (const auto asked = std::exchange(unanswered_, {})) sink_.post(StoreSynced{*asked, true, ""});
  if (upto) sink_.post(StoreSynced{*upto, true, ""});
  return ok_status();
}

Status FileStore::compact(std::string snapshot, const std::vector<std::string>& records) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (failure_) return *failure_;
  if (generation_ == StoreGeneration()) return Error{"there is no snapshot to replace"};
  generation_ = newest_ = newest_.next();
  end_ = empty_log_end(generation_);
  pending_.clear();  // each of these records is in the snapshot or in `records`
  for (const std::string& record : records) append_frame(pending_, end_, record);
  compacted_ = std::move(snapshot);
  changed_.notify_one();
  return ok_status();
}

Status FileStore::move_aside(std::string_view state) {
  const std::lock_guard<std::mutex> io(io_);
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    failure_ = Error{"the state was moved aside"};
    generation_ = StoreGeneration();
  }
  if (auto s = write_file(path("state.diverged"), state, options_.sync_data); !s) return s;
  const std::array<std::pair<std::string, const char*>, 2> moves{
      {{log_name(open_), "log.diverged"}, {kSnapshot, "snapshot.diverged"}}};
  for (const auto& [from, to] : moves) {
    if (::rename(path(from).c_str(), path(to).c_str()) != 0 && errno != ENOENT) {
      return system_error(path(from) + " cannot be moved aside", errno);
    }
  }
  return sync_folder(folder_);
}

// The rename is the commit point: the old snapshot and log are complete before it, and the new ones
// after it. The `initialised` file is written last, so that an interrupted first install loads as
// blank and not as state_lost. The node can then still take part in creating a cluster.
Status FileStore::install_files(std::string_view snapshot, StoreGeneration generation,
                                std::string_view frames, const LogEnd& end) {
  if (auto s = options_.before_write(); !s) return s;
  const std::string log = path(log_name(generation));
  std::string content = encode_empty_log(generation);
  std::uint64_t turn = 1;
  if (!frames.empty()) {
    // The whole file is durable before it is in use, and some of its records are acknowledged.
    const std::string position = encode_position(generation, ++turn, end);
    content.replace(position_offset(turn), position.size(), position).append(frames);
  }
  if (auto s = write_reserved(log, content); !s) return s;
  if (auto s = write_reserved(path(kNewSnapshot), encode_snapshot(generation, snapshot)); !s) {
    return s;
  }
  // The new log's name must be durable before the rename can be.
  if (auto s = sync_folder(folder_); !s) return s;
  if (::rename(path(kNewSnapshot).c_str(), path(kSnapshot).c_str()) != 0) {
    return system_error(path(kSnapshot) + " cannot be replaced", errno);
  }
  if (auto s = sync_folder(folder_); !s) return s;
  if (::access(path(kMarker).c_str(), F_OK) != 0) {
    if (auto s = write_reserved(path(kMarker), "clusterd\n"); !s) return s;
    if (auto s = sync_folder(folder_); !s) return s;
  }
  auto opened = File::open(log, O_RDWR);
  if (!opened) return opened.error();
  log_ = std::move(opened).value();
  written_ = durable_ = allocated_ = content.size();
  snapshot_bytes_ = snapshot.size();
  turn_ = turn;
  if (open_ != StoreGeneration()) ::unlink(path(log_name(open_)).c_str());
  open_ = generation;
  restore_reserve();
  return ok_status();
}

// ---- The worker thread ----

void FileStore::run() {
  std::unique_lock<std::mutex> lock(mutex_);
  const auto due = [this] { return requested_ || compacted_ || stopping_; };
  for (;;) {
    if (position_late_) {
      changed_.wait_for(lock, options_.position_delay, due);
    } else {
      changed_.wait(lock, due);
    }
    if (requested_ || compacted_) {
      Batch batch{std::exchange(requested_, {}), std::exchange(compacted_, {}),
                  std::exchange(pending_, {}), end_, generation_};
      lock.unlock();
      run_batch(std::move(batch));
      lock.lock();
      continue;
    }
    if (position_late_) {
      lock.unlock();
      sync_position();
      lock.lock();
      continue;
    }
    if (stopping_) return;
  }
}

void FileStore::run_batch(Batch batch) {
  const std::lock_guard<std::mutex> io(io_);
  std::optional<Error> failure;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (batch.generation < open_ && !failure_) return;  // install() has already replied
    failure = failure_;
  }
  if (!failure) {
    if (auto status = write_and_sync(batch); !status) {
      failure = status.error();
      fail(failure->message);
    }
  }
  if (!batch.upto) return;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (unanswered_ == batch.upto) unanswered_.reset();
  }
  sink_.post(StoreSynced{*batch.upto, !failure, failure ? failure->message : ""});
}

Status FileStore::write_and_sync(const Batch& batch) {
  if (batch.snapshot) {
    return install_files(*batch.snapshot, batch.generation, batch.bytes, batch.end);
  }
  if (auto status = options_.before_write(); !status) return status;
  if (!log_.is_open()) return ok_status();
  allocate_log(batch.bytes.size());
  if (auto status = log_.write_at(written_, batch.bytes); !status) return status;
  written_ += batch.bytes.size();
  if (written_ == durable_) return ok_status();
  if (auto status = log_.sync(options_.sync_data); !status) return status;
  durable_ = written_;
  const std::string position = encode_position(batch.generation, ++turn_, batch.end);
  if (auto status = log_.write_at(position_offset(turn_), position); !status) return status;
  const std::lock_guard<std::mutex> lock(mutex_);
  position_late_ = true;
  return ok_status();
}

void FileStore::sync_position() {
  const std::lock_guard<std::mutex> io(io_);
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (!position_late_ || failure_) {
      position_late_ = false;
      return;
    }
    position_late_ = false;
  }
  if (auto status = log_.sync(options_.sync_data); !status) fail(status.error().message);
}

void FileStore::fail(const std::string& problem) {
  const std::lock_guard<std::mutex> lock(mutex_);
  if (!failure_) failure_ = Error{problem};
}

}  // namespace clusterd::store
