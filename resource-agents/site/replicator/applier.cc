#include "resource-agents/site/replicator/applier.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <libnbd.h>
#include <unistd.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/caller.h"
#include "resource-agents/site/delta/data_protocol.h"

namespace clusterd::site {
namespace {

constexpr std::uint64_t kApplierScan = 1U << 30;
constexpr std::uint64_t kApplierRead = 2U << 20;

// Takes the changes of one disk. Each begins at a block.
class BlockSink {
 public:
  virtual ~BlockSink() = default;
  [[nodiscard]] virtual Status write(std::uint64_t offset, std::string_view data) = 0;
  [[nodiscard]] virtual Status zero(std::uint64_t offset, std::uint64_t length) = 0;
  [[nodiscard]] virtual Status resize(std::uint64_t from, std::uint64_t to) = 0;
  [[nodiscard]] virtual Status finish() = 0;
};

class ServedDisk final : public BlockSink {
 public:
  using RangeHandler = std::function<Status(std::uint64_t begin, std::uint64_t end)>;

  [[nodiscard]] Status connect(int socket) {
    if (!nbd_ || nbd_add_meta_context(nbd_.get(), LIBNBD_CONTEXT_BASE_ALLOCATION) != 0 ||
        nbd_connect_socket(nbd_.get(), socket) != 0) {
      return failed("open");
    }
    const std::int64_t size = nbd_get_size(nbd_.get());
    if (size < 0) return failed("open");
    size_ = static_cast<std::uint64_t>(size);
    return ok_status();
  }

  Status write(std::uint64_t offset, std::string_view data) override {
    if (offset >= size_) return ok_status();
    helper::repeat_progress();
    const std::size_t length = std::min<std::uint64_t>(data.size(), size_ - offset);
    return nbd_pwrite(nbd_.get(), data.data(), length, offset, 0) == 0 ? ok_status()
                                                                       : failed("write");
  }
  // Skips what is already zero, so that a new image stays small.
  Status zero(std::uint64_t offset, std::uint64_t length) override {
    return for_each_data(offset, std::min(offset + length, size_), [&](auto begin, auto end) {
      return nbd_zero(nbd_.get(), end - begin, begin, 0) == 0 ? ok_status() : failed("write");
    });
  }
  Status resize(std::uint64_t from, std::uint64_t to) override {
    return to > from ? zero(from, to - from) : ok_status();
  }
  Status finish() override { return nbd_flush(nbd_.get(), 0) == 0 ? ok_status() : failed("flush"); }

  [[nodiscard]] std::uint64_t size() const { return size_; }
  [[nodiscard]] Status read(std::uint64_t offset, std::string& data) {
    helper::repeat_progress();
    return nbd_pread(nbd_.get(), data.data(), data.size(), offset, 0) == 0 ? ok_status()
                                                                           : failed("read");
  }

  // Passes on the ranges that are not known to be zeros, in ascending order.
  [[nodiscard]] Status for_each_data(std::uint64_t begin, std::uint64_t end,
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
      if (entries.size() < 2 || entries.front() == 0)
        return Error{"the server has no block status"};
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

 private:
  static Status failed(const char* verb) {
    const char* cause = nbd_get_error();
    return Error{fmt::format("cannot {} the disk: {}", verb, cause ? cause : "unknown error")};
  }

  std::unique_ptr<nbd_handle, decltype(&nbd_close)> nbd_{nbd_create(), &nbd_close};
  std::uint64_t size_ = 0;
};

// A sparse file with one BlockHash for each block.
class HashFile final : public BlockSink {
 public:
  explicit HashFile(int file) : file_(file) {}

  [[nodiscard]] Status read_disk(ServedDisk& disk, std::uint64_t size) {
    if (disk.size() < size) return Error{"the disk is smaller than the journal has recorded"};
    std::uint64_t done = 0;
    std::string data;
    return disk.for_each_data(0, size, [&](std::uint64_t begin, std::uint64_t end) -> Status {
      end = std::min(size, block_count(end) * kDeltaBlock);
      for (done = std::max(done, begin - begin % kDeltaBlock); done < end; done += data.size()) {
        data.resize(std::min(kApplierRead, end - done));
        if (Status read = disk.read(done, data); !read) return read;
        if (Status written = write(done, data); !written) return written;
      }
      return ok_status();
    });
  }

  Status write(std::uint64_t offset, std::string_view data) override {
    std::vector<BlockHash> hashes;
    for (std::size_t at = 0; at < data.size(); at += kDeltaBlock) {
      hashes.push_back(hash_block(data.substr(at, kDeltaBlock)));
    }
    return store(offset / kDeltaBlock, hashes);
  }
  Status zero(std::uint64_t offset, std::uint64_t length) override {
    const std::uint64_t first = offset / kDeltaBlock;
    const std::uint64_t end = std::min(blocks_, block_count(offset + length));
    // One small extent can cover a whole disk, and must not fill scratch_dir.
    if (first >= end || ::fallocate(file_, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                                    static_cast<off_t>(first * sizeof(BlockHash)),
                                    static_cast<off_t>((end - first) * sizeof(BlockHash))) == 0) {
      return ok_status();
    }
    // Not every file system has holes.
    for (std::uint64_t block = first; block < end; block += kHashesPerPage) {
      const std::vector<BlockHash> zeros(std::min(kHashesPerPage, end - block));
      if (Status stored = store(block, zeros); !stored) return stored;
    }
    return ok_status();
  }
  Status resize(std::uint64_t from, std::uint64_t to) override {
    const std::uint64_t kept = std::min(from, to);
    blocks_ = std::min(blocks_, block_count(kept));
    if (::ftruncate(file_, static_cast<off_t>(blocks_ * sizeof(BlockHash))) != 0) return failed();
    if (kept % kDeltaBlock == 0) return ok_status();
    // The block at the old or new end has changed its length. It gets a hash that no data has.
    return store(kept / kDeltaBlock, {BlockHash{UINT64_MAX, UINT64_MAX}});
  }
  Status finish() override { return ::fdatasync(file_) == 0 ? ok_status() : failed(); }

