#include "clusterd/backup/instant_overlays.h"

#include <fmt/core.h>

#include <filesystem>
#include <pugixml.hpp>
#include <system_error>
#include <thread>

#include "clusterd/domain/source.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/block/image/overlay.h"

namespace clusterd::backup {
namespace {

constexpr Duration kMirrorPoll{100};
constexpr const char* kPivotBegun = "pivot";
constexpr const char* kPausedForPivot = "paused";

// How a running guest uses one of the restored disks.
enum class DiskUse : std::uint8_t { overlay, mirroring, mirrored, real };

std::string written_source(const pugi::xml_node& element) {
  DeviceFacts facts;
  domain::add_source(element, element.attribute("type").as_string("file"), true, facts);
  return facts.writes;
}

// Fails if an administrator has changed the disk, for example by a snapshot.
Result<DiskUse> read_disk_use(virDomainPtr domain, const block::Destination& disk,
                              const std::string& overlay) {
  const libvirt::Text xml(virDomainGetXMLDesc(domain, 0));
  if (!xml) return libvirt::last_error("cannot read the domain");
  pugi::xml_document live;
  pugi::xml_document declared;
  live.load_string(xml.get());
  declared.load_string(disk.xml.c_str());
  const std::string real = written_source(declared.first_child());
  for (const pugi::xml_node& element : live.child("domain").child("devices").children("disk")) {
    if (element.child("target").attribute("dev").value() != disk.image.target) continue;
    if (written_source(element) == real) return DiskUse::real;
    if (element.child("source").attribute("file").value() != overlay) break;
    const pugi::xml_node mirror = element.child("mirror");
    if (!mirror) return DiskUse::overlay;
    if (written_source(mirror) != real) break;
    const bool ready = std::string_view(mirror.attribute("ready").value()) == "yes";
    return ready ? DiskUse::mirrored : DiskUse::mirroring;
  }
  return Error{fmt::format("the disk {} was changed during the restore", disk.image.target)};
}

// Returns whether `name` is STEM.NUMBER followed by kOverlaySuffix.
bool is_overlay_of(std::string_view name, const std::string& stem) {
  if (!name.ends_with(kOverlaySuffix)) return false;
  name.remove_suffix(kOverlaySuffix.size());
  return name.starts_with(stem + ".") &&
         name.find_first_not_of("0123456789", stem.size() + 1) == std::string_view::npos;
}

}  // namespace

InstantOverlays::InstantOverlays(block::JobContext& context, VmId vm, ClusterTime since)
    : context_(context),
      vm_(vm),
      serial_(std::to_string(since.ms)),
      records_(context.options.state_dir + "/restores/" + vm.str()) {}

std::string InstantOverlays::stem(const block::Destination& disk) const {
  if (disk.is_file()) return disk.image.path;
  return fmt::format("{}/{}-{}", context_.options.scratch_dir, vm_.str(), disk.image.target);
}

std::string InstantOverlays::path(const block::Destination& disk) const {
  return fmt::format("{}.{}{}", stem(disk), serial_, kOverlaySuffix);
}

std::string InstantOverlays::record_path(const std::string& fact) const {
  return fmt::format("{}/{}-{}", records_, serial_, fact);
}

bool InstantOverlays::is_recorded(const std::string& fact) const {
  return ::access(record_path(fact).c_str(), F_OK) == 0;
}

Status InstantOverlays::record(const std::string& fact) const {
  Status done = make_directories(records_, 0700);
  if (done) done = sync_directory_of(records_);
  return done ? replace_file(record_path(fact), "") : done;
}

Result<InstantOverlays::State> InstantOverlays::state(const block::Destination& disk) const {
  std::error_code error;
  if (const block::ActingAs acting(disk.image.user); std::filesystem::exists(path(disk), error)) {
    return State::pending;
  }
  if (error) return Error{error.message()}.in("cannot find " + path(disk));
  return is_recorded("merged-" + disk.image.target) ? State::merged : State::missing;
}

Status InstantOverlays::discard(const std::vector<block::Destination>& disks) const {
  std::error_code error;
  std::filesystem::remove_all(records_, error);
  for (auto disk = disks.begin(); !error && disk != disks.end(); ++disk) {
    const block::ActingAs acting(disk->image.user);
    const std::filesystem::path base = stem(*disk);
    for (std::filesystem::directory_iterator next(base.parent_path(), error), end;
         !error && next != end;) {
      if (is_overlay_of(next->path().filename().string(), base.filename())) {
        std::filesystem::remove(next->path(), error);
      }
      if (!error) next.increment(error);
    }
  }
  return error ? Error{error.message()}.in("cannot remove earlier overlays") : ok_status();
}

Status InstantOverlays::retire(const block::Destination& disk) const {
  if (Status recorded = record("merged-" + disk.image.target); !recorded) return recorded;
  const block::ActingAs acting(disk.image.user);
  std::error_code error;
  std::filesystem::remove(path(disk), error);
  if (error) return Error{error.message()}.in("cannot remove " + path(disk));
  return sync_directory_of(path(disk));
}

Result<std::set<std::string>> InstantOverlays::settle(
    const std::vector<block::Destination>& disks) const {
  const auto found = block::find_active_domain(context_.session, vm_);
  if (!found) return found.error();
  virDomainPtr domain = found.value().get();
  std::set<std::string> unused;
  for (const block::Destination& disk : disks) {
    const auto use = domain ? read_disk_use(domain, disk, path(disk)) : DiskUse::overlay;
    if (!use) return use.error();
    if (use.value() == DiskUse::overlay) unused.insert(disk.image.target);
    if (use.value() != DiskUse::real) continue;
    if (!is_recorded(kPivotBegun)) {
      return Error{"the guest uses the disk " + disk.image.target + " without its overlay"};
    }
    if (const Status retired = retire(disk); !retired) return retired.error();
  }
  if (domain == nullptr || !is_recorded(kPausedForPivot)) return unused;
  if (!block::is_guest_running(domain) &&
      context_.session.call("virDomainResume", [&] { return virDomainResume(domain); }) < 0) {
    return libvirt::last_error("cannot resume the guest");
  }
  const Status removed = remove_file(record_path(kPausedForPivot));
  if (!removed) return removed.error();
  return unused;
}

Status InstantOverlays::merge(const std::vector<block::Destination>& disks) const {
  const auto found = block::find_active_domain(context_.session, vm_);
  if (!found) return found.error();
  virDomainPtr domain = found.value().get();
  if (domain == nullptr) return merge_stopped(disks);
  if (Status mirrored = mirror(domain, disks); !mirrored) return mirrored;
  const Status pivoted = pivot(domain, disks);
  const auto settled = settle(disks);
  if (!pivoted || !settled) return pivoted ? settled.error() : pivoted;
  for (const block::Destination& disk : disks) {
    const auto now = state(disk);
    if (!now) return now.error();
    if (now.value() != State::merged) return Error{"the guest has stopped during the merge"};
  }
  return ok_status();
}

Status InstantOverlays::merge_stopped(const std::vector<block::Destination>& disks) const {
  for (const block::Destination& disk : disks) {
    const block::DiskImage chain = disk.as_overlay(path(disk)).image;
    const auto merged = block::run_qemu_img(context_, chain, "commit", {"-q", "-d", chain.name()});
    if (!merged) return merged.error();
    if (Status usable = block::allocate_first_block(disk.image); !usable) return usable;
  }
  // Until now, any node could repeat the work. This order keeps the remaining interval short.
  for (const block::Destination& disk : disks) {
    if (Status retired = retire(disk); !retired) return retired;
  }
  return ok_status();
}

// A shallow copy writes only the clusters of the overlay. It continues if the daemon exits.
Status InstantOverlays::mirror(virDomainPtr domain,
                               const std::vector<block::Destination>& disks) const {
  constexpr unsigned kFlags = VIR_DOMAIN_BLOCK_COPY_SHALLOW | VIR_DOMAIN_BLOCK_COPY_REUSE_EXT |
                              VIR_DOMAIN_BLOCK_COPY_TRANSIENT_JOB;
  for (bool first = true; !context_.cancelled(); first = false) {
    bool ready = true;
    for (const block::Destination& disk : disks) {
      const auto use = read_disk_use(domain, disk, path(disk));
      if (!use) return use.error();
      ready = ready && use.value() == DiskUse::mirrored;
      if (use.value() == DiskUse::mirroring || use.value() == DiskUse::mirrored) continue;
      const std::string& target = disk.image.target;
      if (!first) {
        // libvirt neither returns nor logs the error of a block job.
        return Error{fmt::format(
            "QEMU has aborted the merge of {}. Check its storage; `virsh qemu-monitor-event {} "
            "--loop` shows the error of the next attempt",
            target, virDomainGetName(domain))};
      }
      const int started = context_.session.call("virDomainBlockCopy", [&] {
        return virDomainBlockCopy(domain, target.c_str(), disk.xml.c_str(), nullptr, 0, kFlags);
      });
      if (started < 0) return libvirt::last_error("cannot merge the overlay of " + target);
    }
    if (ready) return ok_status();
    std::this_thread::sleep_for(kMirrorPoll);
  }
  return Error{"the job was cancelled"};
}

// The guest is paused, because a write to a real disk would be lost if the host failed while that
// disk's overlay still exists. settle() removes the overlays and resumes the guest.
Status InstantOverlays::pivot(virDomainPtr domain,
                              const std::vector<block::Destination>& disks) const {
  libvirt::Session& session = context_.session;
  Status done = record(kPivotBegun);
  if (done && block::is_guest_running(domain)) done = record(kPausedForPivot);
  if (!done) return done;
  if (session.call("virDomainSuspend", [&] { return virDomainSuspend(domain); }) < 0) {
    return libvirt::last_error("cannot pause the guest");
  }
  for (const block::Destination& disk : disks) {
    const std::string& target = disk.image.target;
    const int pivoted = session.call("virDomainBlockJobAbort", [&] {
      return virDomainBlockJobAbort(domain, target.c_str(), VIR_DOMAIN_BLOCK_JOB_ABORT_PIVOT);
    });
    if (pivoted < 0) return libvirt::last_error("cannot switch to the disk " + target);
  }
  return ok_status();
}

}  // namespace clusterd::backup
