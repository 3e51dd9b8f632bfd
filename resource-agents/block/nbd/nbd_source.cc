#include "resource-agents/block/nbd/nbd_source.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <libnbd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <thread>
#include <utility>

namespace clusterd::block {
namespace {

constexpr std::size_t kMaxNbdRead = 128U << 10;
constexpr std::uint64_t kMaxNbdStatus = 32U << 20;
// A request for a single extent has a small reply, so it can cover much more of an empty range.
constexpr std::uint64_t kMaxNbdSkip = 2U << 30;
constexpr std::uint32_t kDirtyFlag = 1;

std::string bitmap_context(const std::string& name) {
  return "qemu:dirty-bitmap:" + name;
}

bool is_empty_extent(const std::string& context, std::uint32_t flags) {
  return context == LIBNBD_CONTEXT_BASE_ALLOCATION ? (flags & LIBNBD_STATE_ZERO) != 0
                                                   : (flags & kDirtyFlag) == 0;
}

struct ExtentReply {
  const std::string& context;
  std::vector<std::uint32_t> entries;  // pairs of a length and flags

  static int receive(void* self, const char* context, std::uint64_t, std::uint32_t* entries,
                     std::size_t count, int*) {
    auto& reply = *static_cast<ExtentReply*>(self);
    if (reply.context == context) reply.entries.assign(entries, entries + count);
    return 0;
  }
};

}  // namespace

void NbdSource::Close::operator()(nbd_handle* handle) const {
  nbd_close(handle);
}

Result<NbdSource> NbdSource::connect(const SourceDisk& disk, Duration timeout,
                                     std::function<bool()> cancelled) {
  NbdSource source;
  source.target_ = disk.target;
  source.timeout_ = timeout;
  source.cancelled_ = std::move(cancelled);
  source.one_bitmap_ = disk.bitmaps.size() == 1 && disk.sockets.size() > 1;
  if (disk.sockets.empty()) return source.failure("the request has no socket");
  for (std::size_t i = 0; i < disk.sockets.size(); ++i) {
    nbd_handle* handle = source.connections_.emplace_back(nbd_create()).get();
    bool ok = handle != nullptr && nbd_set_export_name(handle, disk.export_name.c_str()) == 0 &&
              nbd_set_pread_initialize(handle, false) == 0;
    for (const auto& [point, bitmap] : disk.bitmaps) {
      if (ok && i == 0) ok = nbd_add_meta_context(handle, bitmap_context(bitmap).c_str()) == 0;
    }
    if (ok && i + 1 == disk.sockets.size()) {
      ok = nbd_add_meta_context(handle, LIBNBD_CONTEXT_BASE_ALLOCATION) == 0;
    }
    if (!ok || nbd_aio_connect_socket(handle, disk.sockets[i]) != 0) {
      return source.failure(nbd_get_error());
    }
    const auto state = [&] {
      return nbd_aio_is_connecting(handle) == 1 ? 0 : nbd_aio_is_ready(handle) == 1 ? 1 : -1;
    };
    if (Status done = source.await(handle, state); !done) return done.error();
  }
  const std::int64_t size = nbd_get_size(source.connections_.front().get());
  if (size < 0) return source.failure(nbd_get_error());
  source.size_ = static_cast<std::uint64_t>(size);
  return source;
}

bool NbdSource::has_bitmap(const std::string& name) const {
  return nbd_can_meta_context(connections_.front().get(), bitmap_context(name).c_str()) == 1;
}

Result<std::vector<bool>> NbdSource::dirty_segments(const std::string& bitmap,
                                                    std::uint64_t segment_size, std::uint64_t begin,
                                                    std::uint64_t end) {
  std::vector<bool> dirty((std::min(end, size_) - begin + segment_size - 1) / segment_size, false);
  const auto mark = [&](std::uint64_t first, std::uint64_t last, std::uint32_t flags) {
    for (std::uint64_t i = first; (flags & kDirtyFlag) != 0 && i <= last; ++i) dirty[i] = true;
  };
  if (Status done = scan(connections_.front().get(), bitmap_context(bitmap),
                         std::vector<bool>(dirty.size(), true), segment_size, begin, mark);
      !done) {
    return done.error();
  }
  // Neither a bitmap nor its anchor shows that a disk has shrunk within its last block and regrown.
  if (end >= size_ && !dirty.empty()) dirty.back() = true;
  return dirty;
}

Result<std::vector<bool>> NbdSource::zero_segments(std::vector<bool> wanted,
                                                   std::uint64_t segment_size,
                                                   std::uint64_t begin) {
  nbd_handle* handle = connections_.back().get();
  if (nbd_can_meta_context(handle, LIBNBD_CONTEXT_BASE_ALLOCATION) != 1) {
    return std::vector<bool>(wanted.size(), false);
  }
  const auto mark = [&](std::uint64_t first, std::uint64_t last, std::uint32_t flags) {
    for (std::uint64_t i = first; (flags & LIBNBD_STATE_ZERO) == 0 && i <= last; ++i) {
      wanted[i] = false;
    }
  };
  // QEMU asks the scratch file and then the disk. If the guest discards a block between the two,
  // the answer is wrong. The old data is in the scratch file by then, so a second answer is right.
  for (int pass = 0; pass < 2; ++pass) {
    if (Status done =
            scan(handle, LIBNBD_CONTEXT_BASE_ALLOCATION, wanted, segment_size, begin, mark);
        !done) {
      return done.error();
    }
  }
  return wanted;
}

Status NbdSource::scan(nbd_handle* handle, const std::string& context,
                       const std::vector<bool>& wanted, std::uint64_t segment_size,
                       std::uint64_t begin, const ExtentHandler& on_extent) {
  const std::uint64_t limit = std::min(size_, begin + wanted.size() * segment_size);
  const std::uint64_t window =
      one_bitmap_ && handle == connections_.front().get() ? kBitmapWindow : kMaxNbdStatus;
  const auto segment_of = [&](std::uint64_t offset) { return (offset - begin) / segment_size; };
  bool skipping = false;  // the last request has found neither data nor a change
  for (std::uint64_t offset = begin; offset < limit;) {
    if (!wanted[segment_of(offset)]) {
      offset = begin + (segment_of(offset) + 1) * segment_size;
      continue;
    }
    ExtentReply reply{context, {}};
    const std::uint64_t length = std::min(skipping ? kMaxNbdSkip : window, limit - offset);
    const auto cookie = send(handle, [&] {
      return nbd_aio_block_status(handle, length, offset, {ExtentReply::receive, &reply, nullptr},
                                  {}, skipping ? LIBNBD_CMD_FLAG_REQ_ONE : 0);
    });
    if (!cookie) return cookie.error();
    if (Status done = await_command(handle, cookie.value()); !done) return done;
    const std::uint64_t before = offset;
    for (std::size_t i = 0; i + 1 < reply.entries.size() && offset < limit; i += 2) {
      const std::uint64_t end = std::min(limit, offset + reply.entries[i]);
      if (end == offset) continue;
      on_extent(segment_of(offset), segment_of(end - 1), reply.entries[i + 1]);
      offset = end;
    }
    if (offset == before) return failure("the server has sent no block status");
    skipping = reply.entries[0] >= length && is_empty_extent(context, reply.entries[1]);
  }
  return ok_status();
}

Result<ByteRange> NbdSource::next_dirty(const std::string& bitmap, std::uint64_t begin,
                                        std::uint64_t end) {
  return next_extent(connections_.front().get(), bitmap_context(bitmap), begin, end);
}

Result<ByteRange> NbdSource::next_data(std::uint64_t begin, std::uint64_t end) {
  nbd_handle* handle = connections_.back().get();
  if (nbd_can_meta_context(handle, LIBNBD_CONTEXT_BASE_ALLOCATION) != 1) {
    return ByteRange{begin, end};
  }
  auto first = next_extent(handle, LIBNBD_CONTEXT_BASE_ALLOCATION, begin, end);
  if (!first) return first;
  // As in zero_segments(), only a second answer proves that the range before it has no data.
  auto second = next_extent(handle, LIBNBD_CONTEXT_BASE_ALLOCATION, begin, first.value().begin);
  return second && second.value().empty() ? first : second;
}

Result<ByteRange> NbdSource::next_extent(nbd_handle* handle, const std::string& context,
                                         std::uint64_t begin, std::uint64_t end) {
  while (begin < end) {
    ExtentReply reply{context, {}};
    const auto cookie = send(handle, [&] {
      return nbd_aio_block_status(handle, std::min(kMaxNbdSkip, end - begin), begin,
                                  {ExtentReply::receive, &reply, nullptr}, {},
                                  LIBNBD_CMD_FLAG_REQ_ONE);
    });
    if (!cookie) return cookie.error();
    if (const Status done = await_command(handle, cookie.value()); !done) return done.error();
    if (reply.entries.size() < 2 || reply.entries[0] == 0) {
      return failure("the server has sent no block status");
    }
    const ByteRange extent{begin, std::min(end, begin + reply.entries[0])};
    if (!is_empty_extent(context, reply.entries[1])) return extent;
    begin = extent.end;
  }
  return ByteRange{end, end};
}

Status NbdSource::read(char* buffer, std::uint64_t offset, std::size_t size) {
  for (std::size_t done = 0; done < size;) {
    std::vector<std::int64_t> cookies;
    for (; done < size && cookies.size() < connections_.size(); done += kMaxNbdRead) {
      nbd_handle* handle = connections_[cookies.size()].get();
      const std::uint32_t flags = nbd_can_df(handle) == 1 ? LIBNBD_CMD_FLAG_DF : 0;
      // Only the structured call accepts that flag, and it requires a callback.
      const auto ignore = [](void*, const void*, std::size_t, std::uint64_t, unsigned, int*) {
        return 0;
      };
      const auto cookie = send(handle, [&] {
        return nbd_aio_pread_structured(handle, buffer + done, std::min(kMaxNbdRead, size - done),
                                        offset + done, {ignore, nullptr, nullptr}, {}, flags);
      });
      if (!cookie) return cookie.error();
      cookies.push_back(cookie.value());
    }
    for (std::size_t i = 0; i < cookies.size(); ++i) {
      if (Status read = await_command(connections_[i].get(), cookies[i]); !read) return read;
    }
  }
  return ok_status();
}

Result<std::int64_t> NbdSource::send(nbd_handle* handle,
                                     const std::function<std::int64_t()>& issue) {
  const int socket = nbd_aio_get_fd(handle);
  if (socket < 0) return failure(nbd_get_error());
  struct flock whole = {F_WRLCK, SEEK_SET, 0, 0, 0};
  const auto deadline = std::chrono::steady_clock::now() + timeout_;
  while (::fcntl(socket, F_SETLK, &whole) != 0) {
    if (errno != EAGAIN) return failure("cannot lock the connection");
    if (cancelled_()) return Error{"the job was cancelled"};
    if (std::chrono::steady_clock::now() > deadline) return failure("libvirt does not respond");
    std::this_thread::sleep_for(Duration(2));
  }
  const std::int64_t cookie = issue();
  if (cookie < 0) return failure(nbd_get_error());  // closing the socket releases the lock
  whole.l_type = F_UNLCK;
  if (::fcntl(socket, F_SETLK, &whole) != 0) return failure("cannot unlock the connection");
  return cookie;
}

Status NbdSource::await_command(nbd_handle* handle, std::int64_t cookie) {
  return await(handle, [&] {
    return nbd_aio_command_completed(handle, static_cast<std::uint64_t>(cookie));
  });
}

Status NbdSource::await(nbd_handle* handle, const std::function<int()>& state) {
  const auto deadline = std::chrono::steady_clock::now() + timeout_;
  for (int result = state(); result != 1; result = state()) {
    if (result < 0) return failure(nbd_get_error());
    if (cancelled_()) return Error{"the job was cancelled"};
    if (std::chrono::steady_clock::now() > deadline) return failure("QEMU does not respond");
    if (nbd_poll(handle, 100) < 0 && nbd_get_errno() != EINTR) return failure(nbd_get_error());
  }
  return ok_status();
}

Error NbdSource::failure(const char* cause) const {
  return {fmt::format("cannot read disk {}: {}", target_,
                      cause != nullptr ? cause : "the connection was closed")};
}

}  // namespace clusterd::block
