#include "clusterd/site/journal/files/delta_log.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <set>
#include <utility>

#include "clusterd/base/fields.h"
#include "clusterd/base/frames.h"
#include "clusterd/base/serialize.h"
#include "clusterd/model/limits.h"
#include "clusterd/os/trusted_path.h"
#include "clusterd/site/journal/rules/disk_steps.h"

namespace clusterd::site {
namespace {

constexpr std::uint64_t kFileOverhead = 4096;  // bytes that each delta counts beyond its parts
constexpr std::uint32_t kMaxTrailer = 4 * kMaxPackedFirmware + 2 * limits::kDomainXml;
constexpr std::uint64_t kExtentOverhead = 128;  // bytes of a node in a map of changes
constexpr Duration kUploadSyncPeriod{1000};

using Trailer = std::pair<PointRecord, PointFiles>;

struct UploadNote {
  Upload upload;
  std::uint64_t length = 0;  // with `unpacked`, as in PointRecord
  std::uint64_t unpacked = 0;

  CLUSTERD_FIELDS(s.upload, s.length, s.unpacked);
};

// The checksum covers `number`, so a file is valid only under its own name.
template <class T>
std::string frame_of(const T& value, std::uint64_t number) {
  SizedSink sink;
  write(sink, value);
  std::string frame;
  FrameEnd end{0, Digest(number)};
  append_frame(frame, end, std::move(sink).take());
  return frame;
}

template <class T>
std::optional<T> value_of_frame(std::string_view frame, std::uint64_t number) {
  FrameEnd end{0, Digest(number)};
  const auto payload = next_frame(frame, end);
  return payload ? from_bytes<T>(*payload, Layout::sized) : std::nullopt;
}

// Any struct of a record that begins with a text. The sized layout skips its other members.
struct NamedPart {
  std::string name;

  CLUSTERD_FIELDS(s.name);
};

// The start of a ReplicaRecord, up to the number with which its `files` begin.
struct RecordStart {
  std::uint64_t term = 0;
  ClusterTime since;
  std::map<std::string, NamedPart> claims;
  std::uint64_t applied = 0;
  std::uint64_t touched = 0;
  NamedPart base;
  std::uint32_t files = 0;

