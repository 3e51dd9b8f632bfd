#include "resource-agents/block/capture/capture.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <pugixml.hpp>
#include <system_error>
#include <thread>
#include <utility>

#include "clusterd/os/memory_file.h"
#include "resource-agents/block/capture/bitmap_anchor.h"
#include "resource-agents/block/capture/bitmap_image.h"
#include "resource-agents/block/image/disk_image.h"
#include "resource-agents/block/image/temporary_encryption.h"
#include "resource-agents/libvirt/files/external_migration.h"
#include "resource-agents/libvirt/inventory/qemu_process.h"

namespace clusterd::block {
namespace {

constexpr Duration kHandshakeEnded{15'000};  // QEMU drops a handshake after 10 s
constexpr Duration kJobEndTimeout{5000};
constexpr Duration kExportEndTimeout{1000};
constexpr Duration kJobPollInterval{5};
constexpr Duration kCancelPollInterval{50};
// The largest reply to a reader, with room for the kernel's overhead.
constexpr std::uint64_t kNeededSocketBuffer = 192 * 1024;
constexpr std::size_t kDescriptorSetsPerDisk = 2;  // for the map and the scratch file

// libvirt numbers its descriptor sets from zero. Every capture of a consumer uses the same numbers,
// because QEMU closes the descriptors of a set only while the guest runs, and else at its next use.
std::size_t first_descriptor_set(const std::string& prefix) {
  return (1U << 30) + (prefix == kReplicationBitmapPrefix ? 1U << 16 : 0);
}

Error disks_changed() {
  return {"the domain's disks have changed while the capture was prepared"};
}

// Returns whether an entry in QEMU's list of jobs or exports has an id that begins with `stem`.
bool has_id(const nlohmann::json& entry, const std::string& stem) {
  return entry.is_object() && entry.value("id", "").starts_with(stem);
}

// Opens the socket file and removes its name, because any other client would crash QEMU when it
// disconnects. Follows no link: a compromised QEMU must not get root's connection to another
// server.
Result<Descriptor> take_socket(const std::filesystem::path& path) {
  const int flags = O_PATH | O_NOFOLLOW | O_CLOEXEC;
  const Descriptor directory(::open(path.parent_path().c_str(), flags | O_DIRECTORY));
  Descriptor file(::openat(directory.get(), path.filename().c_str(), flags));
  struct stat status{};
  if (::fstat(file.get(), &status) != 0 || !S_ISSOCK(status.st_mode) ||
      ::unlinkat(directory.get(), path.filename().c_str(), 0) != 0) {
    return Error{"cannot open QEMU's socket " + path.string()};
  }
  return Result<Descriptor>(std::move(file));
}

Status check_socket_buffer() {
  const Descriptor probe(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  int size = 0;
  socklen_t length = sizeof size;
  if (::getsockopt(probe.get(), SOL_SOCKET, SO_SNDBUF, &size, &length) == 0 &&
      static_cast<std::uint64_t>(size) >= kNeededSocketBuffer) {
    return ok_status();
  }
  return Error{fmt::format("a capture needs net.core.wmem_default of at least {}, but it is {}",
                           kNeededSocketBuffer, size)};
}

std::string scratch_path(const std::string& directory, const std::string& target) {
  return fmt::format("{}/{}.qcow2", directory, target);
}

std::string scratch_secret(const std::string& directory) {
  return export_name(directory, "secret");
}

// The map writes whole clusters, also at the end of the disk.
std::uint64_t scratch_size(const BlockNode& disk) {
  return (disk.size + kMapCluster - 1) / kMapCluster * kMapCluster;
}

// Returns the options of a node for the file. QEMU receives it open, so it needs neither an owner
// nor an AppArmor rule.
Result<nlohmann::json> pass_file(const Monitor& monitor, std::size_t descriptor_set, int fd) {
  const auto passed = monitor.run("add-fd", {{"fdset-id", descriptor_set}}, fd);
  if (!passed) return passed.error();
  return nlohmann::json{{"driver", "file"},
                        {"filename", fmt::format("/dev/fdset/{}", descriptor_set)},
                        {"locking", "off"}};
}

// Returns the options of a node that stores clusters in the qcow2 image `file` as far as it can.
// No write fails, because one child of the quorum accepts everything. A cluster that the image has
// not stored cannot be read, because both its backing node and that child fail (D4).
// `secret` is the id of the image's passphrase, or empty.
nlohmann::json lossy_store(const nlohmann::json& file, std::uint64_t size,
                           const std::string& secret) {
  const nlohmann::json rule = {{"event", "none"}, {"iotype", "read"}};
  // With `read-zeroes`, a lost block could be reported as a hole.
  const nlohmann::json nothing = {{"driver", "null-co"}, {"size", size}, {"read-zeroes", false}};
  const nlohmann::json unreadable = {
      {"driver", "blkdebug"}, {"image", nothing}, {"inject-error", nlohmann::json::array({rule})}};
  nlohmann::json image = {{"driver", "qcow2"}, {"file", file}, {"backing", unreadable}};
  if (!secret.empty()) image["encrypt"] = {{"format", "luks"}, {"key-secret", secret}};
  return {{"driver", "quorum"},
          {"vote-threshold", 1},
          {"read-pattern", "fifo"},
          {"children", nlohmann::json::array({image, unreadable})}};
}

// Returns the name of the node that add_anchored_bitmap() uses for a disk. It has the length of the
// scratch node's name, which is close to QEMU's limit.
std::string helper_name(std::string scratch_node) {
  scratch_node[scratch_node.rfind('-')] = '_';
  return scratch_node;
}

Result<std::string> live_xml(libvirt::Session& session, virDomainPtr domain) {
  const libvirt::Text xml(
      session.call("virDomainGetXMLDesc", [&] { return virDomainGetXMLDesc(domain, 0); }));
  if (!xml) return libvirt::last_error("cannot read the domain's XML");
  return std::string(xml.get());
}

// Returns libvirt's indexes of the images of each disk, from the top of its backing chain.
std::map<std::string, std::vector<std::string>> image_indexes(const std::string& xml) {
  pugi::xml_document document;
  document.load_string(xml.c_str());
  std::map<std::string, std::vector<std::string>> indexes;
  for (const pugi::xml_node& disk : document.child("domain").child("devices").children("disk")) {
    std::vector<std::string>& chain = indexes[disk.child("target").attribute("dev").value()];
    chain.emplace_back(disk.child("source").attribute("index").value());
    for (auto below = disk.child("backingStore"); below.attribute("index");
         below = below.child("backingStore")) {
      chain.emplace_back(below.attribute("index").value());
    }
  }
  return indexes;
}

Status check_no_other_job(libvirt::Session& session, virDomainPtr domain) {
  virDomainJobInfo job{};
  if (session.call("virDomainGetJobInfo", [&] { return virDomainGetJobInfo(domain, &job); }) < 0) {
    return libvirt::last_error("cannot query the domain's job");
  }
  const auto block_jobs = Monitor(session, domain).run("query-jobs", {});
  if (!block_jobs) return block_jobs.error();
  const auto is_capture = [](const auto& entry) {
    return has_id(entry, kCaptureNameStem) && entry.value("type", "") == "backup";
  };
  if (job.type == VIR_DOMAIN_JOB_NONE &&
      std::all_of(block_jobs.value().begin(), block_jobs.value().end(), is_capture)) {
    return ok_status();
  }
  return Error{"the domain has another job; see `virsh domjobinfo` and `virsh blockjob`"};
}

// The kernel lists the listening socket and the server end of each connection under the same path.
bool has_connections(const std::string& socket) {
  std::ifstream table("/proc/net/unix");
  int found = 0;
  for (std::string line; std::getline(table, line);) found += line.ends_with(" " + socket) ? 1 : 0;
  return found > 1;
}

// Deleting an export closes its connections in QEMU's main thread, which is safe. Only then may the
// duplicates be closed. QEMU rejects the names that do not exist.
Status disconnect_readers(const Monitor& monitor, const std::string& directory,
                          const CaptureRecord& record) {
  for (const std::string& target : record.targets) {
    const auto deleted = monitor.attempt(
        "block-export-del", {{"id", export_name(directory, target)}, {"mode", "hard"}});
    if (!deleted) return deleted.error();
    for (int i = 0; i < record.connections; ++i) {
      const auto closed =
          monitor.attempt("closefd", {{"fdname", parked_name(directory, target, i)}});
      if (!closed) return closed.error();
    }
  }
  return ok_status();
}

// Waits briefly until the capture's exports are gone, so that no connection closes during the next
// drain. Returns whether another capture has an export.
Result<bool> await_end_of_exports(const Monitor& monitor, const std::string& directory) {
  const auto deadline = libvirt::Clock::now() + kExportEndTimeout;
  for (;; std::this_thread::sleep_for(kJobPollInterval)) {
    const auto exports = monitor.run("query-block-exports", {});
    if (!exports) return exports.error();
    const auto count = [&](const std::string& stem) {
      return std::count_if(exports.value().begin(), exports.value().end(),
                           [&](const auto& entry) { return has_id(entry, stem); });
    };
    const auto own = count(export_name(directory, ""));
    if (own == 0 || libvirt::Clock::now() > deadline) return count(kCaptureNameStem) > own;
  }
}

// QEMU's main loop hangs for good if the server is stopped during a handshake. Such a connection
// ends when its reader has exited, or else at QEMU's timeout.
Status stop_server(const Monitor& monitor, const std::string& socket) {
  const auto timed_out = libvirt::Clock::now() + kHandshakeEnded;
  while (has_connections(socket) && libvirt::Clock::now() < timed_out) {
    std::this_thread::sleep_for(kJobPollInterval);
  }
  const auto stopped = monitor.attempt("nbd-server-stop", {});
  return stopped ? ok_status() : stopped.error();
}

// QEMU rejects the deletion until the node's job and its export have ended.
Status delete_scratch_node(const Monitor& monitor, const std::string& node) {
  const auto deadline = libvirt::Clock::now() + kJobEndTimeout;
  while (libvirt::Clock::now() < deadline) {
    const auto deleted = monitor.attempt("blockdev-del", {{"node-name", node}});
    if (!deleted) return deleted.error();
    if (deleted.value()) return ok_status();
    std::this_thread::sleep_for(kJobPollInterval);
  }
  return Error{"QEMU has not ended the backup job yet"};
}

// A capture has scratch nodes before it uses the NBD server, and deletes them last. Without them,
// a server is that of another capture or program. The last capture with an export stops it.
Status end_jobs(const Monitor& monitor, const std::string& directory, const CaptureRecord& record,
                CaptureGroup::Server& server) {
  const auto server_is_used = await_end_of_exports(monitor, directory);
  if (!server_is_used) return server_is_used.error();
  const auto nodes = monitor.block_nodes();
  if (!nodes) return nodes.error();
  std::vector<std::string> attached;
  for (std::size_t i = 0; i < record.targets.size(); ++i) {
    const std::string node = scratch_name(directory, i);
    if (nodes.value().contains(helper_name(node))) {
      const auto deleted = monitor.run("blockdev-del", {{"node-name", helper_name(node)}});
      if (!deleted) return deleted.error();
    }
    if (!nodes.value().contains(node)) continue;
    attached.push_back(node);
    const auto cancelled = monitor.attempt("job-cancel", {{"id", node}});
    if (!cancelled) return cancelled.error();
  }
  if (!attached.empty() && !record.socket.empty() && !server_is_used.value()) {
    if (Status stopped = stop_server(monitor, record.socket); !stopped) return stopped;
    server = {};
  }
  for (const std::string& node : attached) {
    if (Status deleted = delete_scratch_node(monitor, node); !deleted) return deleted;
  }
  return ok_status();
}

// The QEMU of a paused guest keeps the files open, so they are emptied to free their space.
Status release_scratch_files(const Monitor& monitor, const std::string& directory,
                             const CaptureRecord& record) {
  std::size_t set = first_descriptor_set(record.prefix);
  for (const std::string& target : record.targets) {
    for (std::size_t i = 0; i < kDescriptorSetsPerDisk; ++i) {
      const auto removed = monitor.attempt("remove-fd", {{"fdset-id", set++}});
      if (!removed) return removed.error();
    }
    const std::string path = scratch_path(directory, target);
    std::error_code error;
    std::filesystem::resize_file(path, 0, error);
    if (error && error != std::errc::no_such_file_or_directory) {
      return Error{error.message()}.in("cannot empty " + path);
    }
  }
  // QEMU needs the secret until now, because it opens all images again after a memory snapshot.
  const auto forgotten = monitor.attempt("object-del", {{"id", scratch_secret(directory)}});
  return forgotten ? ok_status() : forgotten.error();
}

// libvirt cannot close a disk that is detached during a capture, and does not try again. QEMU would
// keep its images open, and write their bitmaps when it exits. QEMU rejects this for a node in use.
Status close_detached_images(const Monitor& monitor, const std::string& xml,
                             const CaptureRecord& record) {
  std::set<std::string> in_use;
  for (const auto& [target, chain] : image_indexes(xml)) in_use.insert(chain.begin(), chain.end());
  for (const std::string& index : record.images) {
    if (in_use.contains(index)) continue;
    for (const char* layer : kNodeLayers) {
      const auto closed =
          monitor.attempt("blockdev-del", {{"node-name", "libvirt-" + index + layer}});
      if (!closed) return closed.error();
    }
  }
  return ok_status();
}

Status settle_bitmaps(const Monitor& monitor, const CaptureRecord& record) {
  if (record.point.empty()) return ok_status();
  return remove_bitmaps(monitor, [&](const std::string& name) {
    return is_obsolete_bitmap(name, record.prefix, record.point, record.confirmed);
  });
}

}  // namespace

Status remove_bitmaps(const Monitor& monitor,
                      const std::function<bool(const std::string&)>& is_obsolete) {
  const auto nodes = monitor.block_nodes();
  if (!nodes) return nodes.error();
  for (const auto& [name, node] : nodes.value()) {
    for (const DirtyBitmap& bitmap : node.bitmaps) {
      if (!is_obsolete(bitmap.name)) continue;
      // QEMU rejects this for a read-only backing file. Its bitmap stays correct, and is removed
      // after the file has become the top of its chain again.
      const auto removed =
          monitor.attempt("block-dirty-bitmap-remove", {{"node", name}, {"name", bitmap.name}});
      if (!removed) return removed.error();
    }
  }
  return ok_status();
}

Result<LiveDisks> inspect_disks(libvirt::Session& session, virDomainPtr domain) {
  const auto xml = live_xml(session, domain);
  if (!xml) return xml.error();
  const auto nodes = Monitor(session, domain).block_nodes();
  if (!nodes) return nodes.error();
  LiveDisks disks{xml.value(), {}};
  for (const auto& [target, chain] : image_indexes(disks.xml)) {
    const BlockNode* top = node_of_source(nodes.value(), chain.front());
    if (top == nullptr) continue;
    BlockNode& node = disks.nodes[target] = *top;
    for (auto index = chain.begin() + 1; index != chain.end(); ++index) {
      const auto storage = nodes.value().find("libvirt-" + *index + "-storage");
      node.backing_files.push_back(storage == nodes.value().end() ? "" : storage->second.file);
    }
    node.backing_digest = digest_backing_files(node.backing_files);
    require_anchors(node);
  }
  return disks;
}

Status Capture::inspect() {
  if (Status fits = check_socket_buffer(); !fits) return fits;
  domain_ = libvirt::find_domain(session_, request_.domain);
  if (!domain_) return libvirt::last_error("cannot find the domain");
  if (Status idle = check_no_other_job(session_, domain_.get()); !idle) return idle;
  const auto live = inspect_disks(session_, domain_.get());
  if (!live) return live.error();
  xml_ = live.value().xml;
  const auto indexes = image_indexes(xml_);
  record_ = {request_.domain, request_.prefix, request_.kept_points ? "" : request_.point,
             request_.targets};
  record_.connections = request_.connections;
  for (const std::string& target : request_.targets) {
    const auto node = live.value().nodes.find(target);
    if (node == live.value().nodes.end()) {
      return Error{"QEMU has no block nodes with known names for the disk " + target};
    }
    const std::vector<std::string>& chain = indexes.at(target);
    record_.images.insert(record_.images.end(), chain.begin(), chain.end());
    disks_.push_back(
        {target, node->second, scratch_name(request_.directory, disks_.size()), {}, std::nullopt});
  }
  return ok_status();
}

Status Capture::reserve() {
  const auto passphrase = temporary_passphrase(xml_);
  if (!passphrase) return passphrase.error();
  for (Disk& disk : disks_) {
    auto file = ScratchFile::create(scratch_path(request_.directory, disk.target),
                                    scratch_size(disk.node), request_.reserve, passphrase.value());
    if (!file) return file.error();
    disk.scratch.emplace(std::move(file).value());
  }
  Status recorded = write_capture_record(request_.directory, record_);
  if (!recorded || passphrase.value().empty()) return recorded;
  secret_ = scratch_secret(request_.directory);
  const auto added = monitor().run(
      "object-add", {{"qom-type", "secret"}, {"id", secret_}, {"data", passphrase.value()}});
  return added ? ok_status() : added.error();
}

Status Capture::track() {
  const CaptureGroup::Turn turn(CaptureGroup::of(request_.domain));
  if (!turn.status()) return turn.status();
  for (Disk& disk : disks_) {
    if (request_.shared.contains(disk.target)) continue;
    if (Status tracked = track_disk(disk); !tracked) return tracked;
  }
  return ok_status();
}

// The job's target is a map in memory, so that the guest's write succeeds even if the scratch file
// is full. A block that the map lists is read from the scratch file, and never from the disk.
Status Capture::attach_scratch(const Disk& disk, std::size_t descriptor_set) {
  const Descriptor map = file_in_memory("");
  if (Status written = write_block_map(map.get(), disk.node.size); !written) return written;
  const auto map_file = pass_file(monitor(), descriptor_set, map.get());
  if (!map_file) return map_file.error();
  const auto file = pass_file(monitor(), descriptor_set + 1, disk.scratch->descriptor());
  if (!file) return file.error();
  const nlohmann::json data = lossy_store(file.value(), scratch_size(disk.node), secret_);
  // QEMU rejects a snapshot of a node that is a backing image, so a filter stands in between.
  // Without rules, blkdebug does nothing. A `raw` node would hide the disk's backing chain.
  const nlohmann::json backing = {{"driver", "blkdebug"}, {"image", disk.node.name}};
  const auto added = monitor().run("blockdev-add", {{"driver", "qcow2"},
                                                    {"node-name", disk.scratch_node},
                                                    {"file", map_file.value()},
                                                    {"data-file", data},
                                                    {"backing", backing}});
  return added ? ok_status() : added.error();
}

Status Capture::track_disk(Disk& disk) {
  disk.bases = usable_bitmaps(disk.node.bitmaps, request_.prefix, disk.target);
  if (request_.point.empty()) return ok_status();
  std::erase_if(disk.bases, [this](const auto& base) {
    return request_.kept_points && !request_.kept_points->contains(base.first);
  });
  for (const DirtyBitmap& bitmap : disk.node.bitmaps) {
    const auto is_base = [&](const auto& base) {
      return bitmap.name == base.second || bitmap.name == anchor_name(disk.node, base.second);
    };
    if (!bitmap.name.starts_with(request_.prefix) ||
        std::any_of(disk.bases.begin(), disk.bases.end(), is_base)) {
      continue;
    }
    const auto removed = monitor().run("block-dirty-bitmap-remove",
                                       {{"node", disk.node.name}, {"name", bitmap.name}});
    if (!removed) return removed.error();
  }
  return add_anchored_bitmap(monitor(), disk.node,
                             disk_bitmap_name(request_.prefix, request_.point, disk.target),
                             helper_name(disk.scratch_node));
}

Status Capture::begin() {
  const CaptureGroup::Turn turn(CaptureGroup::of(request_.domain));
  return turn.status() ? start_jobs() : turn.status();
}

// The turn also pauses the readers of a backup, because pausing the guest drains its disks.
Result<PauseOutcome> Capture::begin_at(const PauseWindow& window,
                                       const std::function<bool()>& cancelled) {
  using libvirt::Clock;
  const auto called = Clock::now();
  const auto due = std::max(called, window.earliest - window.lead);
  while (Clock::now() < due) {
    if (cancelled()) return Error{"the capture was cancelled"};
    std::this_thread::sleep_until(std::min(due, Clock::now() + kCancelPollInterval));
  }
  const CaptureGroup::Turn turn(CaptureGroup::of(request_.domain));
  if (!turn.status()) return turn.status().error();
  // During a migration or a snapshot, libvirt would pause the guest and not let it be resumed.
  if (Clock::now() < window.earliest) {
    if (const Status idle = check_no_other_job(session_, domain_.get()); !idle) return idle.error();
  }
  PauseOutcome outcome{false, called, std::chrono::floor<Duration>(due - called),
                       std::chrono::ceil<Duration>(Clock::now() - due)};
  const Status begun = begin_in_pause(
      session_, domain_.get(), request_.directory, window, [this] { return start_jobs(); },
      outcome);
  if (!begun) return begun.error();
  return outcome;
}

// Both halves need one turn. If another capture began between them, its filter would come between
// the scratch node and the disk, and QEMU could not insert this capture's filter below it.
Status Capture::start_jobs() {
  std::size_t set = first_descriptor_set(request_.prefix);
  for (const Disk& disk : disks_) {
    if (Status attached = attach_scratch(disk, set); !attached) return attached;
    set += kDescriptorSetsPerDisk;
  }
  // From now on, QEMU rejects commits and copies of the disks. Until now it did not.
  if (Status idle = check_no_other_job(session_, domain_.get()); !idle) return idle;
  nlohmann::json actions = nlohmann::json::array();
  for (const Disk& disk : disks_) {
    const nlohmann::json job = {{"job-id", disk.scratch_node},
                                {"device", disk.node.name},
                                {"target", disk.scratch_node},
                                {"sync", "none"}};
    actions.push_back({{"type", "blockdev-backup"}, {"data", job}});
  }
  const auto begun = monitor().run("transaction", {{"actions", actions}});
  return begun ? ok_status() : begun.error();
}

// After a snapshot or a resize before the instant, the bitmaps lack changes that the capture has.
Status Capture::check_disks_unchanged() {
  const auto live = inspect_disks(session_, domain_.get());
  if (!live) return live.error();
  if (image_indexes(live.value().xml) != image_indexes(xml_)) return disks_changed();
  for (const Disk& disk : disks_) {
    const auto node = live.value().nodes.find(disk.target);
    if (node == live.value().nodes.end() || node->second.size != disk.node.size) {
      return disks_changed();
    }
    const auto usable = usable_bitmaps(node->second.bitmaps, request_.prefix, disk.target);
    if (!std::ranges::includes(usable, disk.bases)) return disks_changed();
  }
  return ok_status();
}

// Starts the NBD server, unless another capture has done so.
Status Capture::join_server(CaptureGroup::Server& server) {
  const auto recorded_run = libvirt::recorded_domain(virDomainGetName(domain_.get()));
  if (!recorded_run) return Error{"libvirt has no status file of the domain"};
  record_.socket = recorded_run->directory + "/capture.sock";
  const Status recorded = write_capture_record(request_.directory, record_);
  if (!recorded) return recorded.error();
  const nlohmann::json address = {{"type", "unix"}, {"data", {{"path", record_.socket}}}};
  // QEMU's default of 100 connections would limit a VM to 16 disks. Zero means no limit.
  const auto started =
      monitor().attempt("nbd-server-start", {{"addr", address}, {"max-connections", 0}});
  if (!started) return started.error();
  if (started.value()) {
    server = {};
    auto file = take_socket(record_.socket);
    if (!file) return file.error();
    server = {record_.socket, std::move(file).value()};
  }
  if (server.path == record_.socket) return ok_status();
  const Error rejected{"QEMU cannot start an NBD server at " + std::exchange(record_.socket, "") +
                       "; another program may be running a backup"};
  const Status noted = write_capture_record(request_.directory, record_);
  return noted ? rejected : noted.error();
}

// The export has frozen copies of the bitmaps. They are made after the instant, so they mark too
// many blocks, and never too few.
Status Capture::add_export(const Disk& disk) {
  const std::string& scratch_node = disk.scratch_node;
  nlohmann::json copies = nlohmann::json::array();
  for (const auto& [point, copy] : disk.bases) {
    const nlohmann::json source = {{"node", disk.node.name}, {"name", copy}};
    const auto added = monitor().run("block-dirty-bitmap-add",
                                     {{"node", scratch_node},
                                      {"name", copy},
                                      {"granularity", bitmap_granularity(copy, disk.node.size)},
                                      {"disabled", true}});
    if (!added) return added.error();
    const auto merged = monitor().run(
        "block-dirty-bitmap-merge",
        {{"node", scratch_node}, {"target", copy}, {"bitmaps", nlohmann::json::array({source})}});
    if (!merged) return merged.error();
    copies.push_back(copy);
  }
  const std::string name = export_name(request_.directory, disk.target);
  const auto exported = monitor().run("block-export-add", {{"type", "nbd"},
                                                           {"id", name},
                                                           {"name", name},
                                                           {"node-name", scratch_node},
                                                           {"bitmaps", copies}});
  return exported ? ok_status() : exported.error();
}

// An administrator's snapshot drains the disks too. libvirt records that job in the domain's status
// file before it sends the first command. Every monitor command also rewrites the file.
Status Capture::watch_libvirt_jobs() {
  if (xml_.find("iothread") == std::string::npos) return ok_status();
  const std::string file = std::string(virDomainGetName(domain_.get())) + ".xml";
  const auto on_change = [this, file](const std::string& directory,
                                      const std::set<std::string>& names) {
    if (!names.empty() && !names.contains(file)) return;
    pugi::xml_document status;
    status.load_file((directory + "/" + file).c_str());  // a domain without the file has no job
    const auto job = status.child("domstatus").child("job");
    if (std::string_view(job.attribute("async").value()) != "snapshot") {
      snapshot_pause_.reset();
    } else if (!snapshot_pause_) {
      snapshot_pause_.emplace(CaptureGroup::of(request_.domain));
    }
  };
  try {
    job_watcher_.emplace(Duration(0), on_change).watch(libvirt::kStatusDirectory);
  } catch (const std::system_error& error) {
    return Error{error.what()}.in("cannot watch libvirt's jobs");
  }
  return ok_status();
}

Result<std::vector<CapturedDisk>> Capture::connect() {
  const CaptureGroup::Turn turn(CaptureGroup::of(request_.domain));
  if (!turn.status()) return turn.status().error();
  if (const Status same = check_disks_unchanged(); !same) return same.error();
  if (const Status watched = watch_libvirt_jobs(); !watched) return watched.error();
  if (const Status joined = join_server(turn.server()); !joined) return joined.error();
  std::vector<CapturedDisk> captured;
  for (const Disk& disk : disks_) {
    if (const Status added = add_export(disk); !added) return added.error();
    captured.push_back({disk.target, export_name(request_.directory, disk.target), disk.bases, {}});
  }
  for (CapturedDisk& disk : captured) {
    for (int i = 0; i < request_.connections; ++i) {
      auto connection = connect_socket(fmt::format("/proc/self/fd/{}", turn.server().file.get()));
      if (!connection) return connection.error();
      // Before the handshake, a connection is in QEMU's main thread, and may be closed safely.
      const auto parked =
          monitor().run("getfd", {{"fdname", parked_name(request_.directory, disk.target, i)}},
                        connection.value().get());
      if (!parked) return parked.error();
      const Status added = turn.add_reader(request_.directory, connection.value().get());
      if (!added) return added.error();
      disk.connections.push_back(std::move(connection).value());
    }
  }
  return Result<std::vector<CapturedDisk>>(std::move(captured));
}

Status Capture::renew_reserve() {
  for (Disk& disk : disks_) {
    if (Status renewed = disk.scratch->renew(); !renewed) return renewed;
  }
  return ok_status();
}

Status Capture::check_guest_stays() const {
  const std::string name = virDomainGetName(domain_.get());
  auto leaves = libvirt::migrates_externally(name);
  if (leaves && !leaves.value()) leaves = libvirt::is_being_saved(name);
  if (!leaves) return leaves.error();
  if (leaves.value()) return Error{"another program is migrating or saving the guest"};
  return ok_status();
}

Status Capture::check_scratch() const {
  for (const Disk& disk : disks_) {
    if (Status written = disk.scratch->check_writeback(); !written) return written;
  }
  return ok_status();
}

Status Capture::confirm() {
  record_.confirmed = true;
  return write_capture_record(request_.directory, record_);
}

static Status close_capture(libvirt::Session& session, const std::string& directory,
                            bool settles_bitmaps) {
  const auto read = read_capture_record(directory);
  if (!read) return read.error();
  if (!read.value()) return ok_status();
  const CaptureRecord& record = *read.value();
  if (Status up = session.ensure(libvirt::Clock::now() + std::chrono::seconds(2)); !up) return up;
  const libvirt::Domain domain = libvirt::find_domain(session, record.domain);
  if (!domain && libvirt::last_error_code() != VIR_ERR_NO_DOMAIN) {
    return libvirt::last_error("cannot find the domain");
  }
  if (Status runs = end_guest_pause(session, record.domain, directory); !runs) return runs;
  CaptureGroup& group = CaptureGroup::of(record.domain);
  // This continues even if a reader cannot be paused, because the guest must not wait for it.
  const CaptureGroup::Turn turn(group);
  if (!domain || virDomainIsActive(domain.get()) == 0) {
    group.remove_readers(directory);
    turn.server() = {};
    return ok_status();
  }
  const Monitor monitor(session, domain.get());
  if (Status closed = disconnect_readers(monitor, directory, record); !closed) return closed;
  group.remove_readers(directory);
  if (Status ended = end_jobs(monitor, directory, record, turn.server()); !ended) return ended;
  if (Status freed = release_scratch_files(monitor, directory, record); !freed) return freed;
  if (!settles_bitmaps) return ok_status();
  if (Status settled = settle_bitmaps(monitor, record); !settled) return settled;
  const auto xml = live_xml(session, domain.get());
  return xml ? close_detached_images(monitor, xml.value(), record) : xml.error();
}

Status release_capture(libvirt::Session& session, const std::string& directory) {
  return close_capture(session, directory, false);
}

Status end_capture(libvirt::Session& session, const std::string& directory) {
  return close_capture(session, directory, true);
}

}  // namespace clusterd::block
