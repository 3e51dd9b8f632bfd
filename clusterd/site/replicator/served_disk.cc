#include "clusterd/site/replicator/served_disk.h"

#include <fmt/core.h>

#include <algorithm>
#include <vector>

#include "clusterd/os/helper/caller.h"

namespace clusterd::site {

Status ServedDisk::connect(int socket) {
  if (!nbd_ || nbd_add_meta_context(nbd_.get(), LIBNBD_CONTEXT_BASE_ALLOCATION) != 0 ||
      nbd_connect_socket(nbd_.get(), socket) != 0) {
    return failed("open");
  }
  const std::int64_t size = nbd_get_size(nbd_.get());
  if (size < 0) return failed("open");
  size_ = static_cast<std::uint64_t>(size);
  return ok_status();
}

Status ServedDisk::write(std::uint64_t offset, std::string_view data) {
  // qemu-nbd would map new memory for each larger request.
  constexpr std::size_t kMaxWrite = 256U << 10;
  data = data.substr(0, size_ - std::min(size_, offset));
  for (std::size_t at = 0; at < data.size(); at += kMaxWrite) {
    helper::repeat_progress();
    const std::string_view piece = data.substr(at, kMaxWrite);
    if (nbd_pwrite(nbd_.get(), piece.data(), piece.size(), offset + at, 0) != 0) {
      return failed("write");
    }
  }
  return ok_status();
}

Status ServedDisk::zero(std::uint64_t offset, std::uint64_t length) {
  return for_each_data(offset, std::min(offset + length, size_), [&](auto begin, auto end) {
    return nbd_zero(nbd_.get(), end - begin, begin, 0) == 0 ? ok_status() : failed("write");
  });
}

Status ServedDisk::resize(std::uint64_t from, std::uint64_t to) {
  return to > from ? zero(from, to - from) : ok_status();
}

Status ServedDisk::finish() {
  return nbd_flush(nbd_.get(), 0) == 0 ? ok_status() : failed("flush");
}

Status ServedDisk::read(std::uint64_t offset, std::string& data) {
  helper::repeat_progress();
  return nbd_pread(nbd_.get(), data.data(), data.size(), offset, 0) == 0 ? ok_status()
                                                                         : failed("read");
}

Status ServedDisk::for_each_data(std::uint64_t begin, std::uint64_t end,
                                 const RangeHandler& handle) {
  using Entries = std::vector<std::uint32_t>;  // pairs of a length and flags
  while (begin < end) {
    const std::uint64_t limit = std::min(end, begin + kApplierScan);
    Entries entries;
    const auto collect = [](void* out, const char*, std::uint64_t, std::uint32_t* found,
                            std::size_t count, int*) {
      static_cast<Entries*>(out)->assign(found, found + count);
      return 0;
    };
    const nbd_extent_callback callback{collect, &entries, nullptr};
    if (nbd_block_status(nbd_.get(), limit - begin, begin, callback, 0) != 0) {
      return failed("scan");
    }
    if (entries.size() < 2 || entries.front() == 0) return Error{"the server has no block status"};
    for (std::size_t at = 0; at + 1 < entries.size() && begin < limit; at += 2) {
      helper::repeat_progress();
      const std::uint64_t next = std::min(limit, begin + entries[at]);
      if ((entries[at + 1] & LIBNBD_STATE_ZERO) == 0) {
        if (Status handled = handle(begin, next); !handled) return handled;
      }
      begin = next;
    }
  }
  return ok_status();
}

Status ServedDisk::failed(const char* verb) {
  const char* cause = nbd_get_error();
  return Error{fmt::format("cannot {} the disk: {}", verb, cause ? cause : "unknown error")};
}

}  // namespace clusterd::site