  CLUSTERD_FIELDS(s.term, s.since, s.claims, s.applied, s.touched, s.base, s.files);
};

// Before 0.1.0, that number counted the kinds of firmware. Since then it is the size of a struct,
// which is larger. Such a record may decode without an error, but with wrong values.
bool is_unreleased(std::string_view frame) {
  constexpr std::uint32_t kFirmwareKinds = 4;
  const auto start = value_of_frame<RecordStart>(frame, 0);
  return start && start->files <= kFirmwareKinds;
}

std::string delta_path(const std::string& journal, std::uint64_t number) {
  return journal + "/deltas/" + std::to_string(number);
}

std::string undo_path(const std::string& journal, std::uint64_t number) {
  return journal + "/deltas/" + undo_name(number);
}

std::string encode_trailer(const Trailer& trailer, std::uint64_t number) {
  const std::string frame = frame_of(trailer, number);
  return frame + to_bytes(static_cast<std::uint32_t>(frame.size()));
}

// Returns `files` as they are stored.
Result<PointFiles> encrypt_firmware(PointFiles files, const std::optional<DataKey>& key) {
  if (!key || files.firmware.empty()) return files;
  auto encrypted = encrypt_data(*key, to_bytes(std::exchange(files.firmware, {})));
  if (!encrypted) return encrypted.error();
  files.encrypted_firmware = std::move(encrypted).value();
  return files;
}

// Without a key, the files stay as they are, so that a locked journal can still be repaired.
Result<PointFiles> decrypt_firmware(PointFiles files, const std::optional<DataKey>& key) {
  if (!key || files.encrypted_firmware.empty()) return files;
  const auto plain = decrypt_data(*key, std::exchange(files.encrypted_firmware, {}));
  auto firmware = plain ? from_bytes<PackedFirmware>(plain.value()) : std::nullopt;
  if (!firmware) return Error{"the firmware state in the journal does not match the journal's key"};
  files.firmware = std::move(*firmware);
  return files;
}

std::uint64_t space_of(const PointRecord& delta) {
  return delta.length + delta.files_size + kFileOverhead;
}

// Returns nullopt if the file is missing or damaged.
Result<std::optional<Trailer>> read_trailer(const std::string& path, std::uint64_t number) {
  const Descriptor file(::open(path.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
  if (!file && errno == ENOENT) return std::optional<Trailer>();
  off_t position = file ? ::lseek(file.get(), 0, SEEK_END) : -1;
  if (position < 0) return system_error("cannot read " + path, errno);
  int error = 0;
  const auto read_back = [&](std::uint32_t size) {
    std::string bytes(size > kMaxTrailer || size > position ? 0 : size, '\0');
    position -= static_cast<off_t>(bytes.size());
    if (::pread(file.get(), bytes.data(), bytes.size(), position) < 0) error = errno;
    return bytes;
  };
  const auto size = from_bytes<std::uint32_t>(read_back(sizeof(std::uint32_t)));
  auto trailer = value_of_frame<Trailer>(read_back(size.value_or(0)), number);
  if (error != 0) return system_error("cannot read " + path, error);
  if (trailer && trailer->first.length != static_cast<std::uint64_t>(position)) trailer.reset();
  return trailer;
}

Result<std::optional<Trailer>> read_undo_trailer(const std::string& journal, std::uint64_t number) {
  return read_trailer(undo_path(journal, number), ~number);
}

Result<std::set<std::uint64_t>> list_deltas(const std::string& journal) {
  const auto names = list_directory(journal + "/deltas");
  if (!names) return names.error();
  std::set<std::uint64_t> numbers;
  for (const std::string& name : names.value()) {
    std::uint64_t number = 0;
    std::from_chars(name.data(), name.data() + name.size(), number);
    if (name == std::to_string(number)) numbers.insert(number);
  }
  return numbers;
}

Status remove_journal_file(const std::string& path) {
  if (::unlink(path.c_str()) == 0 || errno == ENOENT) return ok_status();
  return system_error("cannot remove " + path, errno);
}

Status rename_durably(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) != 0) return system_error("cannot create " + to, errno);
  return sync_directory_of(to);
}

Status make_journal_directory(const std::string& path, mode_t mode) {
  // On NFS, mkdir() of an existing directory fails with EACCES if its parent is not writable.
  if (::access(path.c_str(), F_OK) == 0) return ok_status();
  if (::mkdir(path.c_str(), mode) != 0) {
    return errno == EEXIST ? ok_status() : system_error("cannot create " + path, errno);
  }
  if (::chmod(path.c_str(), mode) != 0) return system_error("cannot create " + path, errno);
  return sync_directory_of(path);
}

// The record determines which files root overwrites, so no other user may be able to replace it.
Status check_journal_trusted(const std::string& path) {
  const auto untrusted = check_shared_path(path);
  return untrusted ? Status(Error{untrusted->message()}) : ok_status();
}

}  // namespace

std::string undo_name(std::uint64_t number) {
  return std::to_string(number) + ".undo";
}

std::string journal_path(const std::string& journal_dir, const VmId& vm) {
  return std::filesystem::path(journal_dir) / vm.str();
}

Result<StoredJournal> read_journal(const std::string& path) {
  const auto bytes = read_file(path + "/replica");
  if (!bytes) return bytes.error();
  if (!bytes.value()) return StoredJournal{};
  if (is_unreleased(*bytes.value())) {
    return Error{path +
                 " is a journal from before 0.1.0, and was not changed. Move it and the VM's "
                 "replica disks aside, so that a new first copy is made"};
  }
  auto record = value_of_frame<ReplicaRecord>(*bytes.value(), 0);
  if (!record) {
    return Error{path + "/replica is damaged. Remove its directory and the VM's replica disks"};
  }
  const auto numbers = list_deltas(path);
  if (!numbers) return numbers.error();
  const std::uint64_t last =
      std::max(record->touched, numbers.value().empty() ? 0 : *numbers.value().rbegin());
  JournalContent content{std::move(*record), {}};
  while (content.first() > content.record.oldest) {
    const auto trailer = read_undo_trailer(path, content.first());
    if (!trailer) return trailer.error();
    if (!trailer.value()) break;
    content.history.push_front(trailer.value()->first);
  }
  // A rewind has given up the redo deltas, even if their files remain.
  while (!content.record.rewind && content.last() < last) {
    const auto trailer = read_trailer(delta_path(path, content.last() + 1), content.last() + 1);
    if (!trailer) return trailer.error();
    if (!trailer.value()) return StoredJournal{std::move(content), true};
    content.deltas.push_back(trailer.value()->first);
  }
  return StoredJournal{std::move(content), false};
}

Result<DeltaLog> DeltaLog::open(const std::string& path) {
  DeltaLog log(path);
  const std::string parent = std::filesystem::path(path).parent_path();
  Status done = make_journal_directory(parent, 0700);
  if (done) done = check_journal_trusted(parent);
  if (done) done = make_journal_directory(path, 0700);
  // The applier has no privileges, and sees only this directory.
  if (done) done = make_journal_directory(log.delta_directory(), 0755);
  if (done) done = check_journal_trusted(log.delta_directory());
  // The previous writer may have died before it synced a new directory or the record's rename.
  if (done) done = sync_folder(parent);
  if (done) done = sync_folder(path);
  const auto stored = done ? read_journal(path) : done.error();
  if (!stored) return stored.error();
  log.is_new_ = !stored.value().content;
  log.content_ = stored.value().content.value_or(JournalContent{});
  log.count_space();
  done = stored.value().cut ? log.cut(log.content_.last() + 1) : log.remove_stale_files();
  if (done) done = log.resume_upload();
  const auto files = done ? log.files_at(log.content_.last()) : done.error();
  if (!files) return files.error();
  log.files_ = files.value();
  return Result<DeltaLog>(std::move(log));
}

Status DeltaLog::unlock(DataKey key) {
  key_ = std::move(key);
  const auto base = decrypt_firmware(content_.record.files, key_);
  if (!base) return base.error();
  content_.record.files = base.value();
  const auto newest = files_at(content_.last());
  if (!newest) return newest.error();
  files_ = newest.value();
  return ok_status();
}

std::optional<DataKey> DeltaLog::part_key() const {
  return content_.record.key && content_.record.key->covers_disks ? key_ : std::nullopt;
}

void DeltaLog::count_space() {
  delta_space_ = 0;
  for (const PointRecord& delta : content_.deltas) delta_space_ += space_of(delta);
  for (const PointRecord& undo : content_.history) delta_space_ += space_of(undo);
}

Result<FreeSpace> DeltaLog::free_space() const {
  struct statvfs space{};
  if (::statvfs(path_.c_str(), &space) != 0) return system_error("cannot examine " + path_, errno);
  return FreeSpace{std::uint64_t{space.f_bavail} * space.f_frsize,
                   std::uint64_t{space.f_blocks} * space.f_frsize};
}

Status DeltaLog::write_record(const ReplicaRecord& record) {
  ReplicaRecord stored = record;
  auto files = encrypt_firmware(std::move(stored.files), key_);
  if (!files) return files.error();
  stored.files = std::move(files).value();
  const Status written = write_file(path_ + "/replica.new", frame_of(stored, 0), ::fdatasync);
  return written ? rename_durably(path_ + "/replica.new", path_ + "/replica") : written;
}

Status DeltaLog::save(ReplicaRecord record) {
  if (!record.key) key_.reset();
  Status done = write_record(record);
  if (!done) return done;
  const std::uint64_t first = std::exchange(content_.record, record).applied + 1;
  is_new_ = false;
  std::deque<PointRecord>& history = content_.history;
  const auto shorten_history = [&](std::uint64_t length) {
    for (; history.size() > length; history.pop_front()) delta_space_ -= space_of(history.front());
  };
  for (std::uint64_t number = first; number <= record.applied; ++number) {
    delta_space_ -= space_of(content_.deltas.at(0));
    content_.deltas.pop_front();
    if (done) done = remove_journal_file(delta_path(path_, number));
    if (number <= record.oldest) continue;
    const auto undo = read_undo_trailer(path_, number);
    if (undo && undo.value()) {
      delta_space_ += space_of(history.emplace_back(undo.value()->first));
    } else {
      shorten_history(0);
      done = undo ? Error{undo_path(path_, number) + " is damaged"} : undo.error();
    }
  }
  shorten_history(record.applied - std::min(record.applied, record.oldest));
  if (content_.deltas.empty()) files_ = std::move(record.files);
  return done;
}

Status DeltaLog::probe() {
  for (std::uint64_t number = content_.record.applied + 1; number <= content_.last(); ++number) {
    const auto trailer = read_trailer(delta_path(path_, number), number);
    if (!trailer) return trailer.error();
    if (!trailer.value()) return Error{delta_path(path_, number) + " is missing or damaged"};
  }
  // A failover returns to the newest shared instant by default.
  const std::set<ClusterTime> instants = content_.instants(1);
  const auto instant = instants.empty() ? std::nullopt : content_.select(*instants.begin());
  for (std::uint64_t number = content_.record.applied; instant && number > *instant; --number) {
    const auto trailer = read_undo_trailer(path_, number);
    if (!trailer) return trailer.error();
    if (!trailer.value()) return Error{undo_path(path_, number) + " is missing or damaged"};
  }
  return write_record(content_.record);
}

Status DeltaLog::remove_expired() {
  for (; removed_ < content_.first(); ++removed_) {
    if (Status done = remove_journal_file(undo_path(path_, removed_ + 1)); !done) return done;
  }
  return ok_status();
}

Result<std::vector<Descriptor>> DeltaLog::create_undo(std::uint64_t last) {
  std::vector<Descriptor> files;
  for (std::uint64_t number = content_.record.touched + 1; number <= last; ++number) {
    const std::string path = undo_path(path_, number);
    const Descriptor& file = files.emplace_back(
        ::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600));
    if (!file || ::fchmod(file.get(), 0644) != 0) {
      return system_error("cannot create " + path, errno);
    }
  }
  return Result<std::vector<Descriptor>>(std::move(files));
}

