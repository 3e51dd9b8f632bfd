#include "clusterd/site/replicator/applier.h"

#include <fcntl.h>
#include <unistd.h>

#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/caller.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/replicator/hasher.h"
#include "clusterd/site/replicator/served_disk.h"
#include "clusterd/site/replicator/undo_recorder.h"

namespace clusterd::site {
namespace {

class Applier {
 public:
  explicit Applier(const ApplyRequest& request)
      : request_(request), sizes_(request.base), undo_(request.undo_limit, request.key) {}

  [[nodiscard]] Status run() {
    // QEMU drops a connection whose handshake is late, so all of them come first.
    for (const auto& [target, descriptors] : request_.targets) {
      if (const Status opened = disks_[target].connect(descriptors.socket); !opened) {
        return opened.error().in(target);
      }
    }
    for (const auto& [target, descriptors] : request_.targets) {
      sinks_[target] = &disks_[target];
      if (!request_.undo.empty()) {
        sinks_[target] =
            &recorders_.try_emplace(target, disks_[target], sizes_[target], undo_).first->second;
      }
      if (descriptors.hashes < 0) continue;
      sinks_[target] =
          &hashes_.try_emplace(target, disks_[target], sizes_[target], descriptors).first->second;
    }
    for (const DeltaFile& delta : request_.deltas) {
      if (Status done = request_.undo.empty() ? apply(delta) : record_undo(delta); !done)
        return done;
      ++position_;
    }
    for (const auto& [target, sink] : sinks_) {
      helper::repeat_progress();
      if (const Status finished = sink->finish(); !finished) return finished.error().in(target);
    }
    return ok_status();
  }

  [[nodiscard]] std::optional<std::uint64_t> damaged() const { return damaged_; }
  [[nodiscard]] bool exceeds_limit() const { return undo_.exceeds_limit(); }

 private:
  Status record_undo(const DeltaFile& delta) {
    // Unlike `sizes_`, this has only the disks of the point, and so gives their positions.
    const DiskSizes& before = position_ == 0 ? request_.base : request_.deltas[position_ - 1].disks;
    for (auto& [target, recorder] : recorders_) {
      const auto disk = before.find(target);
      const Status begun = recorder.begin(
          static_cast<std::uint32_t>(std::distance(before.begin(), disk)),
          disk == before.end() ? 0 : disk->second, position_ + 1 == request_.deltas.size());
      if (!begun) return begun.error().in(target);
    }
    undo_.begin(request_.undo.at(position_));
    const Status recorded = apply(delta);
    return recorded ? undo_.end() : recorded;
  }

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
    std::string head;
    for (std::uint64_t at = 0; at < delta.length;) {
      if (Status read = read_next(file, head, sizeof(std::uint32_t)); !read) return read;
      const std::uint32_t length = part_record_length(head);
      if (length > kMaxDataMessage) return damage("a part has an invalid length");
      if (Status read = read_next(file, record_, length); !read) return read;
      at += head.size() + length;
      const Status decrypted = decrypt_part_record(head, record_, request_.key);
      if (!decrypted) return damage(decrypted.error().message);
      auto decoded = decode_with_data<DeltaPart>(record_);
      if (!decoded) return damage("a part is malformed");
      auto& [part, packed] = *decoded;
      part.packed = packed;
      if (Status applied = apply(part, delta.disks); !applied) return applied;
    }
    return ok_status();
  }

  Status apply(const DeltaPart& part, const DiskSizes& disks) {
    const auto data = unpack_part(part, disks);
    if (!data) return damage(data.error().message);
    std::string_view rest = data.value().view();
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
  UndoWriter undo_;
  std::string record_;  // of the current part
  std::map<std::string, ServedDisk> disks_;
  std::map<std::string, UndoRecorder> recorders_;
  std::map<std::string, Hasher> hashes_;
  std::map<std::string, BlockSink*> sinks_;
  std::size_t position_ = 0;  // in request_.deltas
  std::optional<std::uint64_t> damaged_;
};

}  // namespace

ReplicatorResult apply_deltas(const ApplyRequest& request) {
  Applier applier(request);
  const Status done = applier.run();
  return {done, applier.damaged(), applier.exceeds_limit()};
}

}  // namespace clusterd::site
