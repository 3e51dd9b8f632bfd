#include "resource-agents/backup/capture.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <pugixml.hpp>
#include <sstream>
#include <system_error>
#include <thread>

#include "resource-agents/backup/capture_record.h"
#include "resource-agents/backup/disk_image.h"

namespace clusterd::backup {
namespace {

constexpr const char* kQemuStateDirectory = "/var/lib/libvirt/qemu";
constexpr int kBitmapGranularity = 64 * 1024;
constexpr Duration kHandshakeEnded{15'000};  // QEMU drops a handshake after 10 s
constexpr Duration kJobEndTimeout{5000};
constexpr Duration kJobPollInterval{20};
// The largest reply to a reader, with room for the kernel's overhead.
constexpr std::uint64_t kNeededSocketBuffer = 192 * 1024;

// Returns the directory that libvirt has made for this run of the domain. QEMU may create a socket
// there, whatever its user and its AppArmor profile are.
Result<std::string> private_directory(virDomainPtr domain) {
  const std::string stem = fmt::format("domain-{}-", virDomainGetID(domain));
  // libvirt shortens the name, and a host that has crashed has directories of other domains.
  const std::string full = stem + virDomainGetName(domain);
  std::string best;
  std::error_code error;
  for (const auto& entry : std::filesystem::directory_iterator(kQemuStateDirectory, error)) {
    const std::string name = entry.path().filename();
    if (name.starts_with(stem) && full.starts_with(name) && name.size() > best.size()) best = name;
  }
  if (best.empty()) return Error{fmt::format("{} has no directory {}", kQemuStateDirectory, full)};
  return fmt::format("{}/{}", kQemuStateDirectory, best);
}

// Opens the socket file and removes its name, because any other client would crash QEMU when it
// disconnects. Follows no link: a compromised QEMU must not get root's connection to another
// server.
Result<Descriptor> take_socket(const std::filesystem::path& path) {
  const int flags = O_PATH | O_NOFOLLOW | O_CLOEXEC;
  const Descriptor directory(::open(path.parent_path().c_str(), flags | O_DIRECTORY));
  Descriptor file(::openat(directory.get(), path.filename().c_str(), flags));
  struct stat status {};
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

// Returns libvirt's description of the domain's backup job, or an empty text if there is none.
Result<std::string> backup_job_xml(libvirt::Session& session, virDomainPtr domain) {
  session.count("virDomainBackupGetXMLDesc");
  const libvirt::Text xml(virDomainBackupGetXMLDesc(domain, 0));
  if (xml) return std::string(xml.get());
  if (libvirt::last_error_code() == VIR_ERR_NO_DOMAIN_BACKUP) return std::string();
  return libvirt::last_error("cannot query the domain's backup job");
}

// Returns the path of the NBD socket if the capture in `directory` has a job, and else an empty
// text.
Result<std::string> socket_of_job(libvirt::Session& session, virDomainPtr domain,
                                  const std::string& directory) {
  const auto xml = backup_job_xml(session, domain);
  if (!xml) return xml.error();
  pugi::xml_document document;
  document.load_string(xml.value().c_str());
  const pugi::xml_node job = document.child("domainbackup");
  for (const pugi::xml_node& disk : job.child("disks").children()) {
    const std::string_view file = disk.child("scratch").attribute("file").value();
    if (file.starts_with(directory + "/")) {
      return std::string(job.child("server").attribute("socket").value());
    }
  }
  return std::string();
}

// The kernel lists the listening socket and the server end of each connection under the same path.
bool has_connections(const std::string& socket) {
  std::ifstream table("/proc/net/unix");
  int found = 0;
  for (std::string line; std::getline(table, line);) found += line.ends_with(" " + socket) ? 1 : 0;
  return found != 1;
}

// Deleting an export closes its connections in QEMU's main thread, which is safe. Only then may the
// duplicates be closed. QEMU rejects the names that do not exist.
Status disconnect_readers(const Monitor& monitor, const std::string& directory,
                          const CaptureRecord& record) {
  for (const std::string& target : record.targets) {
    const auto deleted = monitor.attempt(
        "block-export-del", {{"id", export_name(directory, target)}, {"mode", "hard"}});
    if (!deleted) return deleted.error();
    for (int i = 0; i < kConnectionsPerDisk; ++i) {
      const auto closed =
          monitor.attempt("closefd", {{"fdname", parked_name(directory, target, i)}});
      if (!closed) return closed.error();
    }
  }
  return ok_status();
}

Status end_job(libvirt::Session& session, virDomainPtr domain, const std::string& directory) {
  auto socket = socket_of_job(session, domain, directory);
  if (!socket) return socket.error();
  if (socket.value().empty()) return ok_status();
  // QEMU's main loop hangs for good if the server is stopped during a handshake. Such a connection
  // ends when its reader has exited, or else at QEMU's timeout.
  const auto timed_out = libvirt::Clock::now() + kHandshakeEnded;
  while (has_connections(socket.value()) && libvirt::Clock::now() < timed_out) {
    std::this_thread::sleep_for(kJobPollInterval);
  }
  // Another program may have replaced the job meanwhile.
  socket = socket_of_job(session, domain, directory);
  if (socket && !socket.value().empty() &&
      session.call("virDomainAbortJob", [&] { return virDomainAbortJob(domain); }) < 0) {
    return libvirt::last_error("cannot end the backup job");
  }
  // libvirt removes the job when it has processed QEMU's events.
  const auto deadline = libvirt::Clock::now() + kJobEndTimeout;
  while (socket && !socket.value().empty()) {
    if (libvirt::Clock::now() > deadline) return Error{"libvirt has not ended the backup job yet"};
    std::this_thread::sleep_for(kJobPollInterval);
    socket = socket_of_job(session, domain, directory);
  }
  return socket ? ok_status() : socket.error();
}

Status settle_bitmaps(const Monitor& monitor, const CaptureRecord& record) {
  if (record.point.empty()) return ok_status();
  const auto nodes = monitor.block_nodes();
  if (!nodes) return nodes.error();
  for (const auto& [name, node] : nodes.value()) {
    for (const DirtyBitmap& bitmap : node.bitmaps) {
      if (!is_obsolete_bitmap(bitmap.name, record.prefix, record.point, record.confirmed)) continue;
      // QEMU rejects this for a read-only backing file. Its bitmap stays correct, and is removed
      // after the file has become the top of its chain again.
      const auto removed =
          monitor.attempt("block-dirty-bitmap-remove", {{"node", name}, {"name", bitmap.name}});
      if (!removed) return removed.error();
    }
  }
  return ok_status();
}

}  // namespace

Status Capture::inspect() {
  if (Status fits = check_socket_buffer(); !fits) return fits;
  domain_ = libvirt::find_domain(session_, request_.domain);
  if (!domain_) return libvirt::last_error("cannot find the domain");
  const auto job = backup_job_xml(session_, domain_.get());
  if (!job) return job.error();
  if (!job.value().empty()) return Error{"another program is running a backup job for the domain"};
  const libvirt::Text xml(
      session_.call("virDomainGetXMLDesc", [&] { return virDomainGetXMLDesc(domain_.get(), 0); }));
  if (!xml) return libvirt::last_error("cannot read the domain's XML");
  xml_ = xml.get();
  const auto directory = private_directory(domain_.get());
  if (!directory) return directory.error();
  socket_ = directory.value() + "/capture.sock";
  const auto nodes = monitor().block_nodes();
  if (!nodes) return nodes.error();
  pugi::xml_document document;
  document.load_string(xml.get());
  std::map<std::string, std::string> indexes;
  for (const pugi::xml_node& disk : document.child("domain").child("devices").children("disk")) {
    indexes[disk.child("target").attribute("dev").value()] =
        disk.child("source").attribute("index").value();
  }
  for (const std::string& target : request_.targets) {
    const BlockNode* node = node_of_source(nodes.value(), indexes[target]);
    if (node == nullptr) return Error{"QEMU has no block node for the disk " + target};
    disks_.push_back({target, *node, {}, std::nullopt});
  }
  return ok_status();
}

Status Capture::reserve() {
  for (Disk& disk : disks_) {
    auto file = ScratchFile::create(fmt::format("{}/{}.qcow2", request_.directory, disk.target),
                                    disk.node.size, request_.reserve);
    if (!file) return file.error();
    disk.scratch.emplace(std::move(file).value());
  }
  return write_record(false);
}

Status Capture::track() {
  for (Disk& disk : disks_) {
    if (request_.shared.contains(disk.target)) continue;
    if (Status tracked = track_disk(disk); !tracked) return tracked;
  }
  return ok_status();
}

Status Capture::track_disk(Disk& disk) {
  disk.bases = usable_bitmaps(disk.node.bitmaps, request_.prefix, disk.target);
  if (request_.point.empty()) return ok_status();
  for (const DirtyBitmap& bitmap : disk.node.bitmaps) {
    if (bitmap.usable || !bitmap.name.starts_with(request_.prefix)) continue;
    const auto removed = monitor().run("block-dirty-bitmap-remove",
                                       {{"node", disk.node.name}, {"name", bitmap.name}});
    if (!removed) return removed.error();
  }
  const auto added =
      monitor().run("block-dirty-bitmap-add",
                    {{"node", disk.node.name},
                     {"name", disk_bitmap_name(request_.prefix, request_.point, disk.target)},
                     {"granularity", kBitmapGranularity},
                     {"persistent", disk.node.stores_bitmaps}});
  return added ? ok_status() : added.error();
}

Status Capture::begin() {
  pugi::xml_document document;
  pugi::xml_node backup = document.append_child("domainbackup");
  backup.append_attribute("mode") = "pull";
  pugi::xml_node server = backup.append_child("server");
  server.append_attribute("transport") = "unix";
  server.append_attribute("socket") = socket_.c_str();
  pugi::xml_node list = backup.append_child("disks");
  for (const Disk& disk : disks_) {
    pugi::xml_node element = list.append_child("disk");
    element.append_attribute("name") = disk.target.c_str();
    element.append_attribute("backup") = "yes";
    element.append_attribute("type") = "file";
    element.append_child("scratch").append_attribute("file") = disk.scratch->path().c_str();
  }
  std::ostringstream xml;
  document.save(xml);
  const int begun = session_.call("virDomainBackupBegin", [&] {
    return virDomainBackupBegin(domain_.get(), xml.str().c_str(), nullptr,
                                VIR_DOMAIN_BACKUP_BEGIN_REUSE_EXTERNAL);
  });
  return begun < 0 ? libvirt::last_error("cannot begin the backup job") : ok_status();
}

// The export has frozen copies of the bitmaps. They are made after the instant, so they mark too
// many blocks, and never too few.
Status Capture::add_export(const Disk& disk, const std::string& scratch_node) {
  nlohmann::json copies = nlohmann::json::array();
  for (const auto& [point, copy] : disk.bases) {
    const nlohmann::json source = {{"node", disk.node.name}, {"name", copy}};
    const auto added = monitor().run("block-dirty-bitmap-add", {{"node", scratch_node},
                                                                {"name", copy},
                                                                {"granularity", kBitmapGranularity},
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

Result<std::vector<CapturedDisk>> Capture::connect() {
  const auto socket_file = take_socket(socket_);
  if (!socket_file) return socket_file.error();
  const auto job = backup_job_xml(session_, domain_.get());
  if (!job) return job.error();
  const auto nodes = monitor().block_nodes();
  if (!nodes) return nodes.error();
  pugi::xml_document document;
  document.load_string(job.value().c_str());
  const pugi::xml_node listed = document.child("domainbackup").child("disks");
  std::vector<CapturedDisk> captured;
  for (const Disk& disk : disks_) {
    const auto element = listed.find_child_by_attribute("disk", "name", disk.target.c_str());
    const BlockNode* scratch = node_of_source(nodes.value(), element.attribute("index").value());
    if (scratch == nullptr) return Error{"the backup job does not have the disk " + disk.target};
    if (const Status added = add_export(disk, scratch->name); !added) return added.error();
    captured.push_back({disk.target,
                        disk.node.size,
                        export_name(request_.directory, disk.target),
                        disk.bases,
                        {}});
  }
  for (CapturedDisk& disk : captured) {
    for (int i = 0; i < kConnectionsPerDisk; ++i) {
      auto connection = connect_socket(fmt::format("/proc/self/fd/{}", socket_file.value().get()));
      if (!connection) return connection.error();
      // Before the handshake, a connection is in QEMU's main thread, and may be closed safely.
      const auto parked =
          monitor().run("getfd", {{"fdname", parked_name(request_.directory, disk.target, i)}},
                        connection.value().get());
      if (!parked) return parked.error();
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

Status Capture::confirm() {
  return write_record(true);
}

Status Capture::write_record(bool confirmed) const {
  return write_capture_record(request_.directory, {request_.domain, request_.prefix, request_.point,
                                                   request_.targets, confirmed});
}

Status end_capture(libvirt::Session& session, const std::string& directory) {
  const auto read = read_capture_record(directory);
  if (!read) return read.error();
  if (!read.value()) return ok_status();
  const CaptureRecord& record = *read.value();
  if (Status up = session.ensure(libvirt::Clock::now() + std::chrono::seconds(2)); !up) return up;
  const libvirt::Domain domain = libvirt::find_domain(session, record.domain);
  if (!domain) {
    if (libvirt::last_error_code() == VIR_ERR_NO_DOMAIN) return ok_status();
    return libvirt::last_error("cannot find the domain");
  }
  if (virDomainIsActive(domain.get()) == 0) return ok_status();
  const Monitor monitor(session, domain.get());
  if (Status closed = disconnect_readers(monitor, directory, record); !closed) return closed;
  if (Status ended = end_job(session, domain.get(), directory); !ended) return ended;
  return settle_bitmaps(monitor, record);
}

}  // namespace clusterd::backup
