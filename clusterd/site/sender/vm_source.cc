#include "clusterd/site/sender/vm_source.h"

#include <sys/stat.h>
#include <unistd.h>

#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::site {
namespace {

constexpr Duration kSpoolPoll{10};

}  // namespace

ReadCheck::Scope::Scope(ReadCheck& owner, std::function<Status()> check) : owner_(owner) {
  const std::lock_guard lock(owner_.mutex_);
  owner_.check_ = std::move(check);
}

ReadCheck::Scope::~Scope() {
  const std::lock_guard lock(owner_.mutex_);
  if (owner_.result_) owner_.result_ = owner_.check_();
  owner_.check_ = nullptr;
}

Status ReadCheck::verify() {
  const std::lock_guard lock(mutex_);
  if (result_ && check_) result_ = check_();
  return result_;
}

Spool::Spool(VmSource& source, ReadOrder order) : check_(order.check) {
  order.on_file = [this](Descriptor file, std::optional<DataKey> key) {
    const std::lock_guard lock(mutex_);
    file_ = std::move(file);
    key_ = std::move(key);
  };
  // If no thread can be created, the first call of outcome() does the read.
  read_ = std::async(std::launch::async | std::launch::deferred,
                     [&source, own = std::move(order)] { return source.read(own); });
}

Result<std::optional<SpooledPart>> Spool::next() {
  for (Duration wait(0);; wait = kSpoolPoll) {
    const bool has_ended = read_.wait_for(wait) != std::future_status::timeout;
    if (has_ended && !outcome()) return outcome().error();
    auto part = read_part();
    if (part && !part.value() && !has_ended) continue;
    // A transfer resumes behind the parts that were sent, so a check at the end would be too late.
    if (const Status correct = check_->verify(); !correct) return correct.error();
    return part;
  }
}

Result<std::optional<SpooledPart>> Spool::read_part() {
  const std::optional<SpooledPart> none;
  const Error damaged{"a packed delta in scratch_dir is damaged"};
  const std::lock_guard lock(mutex_);
  if (!file_) return none;
  struct stat status{};
  if (::fstat(file_.get(), &status) != 0) return system_error("cannot examine scratch_dir", errno);
  std::uint64_t position = offset_;
  // Returns whether the file has `size` further bytes.
  const auto read = [&](std::string& bytes, std::size_t size) -> Result<bool> {
    if (position + size > static_cast<std::uint64_t>(status.st_size)) return false;
    bytes.resize(size);
    const ssize_t count = ::pread(file_.get(), bytes.data(), size, static_cast<off_t>(position));
    if (count < 0) return system_error("cannot read from scratch_dir", errno);
    if (count != std::ssize(bytes)) return damaged;
    position += size;
    return true;
  };
  std::string head;
  std::string& record = records_.at(parts_ % kPartsInFlight);
  auto is_whole = read(head, sizeof(std::uint32_t));
  if (is_whole && is_whole.value()) {
    const std::uint32_t size = part_record_length(head);
    is_whole = size <= 2 * kMaxPartData ? read(record, size) : damaged;
  }
  if (!is_whole) return is_whole.error();
  if (!is_whole.value()) return none;
  if (!decrypt_part_record(head, record, key_)) return damaged;
  auto decoded = decode_with_data<SpooledPart>(record);
  if (!decoded) return damaged;
  auto& [spooled, packed] = *decoded;
  spooled.part.packed = packed;
  offset_ = position;
  ++parts_;
  return std::optional(std::move(spooled));
}

}  // namespace clusterd::site