Result<Rewind> DeltaLog::seal_undo(const std::vector<Descriptor>& files) {
  Rewind reversal{content_.at(content_.record.touched + files.size()).disks, {}};
  std::uint64_t number = content_.record.touched;
  for (const Descriptor& file : files) {
    PointRecord before = content_.at(number);
    const bool has_files = content_.at(number + 1).files_size != 0;
    const auto point_files = has_files ? files_at(number) : PointFiles();
    if (!point_files) return point_files.error();
    const auto stored = encrypt_firmware(point_files.value(), key_);
    if (!stored) return stored.error();
    before.files_size = has_files ? encoded_size(stored.value()) : 0;
    ++number;
    const off_t end = ::lseek(file.get(), 0, SEEK_END);
    before.length = static_cast<std::uint64_t>(end);
    const std::string trailer = encode_trailer({before, stored.value()}, ~number);
    if (end < 0 || !write_fully(file.get(), before.length, trailer) ||
        ::fdatasync(file.get()) != 0) {
      return system_error("cannot write " + undo_path(path_, number), errno);
    }
    reversal.deltas.push_back({undo_name(number), before.length, before.disks});
  }
  std::ranges::reverse(reversal.deltas);
  if (const Status synced = sync_folder(delta_directory()); !synced) return synced.error();
  return reversal;
}

