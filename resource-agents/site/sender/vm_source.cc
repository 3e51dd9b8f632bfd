#include "resource-agents/site/sender/vm_source.h"

#include <unistd.h>

#include <system_error>

#include "clusterd/base/serialize.h"

namespace clusterd::site {

Result<std::optional<SpooledPart>> Spool::next() {
  const auto read = [this](std::size_t size) {
    std::string bytes(size, '\0');
    const ssize_t count = ::pread(file_.get(), bytes.data(), size, static_cast<off_t>(offset_));
    if (count < 0) return Result<std::string>(Error{std::generic_category().message(errno)});
    bytes.resize(static_cast<std::size_t>(count));
    offset_ += bytes.size();
    return Result<std::string>(std::move(bytes));
  };
  const auto head = read(sizeof(std::uint32_t));
  if (!head) return head.error().in("cannot read from scratch_dir");
  if (head.value().empty()) return std::optional<SpooledPart>();
  const std::uint32_t size = from_bytes<std::uint32_t>(head.value()).value_or(0);
  const auto body = read(size <= 2 * kMaxPartData ? size : 0);
  if (!body) return body.error().in("cannot read from scratch_dir");
  auto part = from_bytes<SpooledPart>(body.value());
  if (!part) return Error{"a packed delta in scratch_dir is damaged"};
  return Result<std::optional<SpooledPart>>(std::move(part));
}

}  // namespace clusterd::site