 private:
  static Status failed() { return system_error("cannot write the hashes", errno); }

  Status store(std::uint64_t block, const std::vector<BlockHash>& hashes) {
    const std::size_t size = hashes.size() * sizeof(BlockHash);
    errno = ENOSPC;  // for a short write
    if (::pwrite(file_, hashes.data(), size, static_cast<off_t>(block * sizeof(BlockHash))) !=
        static_cast<ssize_t>(size)) {
      return failed();
    }
    blocks_ = std::max(blocks_, block + hashes.size());
    return ok_status();
  }

  int file_;
  std::uint64_t blocks_ = 0;  // in the file
};

class Applier {
 public:
  explicit Applier(const ApplyRequest& request) : request_(request), sizes_(request.base) {}

  [[nodiscard]] Status run() {
    // QEMU drops a connection whose handshake is late, so all of them come first.
    for (const auto& [target, descriptors] : request_.targets) {
      if (const Status opened = disks_[target].connect(descriptors.socket); !opened) {
        return opened.error().in(target);
      }
    }
    for (const auto& [target, descriptors] : request_.targets) {
      sinks_[target] = &disks_[target];
      if (descriptors.hashes < 0) continue;
      HashFile& hashes = hashes_.try_emplace(target, descriptors.hashes).first->second;
      sinks_[target] = &hashes;
      if (const Status read = hashes.read_disk(disks_[target], sizes_[target]); !read) {
        return read.error().in(target);
      }
    }
    for (const DeltaFile& delta : request_.deltas) {
      if (Status applied = apply(delta); !applied) return applied;
      ++position_;
    }
    for (const auto& [target, sink] : sinks_) {
      helper::repeat_progress();
      if (const Status finished = sink->finish(); !finished) return finished.error().in(target);
    }
    return ok_status();
  }

  [[nodiscard]] std::optional<std::uint64_t> damaged() const { return damaged_; }

 private:
  Status apply(const DeltaFile& delta) {
    DiskSizes next = delta.disks;
    for (const auto& [target, sink] : sinks_) {
      if (sizes_[target] == next[target]) continue;
      const Status resized = sink->resize(sizes_[target], next[target]);
      if (!resized) return resized.error().in(target);
    }
    sizes_ = std::move(next);
    if (delta.length == 0) return ok_status();
    const std::string path = request_.directory + "/" + delta.name;
    const Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) return system_error("cannot open " + delta.name, errno);
    std::string bytes;
    for (std::uint64_t at = 0; at < delta.length; at += sizeof(std::uint32_t) + bytes.size()) {
      if (Status read = read_next(file, bytes, sizeof(std::uint32_t)); !read) return read;
      const std::uint32_t length = from_bytes<std::uint32_t>(bytes).value_or(0);
      if (length > kMaxDataMessage) return damage("a part has an invalid length");
      if (Status read = read_next(file, bytes, length); !read) return read;
      const auto part = from_bytes<DeltaPart>(bytes);
      if (!part) return damage("a part is malformed");
      if (Status applied = apply(*part, delta.disks); !applied) return applied;
    }
    return ok_status();
  }

  Status apply(const DeltaPart& part, const DiskSizes& disks) {
    const auto data = unpack_part(part, disks);
    if (!data) return damage(data.error().message);
    std::string_view rest = data.value();
    for (const DeltaExtent& extent : part.extents) {
      const std::string_view bytes = rest.substr(0, extent.zeros ? 0 : extent.length);
      rest.remove_prefix(bytes.size());
      const auto sink = sinks_.find(std::next(disks.begin(), extent.disk)->first);
      if (sink == sinks_.end()) continue;
      const Status written = extent.zeros ? sink->second->zero(extent.offset, extent.length)
                                          : sink->second->write(extent.offset, bytes);
      if (!written) return written.error().in(sink->first);
    }
    return ok_status();
  }

  Status read_next(const Descriptor& file, std::string& bytes, std::size_t size) {
    helper::repeat_progress();
    bytes.resize(size);
    for (std::size_t done = 0; done < size;) {
      const ssize_t count = ::read(file.get(), bytes.data() + done, size - done);
      if (count < 0) return system_error("cannot read a delta", errno);
      if (count == 0) return damage("the file is too short");
      done += static_cast<std::size_t>(count);
    }
    return ok_status();
  }

  Status damage(const std::string& cause) {
    damaged_ = position_;
    return Error{cause}.in("the delta " + request_.deltas[position_].name);
  }

  const ApplyRequest& request_;
  DiskSizes sizes_;
  std::map<std::string, ServedDisk> disks_;
  std::map<std::string, HashFile> hashes_;
  std::map<std::string, BlockSink*> sinks_;
  std::size_t position_ = 0;  // in request_.deltas
  std::optional<std::uint64_t> damaged_;
};

}  // namespace

ReplicatorResult apply_deltas(const ApplyRequest& request) {
  Applier applier(request);
  const Status done = applier.run();
  return {done, applier.damaged()};
}

}  // namespace clusterd::site
