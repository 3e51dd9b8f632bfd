#include "clusterd/ctl/mirror/new_mirrors.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <set>
#include <tuple>

#include "clusterd/ctl/config/apply.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/ctl_mirror.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/vm_create.h"

namespace clusterd::ctl {
namespace {

// Resources that were configured by hand usually count from minor 0 and port 7788.
constexpr std::uint32_t kFirstMirrorMinor = 100;
constexpr std::uint16_t kFirstMirrorPort = 7800;
constexpr std::uint64_t kSlowestZeroingRate = 10U << 20;  // bytes per second
constexpr Duration kMirrorRetryPeriod{15'000};            // in which a node may overcome a problem

bool is_copy_connected(const MirrorCopyReport& copy) {
  return !copy.connection.empty() && copy.connection != text_of(MirrorLink::standalone) &&
         copy.connection != text_of(MirrorLink::connecting);
}

}  // namespace

std::variant<Descriptor, Notice> open_blank_mirror(const Options& options,
                                                   const std::string& mirror,
                                                   const std::string& device) {
  const auto failure = [&] {
    return notice::create_file_unusable(device, std::string(std::strerror(errno)));
  };
  Descriptor file(::open(device.c_str(), O_RDONLY | O_EXCL | O_CLOEXEC));
  const off_t size = file ? ::lseek(file.get(), 0, SEEK_END) : -1;
  if (size < 0) return failure();
  const std::string zeros(4U << 20, '\0');
  std::string block = zeros;
  ProgressBar bar(options);
  for (off_t offset = 0;;) {
    const ssize_t count = ::pread(file.get(), block.data(), block.size(), offset);
    if (count < 0) return failure();
    if (count == 0) return file;
    if (block != zeros) return notice::create_mirror_has_data(mirror, device);
    ::posix_fadvise(file.get(), offset, count, POSIX_FADV_DONTNEED);
    offset += count;
    bar.show("Checking that " + mirror + " is empty", static_cast<std::uint64_t>(offset),
             static_cast<std::uint64_t>(size));
  }
}

std::optional<Notice> NewMirrors::choose_nodes(const StatusReport& status, NodeId self,
                                               const std::string& peer) {
  const auto own = std::ranges::find(status.nodes, self, &NodeReport::id);
  if (own == status.nodes.end() || !status.synced) return notice::ctl_wait_state_outdated();
  std::set<std::string> able;
  for (const NodeReport& node : status.nodes) {
    const bool mirrors = stored_.nodes.contains(node.name) && stored_.nodes.at(node.name).mirroring;
    if (mirrors && node.state == NodeStatus::online) able.insert(node.name);
  }
  if (able.erase(own->name) == 0) return notice::create_mirror_node_unusable(own->name);
  if (able.empty() || peer == own->name) return notice::create_mirror_needs_peer(own->name);
  if (!peer.empty() && !able.contains(peer)) return notice::create_mirror_node_unusable(peer);
  const auto cost = [&](const std::string& node) {
    bool is_new = true;
    std::uint64_t bytes = 0;
    for (const MirrorReport& mirror : status.mirrors) {
      if (std::ranges::count(mirror.copies, node, &MirrorCopyReport::node) == 0) continue;
      bytes += mirror.size;
      if (mirror.name.starts_with(vm_ + "-") && mirror.vm.empty()) is_new = false;
    }
    return std::tuple(is_new, bytes);
  };
  nodes_ = {own->name, peer.empty() ? *std::ranges::min_element(able, {}, cost) : peer};
  return std::nullopt;
}

ImageFile NewMirrors::add(const std::string& suffix, std::uint64_t size) {
  const std::string name = vm_ + "-" + suffix;
  MirrorDeclaration mirror{.minor = kFirstMirrorMinor, .port = kFirstMirrorPort};
  const auto is_taken = [&](auto number) {
    const auto has_it = [&](const auto& other) { return other.second.*number == mirror.*number; };
    return std::ranges::any_of(stored_.mirrors, has_it) || std::ranges::any_of(planned_, has_it);
  };
  while (is_taken(&MirrorDeclaration::minor) || ::access(mirror_device(mirror).c_str(), F_OK) == 0)
    ++mirror.minor;
  while (is_taken(&MirrorDeclaration::port)) ++mirror.port;
  if (stored_.mirrors.contains(name)) mirror = stored_.mirrors.at(name);
  if (!std::ranges::is_permutation(mirror.nodes, nodes_)) mirror.nodes = nodes_;
  mirror.size = std::max((size + (1U << 20) - 1) >> 20 << 20, kSmallestNewMirror);
  planned_[name] = mirror;
  return {
      .path = mirror_device(mirror), .format = "raw", .size = *mirror.size, .block_device = true};
}

std::optional<Notice> NewMirrors::check_names() const {
  for (const auto& [name, mirror] : planned_) {
    if (stored_.mirrors.contains(name) && stored_.mirrors.at(name) != mirror)
      return notice::create_mirror_taken(name);
  }
  return std::nullopt;
}

bool NewMirrors::are_declared_in(const Configuration& config) const {
  return std::ranges::all_of(planned_, [&](const auto& mirror) {
    return std::ranges::count(config.mirrors, mirror) != 0;
  });
}

std::optional<Notice> NewMirrors::kept_notice() const {
  if (!declared_) return std::nullopt;
  std::vector<std::string> names;
  for (const auto& [name, mirror] : planned_) names.push_back(name);
  return notice::create_mirrors_kept(names);
}

WaitResult NewMirrors::check_ready(const StatusReport& status) {
  const auto rejection = [](const Notice& cause) {
    return ControlReply{ReplyCode::rejected, {cause}};
  };
  std::vector<Notice> unmet;
  std::vector<Notice> problems;
  for (const auto& [name, planned] : planned_) {
    const auto mirror = std::ranges::find(status.mirrors, name, &MirrorReport::name);
    if (mirror == status.mirrors.end() || mirror->device != mirror_device(planned))
      return rejection(notice::create_mirrors_changed());
    if (!mirror->vm.empty()) return rejection(notice::create_mirror_taken(name));
    if (mirror->writable && mirror->primary != nodes_.front())
      return rejection(notice::create_mirror_elsewhere(name, mirror->primary));
    for (const MirrorCopyReport& copy : mirror->copies) {
      if (copy.problem) problems.push_back(*copy.problem);
    }
    // Until the copies are connected, the other one may have data that this one lacks.
    if (mirror->writable && mirror->size >= planned.size &&
        std::ranges::all_of(mirror->copies, is_copy_connected))
      continue;
    unmet.push_back(notice::ctl_wait_pending(name, text_of(mirror->state), render(mirror->reason)));
  }
  if (problems.empty()) {
    failing_since_.reset();
    return unmet.empty() ? WaitResult(ControlReply{}) : unmet;
  }
  if (!failing_since_) failing_since_ = status.time;
  if (status.time - *failing_since_ < kMirrorRetryPeriod) return problems;
  return ControlReply{ReplyCode::rejected, problems};
}

std::optional<ControlReply> NewMirrors::declare(const Options& options) {
  const auto fetched = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const auto& now = std::get<Configuration>(fetched);
  if (now.mirrors != stored_.mirrors)
    return ControlReply{ReplyCode::rejected, {notice::create_mirrors_changed()}};
  if (!are_declared_in(now)) {
    Declarations change;
    change.mirrors = planned_;
    const ControlReply reply = apply_declarations(options, change, now.version).reply;
    if (reply.code != ReplyCode::done) return reply;
  }
  declared_ = true;
  return std::nullopt;
}

std::optional<ControlReply> NewMirrors::prepare(const Options& options) {
  if (auto failed = declare(options)) return failed;
  Options extended = options;
  for (const auto& [name, mirror] : planned_)
    extended.timeout += std::chrono::seconds(*mirror.size / kSlowestZeroingRate);
  const auto check = [&](const Options&) -> WaitResult {
    const auto fetched = fetch_status(options);
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
    return check_ready(std::get<StatusReport>(fetched));
  };
  if (auto ready = poll_until(extended, "connected", check); ready.code != ReplyCode::done)
    return ready;
  // The volumes of a deleted mirror are kept, so even a new declaration can have data.
  for (const auto& [name, mirror] : planned_) {
    auto opened = open_blank_mirror(options, name, mirror_device(mirror));
    if (const auto* problem = std::get_if<Notice>(&opened))
      return ControlReply{ReplyCode::rejected, {*problem}};
    devices_.push_back(std::get<Descriptor>(std::move(opened)));
  }
  // Reading can take hours, in which a VM may have been given one of the mirrors.
  const ControlReply ready = poll_until(options, "connected", check);
  return ready.code == ReplyCode::done ? std::nullopt : std::optional(ready);
}

}  // namespace clusterd::ctl