Status DeltaLog::discard_undo(std::uint64_t last) {
  for (std::uint64_t number = content_.record.touched + 1; number <= last; ++number) {
    if (Status done = remove_journal_file(undo_path(path_, number)); !done) return done;
  }
  return ok_status();
}

Status DeltaLog::begin_rewind(std::uint64_t number, Rewind rewind) {
  const auto files = files_at(number);
  if (!files) return files.error();
  ReplicaRecord record = content_.record;
  end_step(record, {DiskStep::Kind::begin_rewind, number}, std::move(rewind));
  record.base = content_.at(number);
  record.files = files.value();
  if (Status written = write_record(record); !written) return written;
  content_.history.resize(content_.history.size() - (content_.record.applied - number));
  content_.deltas.clear();
  content_.record = std::move(record);
  files_ = files.value();
  count_space();
  return remove_stale_files();
}

Status DeltaLog::end_rewind() {
  ReplicaRecord record = content_.record;
  end_step(record, {DiskStep::Kind::finish_rewind, record.applied});
  const Status saved = save(std::move(record));
  return saved ? remove_stale_files() : saved;
}

Status DeltaLog::cut(std::uint64_t number) {
  for (; content_.last() >= number; content_.deltas.pop_back()) {
    delta_space_ -= space_of(content_.deltas.back());
  }
  ReplicaRecord record = content_.record;
  record.damaged = true;
  if (record.touched >= number) {
    // The disks may have a part of the lost deltas, so only a comparison of hashes repairs them.
    // Without a name, the record makes the replica begin again.
    record.oldest = record.applied = record.touched = content_.last();
    record.base = {};
    record.reversal.reset();
    record.files = {};
  }
  Status done = discard_upload();
  if (done) done = save(std::move(record));
  if (done) done = remove_stale_files();
  const auto files = done ? files_at(content_.last()) : done.error();
  if (!files) return files.error();
  files_ = files.value();
  return ok_status();
}

Status DeltaLog::remove_stale_files() {
  const auto names = list_directory(delta_directory());
  if (!names) return names.error();
  const ReplicaRecord& record = content_.record;
  for (const std::string& name : names.value()) {
    std::uint64_t number = 0;
    std::from_chars(name.data(), name.data() + name.size(), number);
    const bool is_stale =
        name == undo_name(number)
            ? number <= content_.first() || (number > record.touched && !record.rewind)
            : name == std::to_string(number) &&
                  (number <= record.applied || number > content_.last());
    if (!is_stale) continue;
    if (Status done = remove_journal_file(delta_directory() + "/" + name); !done) return done;
  }
  removed_ = content_.first();
  return sync_folder(delta_directory());
}

Result<PointFiles> DeltaLog::files_at(std::uint64_t number) const {
  const std::uint64_t applied = content_.record.applied;
  // The nearest file on the way to the disks that has PointFiles decides.
  for (; number != applied; number > applied ? --number : ++number) {
    if (content_.at(number).files_size == 0) continue;
    const std::string path =
        number > applied ? delta_path(path_, number) : undo_path(path_, number + 1);
    const auto trailer =
        number > applied ? read_trailer(path, number) : read_undo_trailer(path_, number + 1);
    if (!trailer) return trailer.error();
    if (!trailer.value()) return Error{path + " is damaged"};
    return decrypt_firmware(trailer.value()->second, key_);
  }
  return content_.record.files;
}

// The note is valid only for the delta after the newest one.
Status DeltaLog::resume_upload() {
  const auto bytes = read_file(path_ + "/upload");
  if (!bytes) return bytes.error();
  auto note = value_of_frame<UploadNote>(bytes.value().value_or(""), content_.last());
  const std::string path = delta_directory() + "/upload";
  std::error_code absent;
  if (!note || std::filesystem::file_size(path, absent) < note->length || absent) {
    return discard_upload();
  }
  auto opened = File::open(path, O_WRONLY | O_NOFOLLOW);
  if (!opened) return opened.error();
  upload_ = std::move(opened).value();
  upload_length_ = note->length;
  upload_unpacked_ = note->unpacked;
  found_upload_ = std::move(note->upload);
  return upload_.truncate(upload_length_);
}

Status DeltaLog::keep_upload(const Upload& upload) {
  has_upload_note_ = true;
  const UploadNote note{upload, upload_length_, upload_unpacked_};
  Status done = open_upload();
  if (done) done = upload_.sync(::fdatasync);
  if (done) done = write_file(path_ + "/upload.new", frame_of(note, content_.last()), ::fdatasync);
  if (done) done = rename_durably(path_ + "/upload.new", path_ + "/upload");
  upload_kept_ = std::chrono::steady_clock::now();
  return done;
}

bool DeltaLog::is_upload_due() const {
  return !has_upload_note_ || std::chrono::steady_clock::now() >= upload_kept_ + kUploadSyncPeriod;
}

// A note that survived its upload would vouch for the parts of the next one.
Status DeltaLog::remove_upload_note() {
  if (!has_upload_note_) return ok_status();
  Status done = remove_journal_file(path_ + "/upload");
  if (done) done = sync_folder(path_);
  has_upload_note_ = !done;
  return done;
}

Status DeltaLog::open_upload() {
  if (upload_.is_open()) return ok_status();
  const std::string path = delta_directory() + "/upload";
  auto opened = File::open(path, O_WRONLY | O_CREAT | O_EXCL);
  if (!opened) return opened.error();
  upload_ = std::move(opened).value();
  if (::chmod(path.c_str(), 0644) != 0) return system_error("cannot create " + path, errno);
  return ok_status();
}

Status DeltaLog::append(const DeltaPart& part) {
  if (part.extents.empty()) return ok_status();
  if (Status opened = open_upload(); !opened) return opened;
  const auto size = write_part_record(upload_.descriptor(), upload_length_, to_bytes(part),
                                      part.packed, part_key());
  if (!size) return system_error("cannot write " + delta_directory() + "/upload", errno);
  // This only begins the writing, so that the next sync has little to wait for. That sync reports
  // any error.
  ::sync_file_range(upload_.descriptor(), static_cast<off_t>(upload_length_),
                    static_cast<off_t>(*size), SYNC_FILE_RANGE_WRITE);
  upload_length_ += *size;
  for (const DeltaExtent& extent : part.extents) {
    upload_unpacked_ += kExtentOverhead + (extent.zeros ? 0 : extent.length);
  }
  return ok_status();
}

Status DeltaLog::commit(PointRecord point, PointFiles files) {
  const PointRecord& previous = content_.newest();
  if (!point.time) point.check = previous.check;
  point.length = upload_length_;
  point.unpacked = upload_unpacked_;
  point.files_size = files == files_ ? 0 : encoded_size(files);
  const bool has_same_data =
      point.length == 0 && files.firmware == files_.firmware && point.disks == previous.disks;
  point.unchanged = has_same_data && point.files_size == 0 && point.layout == previous.layout;
  point.is_final = point.is_final || (has_same_data && previous.is_final);
  const bool replaces =
      point.unchanged && previous.unchanged && !previous.is_shared && !content_.deltas.empty();
  const std::uint64_t number = content_.last() + (replaces ? 0 : 1);
  const auto stored = encrypt_firmware(point.files_size != 0 ? files : PointFiles(), key_);
  if (!stored) return stored.error();
  const std::string trailer = encode_trailer({point, stored.value()}, number);
  Status done = open_upload();
  if (done) done = upload_.write_at(upload_length_, trailer);
  if (done) done = upload_.sync(::fdatasync);
  if (done) done = remove_upload_note();
  if (done) done = rename_durably(delta_directory() + "/upload", delta_path(path_, number));
  if (!done) return done;
  upload_ = File();
  upload_length_ = upload_unpacked_ = 0;
  files_ = std::move(files);
  if (!replaces) delta_space_ += space_of(point);
  (replaces ? content_.deltas.back() : content_.deltas.emplace_back()) = point;
  if (!content_.record.damaged || !point.time) return ok_status();
  ReplicaRecord record = content_.record;
  record.damaged = false;
  return save(std::move(record));
}

Status DeltaLog::discard_upload() {
  upload_ = File();
  upload_length_ = upload_unpacked_ = 0;
  const Status removed = remove_upload_note();
  return removed ? remove_journal_file(delta_directory() + "/upload") : removed;
}

}  // namespace clusterd::site
