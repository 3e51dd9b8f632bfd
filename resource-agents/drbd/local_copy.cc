#include "resource-agents/drbd/local_copy.h"

#include <fmt/core.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstring>
#include <thread>

#include "clusterd/model/vm/canary_mirror.h"
#include "clusterd/os/file.h"
#include "clusterd/os/safe_file.h"
#include "resource-agents/drbd/port_filter.h"
#include "resource-agents/drbd/proc_status.h"
#include "resource-agents/drbd/programs.h"
#include "resource-agents/drbd/settings.h"

namespace clusterd::drbd {
namespace {

constexpr std::chrono::seconds kRetryInterval{10};
constexpr std::chrono::seconds kModuleInterval{30};
constexpr std::chrono::seconds kHandlerInterval{60};
constexpr std::chrono::seconds kFirstProbeTimeout{5};
constexpr std::uint64_t kStopDistance = 128 << 20;
constexpr int kExternalMetadata = -2;  // DRBD_MD_INDEX_FLEX_EXT in linux/drbd.h
constexpr int kInternalMetadata = -3;  // DRBD_MD_INDEX_FLEX_INT

// The values of `first` take precedence.
Attributes combined(Attributes first, const Attributes& second) {
  first.insert(second.begin(), second.end());
  return first;
}

bool has_settings(const Attributes& settings, const Attributes& wanted) {
  return std::ranges::includes(settings, wanted);
}

bool has_disk(const Attributes& settings) {
  return settings.contains(Attribute::data_device);
}

bool has_connection(const Attributes& settings) {
  return settings.contains(Attribute::local_address) && settings.contains(Attribute::peer_address);
}

// Has no effect on a resource that is standalone.
Status change_connection(Operation operation, const Attributes& settings, Attributes change) {
  if (!has_connection(settings)) return ok_status();
  change[Attribute::local_address] = settings.at(Attribute::local_address);
  change[Attribute::peer_address] = settings.at(Attribute::peer_address);
  return call_kernel(operation, kNoMinor, change);
}

// Without force, DRBD would outdate the secondary and continue to write without a permit (M2).
Status force_disconnect(const Attributes& settings) {
  return change_connection(Operation::disconnect, settings,
                           {{Attribute::force_disconnect, binary_value(true)}});
}

Status force_detach(std::uint32_t minor) {
  return call_kernel(Operation::detach, minor, {{Attribute::force_detach, binary_value(true)}});
}

Status set_two_primaries(const Attributes& settings, bool allowed) {
  if (allowed && !has_connection(settings)) return Error{"the peer is not connected"};
  return change_connection(Operation::net_options, settings,
                           {{Attribute::two_primaries, binary_value(allowed)}});
}

// For a running verification, this changes only the end.
Status verify_sectors(std::uint32_t minor, std::uint64_t start, std::uint64_t stop) {
  return call_kernel(Operation::verify, minor,
                     {{Attribute::verify_start, binary_value(start)},
                      {Attribute::verify_stop, binary_value(stop)}});
}

// The handler pri-on-incon-degr could not disconnect while resume_io waits for it.
Status fail_held_io(const Attributes& settings, std::uint32_t minor) {
  if (Status ended = force_disconnect(settings); !ended) return ended;
  const Status detached = force_detach(minor);
  return detached ? call_kernel(Operation::resume_io, minor) : detached;
}

// DRBD accepts an address on which it cannot listen, and then silently becomes standalone.
Status test_listening(const std::string& encoded, const MirrorSetup& setup) {
  sockaddr_storage address{};
  std::memcpy(&address, encoded.data(), encoded.size());
  const Descriptor socket(::socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
  const int on = 1;
  if (socket && ::setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
      ::bind(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0) {
    return ok_status();
  }
  const int cause = errno;
  return system_error(fmt::format("cannot listen on {} port {}", setup.local.address, setup.port),
                      cause);
}

// DRBD's size limit keeps it from the stamp at the end of a data volume that clusterd has created.
// An adopted peer needs it too, because a node that attaches a disk imposes its limit on the other.
bool needs_size_limit(const MirrorSetup& setup) {
  return setup.local.device.empty() || setup.peer.device.empty();
}

// Returns the limit in bytes, or 0 if there is none.
std::uint64_t size_limit_of(const Attributes& settings) {
  std::uint64_t sectors = 0;
  const auto found = settings.find(Attribute::size_limit);
  if (found != settings.end() && found->second.size() == sizeof sectors) {
    std::memcpy(&sectors, found->second.data(), sizeof sectors);
  }
  return sectors * 512;
}

std::string sectors_value(std::uint64_t bytes) {
  return binary_value<std::uint64_t>(bytes / 512);
}

std::uint64_t whole_blocks(std::uint64_t bytes) {
  return (bytes + kStampSize - 1) / kStampSize * kStampSize;
}

bool is_same_device(const std::string& first, const std::string& second) {
  struct stat one {};
  struct stat other {};
  return first == second ||
         (::stat(first.c_str(), &one) == 0 && ::stat(second.c_str(), &other) == 0 &&
          S_ISBLK(one.st_mode) && S_ISBLK(other.st_mode) && one.st_rdev == other.st_rdev);
}

}  // namespace

void LocalCopy::use(const MirrorSetup& setup) {
  if (!volume_ || setup.local != setup_.local || setup.minor != setup_.minor) {
    volume_.emplace(files_, setup);
    examine_at_ = {};
    probe_.reset();
  }
  setup_ = setup;
}

Inspection LocalCopy::inspect() {
  const Status loaded = load_module();
  const auto device = loaded ? read_device() : loaded.error();
  if (!device) return {.setup = setup_, .problem = device.error().message};
  const Attributes& settings = device.value().settings;
  Inspection found{
      .setup = setup_,
      .is_usable = true,
      .configured = is_configured(settings),
      .two_primaries = has_settings(settings, {{Attribute::two_primaries, binary_value(true)}})};
  if (const Status read = examine_volume(has_disk(settings)); !read) {
    found.problem = read.error().message;
  }
  // A wrong declaration names another device than the attached one.
  if (check_backing(settings)) found.volume_id = volume_id_;
  if (found.volume_id) found.stamp_age = stamp_age_;
  if (probe_ && !probe_->status()) found.problem = probe_->status().error().message;
  found.hung = probe_ && (probe_->data.is_hung() || probe_->metadata.is_hung());
  if (probe_) found.reads = std::min(probe_->data.reads(), probe_->metadata.reads());
  if (!handlers_) found.problem = handlers_.error().message;
  if (examined_) found.volume = examined_.value();
  const bool is_absent = found.volume == MirrorVolume::absent;
  found.sector_size = is_absent ? group_sector_size_ : volume_->sector_size();
  if (is_absent) return found;
  if (const auto capacity = examined_ ? volume_->capacity() : examined_.error(); capacity) {
    found.capacity = capacity.value();
    // The operator may have withdrawn a growth.
    const Status freed = found.capacity >= setup_.size ? volume_->abandon_draft() : ok_status();
    if (!freed) found.problem = freed.error().message;
  } else {
    found.problem = capacity.error().message;
  }
  return found;
}

// Updates `examined_` and `volume_id_`, and fails if the latter cannot be read.
Status LocalCopy::examine_volume(bool is_attached) {
  if (is_attached) {
    examined_ = MirrorVolume::present;
    examine_at_ = {};
    // attach() creates the probe, so another program or an earlier daemon has attached this disk.
    if (!probe_) {
      volume_id_.reset();
      probe_.emplace(kFirstProbeTimeout);
      // The first facts must identify it or show that it hangs, or the engine would use it (M8).
      const auto deadline = Clock::now() + 2 * kFirstProbeTimeout;
      while (!probe_->is_readable() && probe_->status() && Clock::now() < deadline) {
        if (Status probed = probe_disk(); !probed) return probed;
      }
    }
    // This thread must not wait for a disk that hangs.
    if (!probe_->metadata.is_readable()) return ok_status();
  } else {
    probe_.reset();
    was_in_service_ = false;
    if (Clock::now() >= examine_at_) {
      examined_ = examine_detached();
      if (examined_ && examined_.value() == MirrorVolume::absent) {
        group_sector_size_ = sector_size_of_group(setup_.local.volume_group);
      }
      examine_at_ = Clock::now() + kRetryInterval;
      volume_id_.reset();
    }
  }
  if (volume_id_ || !examined_ || examined_.value() != MirrorVolume::present) return ok_status();
  const auto id = is_attached ? volume_->identify() : identify_detached();
  if (!id) return id.error();
  volume_id_ = id.value();
  if (!is_attached) return ok_status();
  stamp_age_.reset();
  if (!probe_->is_readable()) return ok_status();
  const auto stamps = check_stamps(id.value());
  if (!stamps) return stamps.error();
  stamp_age_ = stamps.value().age;
  return ok_status();
}

// A snapshot has the last stamp if it was taken while the daemon was down.
Result<MirrorVolume> LocalCopy::examine_detached() {
  const auto merges = volume_->awaits_merge();
  if (!merges) return merges.error();
  if (merges.value()) {
    if (Status revoked = metadata_stamp_.revoke(); !revoked) return revoked.error();
  }
  return volume_->examine();
}

// M8: an earlier image receives a new device UUID, so the engine treats it as another volume.
Result<VolumeId> LocalCopy::identify_detached() {
  const auto id = volume_->identify();
  if (!id) return id.error();
  const auto stamps = check_stamps(id.value());
  if (!stamps) return stamps.error();
  stamp_age_ = stamps.value().age;
  if (!stamps.value().is_rolled_back) return id.value();
  if (Status changed = volume_->change_identity(); !changed) return changed.error();
  return volume_->identify();
}

// One volume suffices to show a rollback, but an age needs both.
Result<StampCheck> LocalCopy::check_stamps(VolumeId id) const {
  const auto spare = volume_->spare_block();
  if (!spare) return spare.error();
  if (!spare.value()) return StampCheck{};
  const auto metadata = metadata_stamp_.check({volume_->devices().metadata, *spare.value(), id});
  if (!metadata || metadata.value().is_rolled_back) return metadata;
  const auto end = volume_->capacity();
  if (!end) return end.error();
  const auto used = volume_->used_size();
  if (!used) return used.error();
  if (used.value() > end.value()) return StampCheck{};
  const auto data = data_stamp_.check({volume_->devices().data, end.value(), id});
  if (!data || !data.value().age) return data;
  if (!metadata.value().age) return StampCheck{};
  return StampCheck{.age = std::max(*data.value().age, *metadata.value().age)};
}

Status LocalCopy::stamp_volumes() {
  // inspect() reports a disk that has failed or hangs.
  if (!probe_ || !probe_->status() || !volume_id_) return ok_status();
  const auto spare = volume_->spare_block();
  if (!spare) return spare.error();
  if (!spare.value()) return ok_status();
  const auto device = read_device();
  if (!device) return ok_status();  // inspect() reports this
  // M8: a new stamp would make the next daemon trust the volume. The engine puts a copy into
  // service only when the log has the result of its earlier stamps.
  if (device.value().state.primary || device.value().state.is_connected()) was_in_service_ = true;
  if (!was_in_service_) return ok_status();
  const BackingDevices& paths = volume_->devices();
  const Status stamped =
      metadata_stamp_.poll({paths.metadata, *spare.value(), *volume_id_}, Clock::now());
  if (!stamped) return stamped;
  const auto end = volume_->capacity();
  if (!end) return end.error();
  // `drbdadm attach` and `drbdadm resize` lift the limit, which gives the block to the guest.
  const std::uint64_t limit = size_limit_of(device.value().settings);
  if (limit == 0 || std::max(limit, device_size(setup_.minor)) > end.value()) return ok_status();
  return data_stamp_.poll({paths.data, end.value(), *volume_id_}, Clock::now());
}

// Two nodes that connect agree on the lower limit, and one with a larger device refuses that. The
// device must grow at once, because a primary without a disk also refuses a smaller device.
Status LocalCopy::follow_peer_size() {
  if (setup_.peer_size == 0) return ok_status();
  const auto device = read_device();
  if (!device) return ok_status();  // inspect() reports this
  const auto& [settings, state] = device.value();
  const std::uint64_t limit = size_limit_of(settings);
  if (state.is_connected() || limit == 0 || limit >= setup_.peer_size) return ok_status();
  if (state.primary && state.suspended) return ok_status();  // DRBD would await the held writes
  const auto capacity = volume_->capacity();
  if (!capacity) return capacity.error();
  // drbdadm may have enlarged the peer's device over the block of the stamp. A volume that is about
  // to be extended keeps that block.
  const bool gives_up_stamp = setup_.local.device.empty() && capacity.value() >= setup_.size;
  if (capacity.value() + (gives_up_stamp ? kStampSize : 0) < setup_.peer_size) return ok_status();
  if (capacity.value() < setup_.peer_size) {
    // This also ends a write of the stamp, which could otherwise land in the guest's data.
    if (Status forgotten = data_stamp_.forget(); !forgotten) return forgotten;
  }
  return call_kernel(Operation::resize, setup_.minor,
                     {{Attribute::new_size_limit, sectors_value(setup_.peer_size)},
                      {Attribute::assume_peer_has_space, binary_value(true)}});
}

// A limit below the last size would truncate the device, and one above it could enlarge the device
// of a connected peer over its stamp.
Result<std::uint64_t> LocalCopy::initial_limit() const {
  const auto used = volume_->used_size();
  if (!used || used.value() != 0) return used;
  const auto capacity = volume_->capacity();
  if (!capacity) return capacity.error();
  return std::min(whole_blocks(setup_.size), capacity.value());
}

Status LocalCopy::perform(MirrorAction action, std::optional<VolumeId> expected) {
  const auto device = action == MirrorAction::remove ? Device{} : read_device();
  if (!device) return device.error();
  const auto& [settings, state] = device.value();
  const bool is_verifying = state.link == MirrorLink::verifying;
  if (!is_verifying) is_stopping_ = false;
  switch (action) {
    case MirrorAction::create:
    case MirrorAction::create_zeroed:
      examine_at_ = {};
      if (has_disk(settings)) return ok_status();
      // The folder of this file does not exist before the first `configure`.
      if (path_exists(files_.split_brain())) {
        if (Status removed = remove_file(files_.split_brain()); !removed) return removed;
      }
      return volume_->create(setup_.size, action == MirrorAction::create_zeroed);
    case MirrorAction::configure:
      return configure(settings);
    case MirrorAction::attach:
    case MirrorAction::attach_for_rebuild:
      return has_disk(settings) ? ok_status() : attach(action != MirrorAction::attach, expected);
    case MirrorAction::connect:
    case MirrorAction::connect_discarding:
      if (state.link != MirrorLink::standalone) return ok_status();
      if (Status filtered = filter_port(files_, setup_); !filtered) return filtered;
      if (Status removed = remove_file(files_.split_brain()); !removed) return removed;
      if (action == MirrorAction::connect) return connect({});
      if (!state.primary) return connect({{Attribute::discard_my_data, binary_value(true)}});
      if (Status detached = force_detach(setup_.minor); !detached) return detached;
      return connect({});
    case MirrorAction::disconnect:
      return force_disconnect(settings);
    case MirrorAction::promote:
      return promote(state, false);
    case MirrorAction::force_promote:
      return promote(state, true);
    case MirrorAction::demote:
      return state.primary ? call_kernel(Operation::secondary, setup_.minor) : ok_status();
    case MirrorAction::allow_two_primaries:
      return set_two_primaries(settings, true);
    case MirrorAction::forbid_two_primaries:
      return set_two_primaries(settings, false);
    case MirrorAction::fail_io:
      return state.suspended ? fail_held_io(settings, setup_.minor) : ok_status();
    case MirrorAction::extend:
      if (Status forgotten = data_stamp_.forget(); !forgotten) return forgotten;
      return volume_->extend(setup_.size);
    case MirrorAction::resize:
      return resize();
    case MirrorAction::verify:
      if (is_stopping_) return Error{"the previous verification is still ending"};
      return is_verifying ? ok_status() : verify_sectors(setup_.minor, 0, UINT64_MAX);
    case MirrorAction::stop_verify:
      return is_verifying && !is_stopping_ ? stop_verification(state) : ok_status();
    case MirrorAction::wipe:
      examine_at_ = {};
      if (Status same = check_backing(settings); !same) return same;
      if (Status down = take_down(); !down) return down;
      if (Status wiped = volume_->wipe(); !wiped) return wiped;
      return remove_file(files_.split_brain());
    case MirrorAction::remove:
      break;
  }
  return remove();
}

Status LocalCopy::supervise() {
  if (Clock::now() >= check_handlers_at_ && path_exists(files_.resource())) {
    handlers_ = check_handlers(files_);
    if (handlers_) handlers_ = filter_port(files_, setup_);
    check_handlers_at_ = Clock::now() + (handlers_ ? kHandlerInterval : kRetryInterval);
  }
  Status done = probe_disk();
  if (done) done = revive_handler();
  if (done) done = stamp_volumes();
  return done ? follow_peer_size() : done;
}

// DRBD notices a failed disk only when it uses it, so an idle copy would remain current (M4).
Status LocalCopy::probe_disk() {
  if (!probe_) return ok_status();
  const BackingDevices& paths = volume_->devices();
  const bool data_fails = probe_->data.poll(paths.data, Clock::now());
  if (!probe_->metadata.poll(paths.metadata, Clock::now()) && !data_fails) return ok_status();
  const std::string& path = data_fails ? paths.data : paths.metadata;
  const auto device = read_device();
  if (!device) return ok_status();  // inspect() reports this
  const auto& [settings, state] = device.value();
  // The only good copy stays attached, because the guest may still reach its data. So does a device
  // that may only have been renamed.
  const bool may_detach = state.peer_disk == MirrorDisk::up_to_date && path_exists(path);
  return may_detach && is_configured(settings) ? force_detach(setup_.minor) : ok_status();
}

// DRBD calls the handler whenever a primary gives up a connection, or an attempt to connect.
// Resuming I/O directly would race with the withdrawal of the permit (M3).
Status LocalCopy::revive_handler() {
  const auto since = std::exchange(held_since_, std::nullopt);
  if (!path_exists(files_.permit())) return ok_status();
  const auto device = read_device();
  if (!device) return ok_status();  // inspect() reports this
  const auto& [settings, state] = device.value();
  if (!state.primary || !state.suspended || state.is_connected()) return ok_status();
  if (state.disk < MirrorDisk::consistent) return ok_status();  // DRBD would call no handler
  if (!since || Clock::now() - *since < kRetryInterval) {
    held_since_ = since.value_or(Clock::now());
    return ok_status();
  }
  if (has_connection(settings)) return force_disconnect(settings);
  // The engine has not asked for a connection, so this attempt must fail. No peer has its secret,
  // so the held writes need not depend on the filter of the port.
  const auto wrong = derive_secret(key_file_, files_.mirror + " on " + setup_.local.node);
  if (!wrong) return wrong.error();
  if (Status begun = connect(required_net_settings(wrong.value())); !begun) return begun;
  std::this_thread::sleep_for(Duration(200));  // the kernel starts the attempt asynchronously
  return perform(MirrorAction::disconnect);
}

Status LocalCopy::load_module() {
  if (path_exists(kProcStatus)) return ok_status();
  if (Clock::now() >= load_at_) {
    loaded_ = run_on_host(files_, {"modprobe", "drbd"});
    load_at_ = Clock::now() + kModuleInterval;
  }
  return loaded_ ? loaded_ : loaded_.error().in("install a kernel with the module drbd");
}

Result<LocalCopy::Device> LocalCopy::read_device() const {
  const auto states = read_proc_status();
  if (!states) return states.error();
  const auto devices = read_kernel_settings(files_.mirror);
  if (!devices) return devices.error();
  const auto state = states.value().find(setup_.minor);
  if (devices.value().empty()) {
    if (state == states.value().end()) return Device{};
    return Error{
        fmt::format("another DRBD resource uses /dev/drbd{}. Choose another minor", setup_.minor)};
  }
  const auto& [minor, settings] = *devices.value().begin();
  if (devices.value().size() > 1 || minor != setup_.minor || state == states.value().end() ||
      !has_settings(settings, {{Attribute::volume, binary_value(0)}})) {
    return Error{
        fmt::format("the running DRBD resource {} must have only the volume 0, with the minor {}. "
                    "Compare the declaration with `drbdsetup show`",
                    files_.mirror, setup_.minor)};
  }
  return Device{settings, state->second};
}

Status LocalCopy::check_backing(const Attributes& settings) const {
  if (!has_disk(settings)) return ok_status();
  const BackingDevices& declared = volume_->devices();
  const std::string data = settings.at(Attribute::data_device).c_str();
  const std::string metadata = settings.at(Attribute::metadata_device).c_str();
  if (!is_same_device(data, declared.data) || !is_same_device(metadata, declared.metadata)) {
    return Error{fmt::format(
        "DRBD has its data on {} and its metadata on {}. Declare these devices under `existing`",
        data, metadata)};
  }
  if (declared.is_internal() ||
      has_settings(settings, {{Attribute::metadata_index, binary_value(kExternalMetadata)}})) {
    return ok_status();
  }
  return Error{metadata + " has indexed metadata. Give the resource a metadata device of its own"};
}

// Whatever cannot be read counts as different, so that configure() reports the cause.
bool LocalCopy::is_configured(const Attributes& settings) const {
  const auto file = read_file(files_.resource());
  if (!file || file.value() != resource_text(files_, setup_)) return false;
  if (!has_settings(settings, required_resource_settings()) || !check_backing(settings))
    return false;
  if (has_disk(settings) && !has_settings(settings, required_disk_settings())) return false;
  if (!has_connection(settings)) return true;
  const auto addresses = connection_addresses(setup_);
  const auto secret = derive_secret(key_file_, files_.mirror);
  return addresses && secret &&
         has_settings(settings, combined(addresses.value(), required_net_settings(secret.value())));
}

Status LocalCopy::configure(const Attributes& settings) const {
  const auto addresses = connection_addresses(setup_);
  if (!addresses) return addresses.error();
  const auto secret = derive_secret(key_file_, files_.mirror);
  if (!secret) return secret.error();
  if (Status same = check_backing(settings); !same) return same;
  const bool has_moved = has_connection(settings) && !has_settings(settings, addresses.value());
  if (has_moved && !path_exists(files_.resource())) {
    return Error{
        "the running DRBD resource has other addresses or ports. Compare the declaration "
        "with `drbdsetup show`"};
  }
  // The handler must exist before fencing is enabled, and udev needs the file to name the device.
  Status done = install_resource_file(files_, setup_);
  const Attributes name{{Attribute::resource, text_value(files_.mirror)}};
  if (done && settings.empty()) {
    done = call_kernel(Operation::new_resource, kNoMinor, name);
    if (done)
      done = call_kernel(Operation::new_minor, setup_.minor,
                         combined({{Attribute::volume, binary_value(0)}}, name));
  }
  if (done)
    done = call_kernel(Operation::resource_options, kNoMinor,
                       combined(required_resource_settings(), name));
  if (done && has_disk(settings) && !has_settings(settings, required_disk_settings())) {
    done = call_kernel(Operation::disk_options, setup_.minor, required_disk_settings());
  }
  if (!done) return done;
  if (has_moved) return force_disconnect(settings);
  return change_connection(Operation::net_options, settings,
                           combined(required_net_settings(secret.value()), initial_net_settings()));
}

Status LocalCopy::attach(bool for_rebuild, std::optional<VolumeId> expected) {
  const auto id = identify_detached();
  if (!id) return id.error();
  volume_id_ = id.value();
  if (volume_id_ != expected) return Error{"the disk has just been exchanged"};
  if (Status prepared = volume_->prepare_attach(for_rebuild); !prepared) return prepared;
  const BackingDevices& devices = volume_->devices();
  Attributes request = combined(required_disk_settings(), initial_disk_settings());
  request[Attribute::data_device] = text_value(devices.data);
  request[Attribute::metadata_device] = text_value(devices.metadata);
  request[Attribute::metadata_index] =
      binary_value(devices.is_internal() ? kInternalMetadata : kExternalMetadata);
  if (needs_size_limit(setup_)) {
    const auto limit = initial_limit();
    if (!limit) return limit.error();
    request[Attribute::size_limit] = sectors_value(limit.value());
  }
  probe_.emplace(DiskProbe::kTimeout);
  return call_kernel(Operation::attach, setup_.minor, request);
}

Status LocalCopy::connect(Attributes overrides) const {
  const auto addresses = connection_addresses(setup_);
  if (!addresses) return addresses.error();
  const auto secret = derive_secret(key_file_, files_.mirror);
  if (!secret) return secret.error();
  Attributes request = combined(std::move(overrides), addresses.value());
  if (Status free = test_listening(request[Attribute::local_address], setup_); !free) return free;
  request.merge(required_net_settings(secret.value()));
  request.merge(initial_net_settings());
  request[Attribute::resource] = text_value(files_.mirror);
  return call_kernel(Operation::connect, kNoMinor, request);
}

Status LocalCopy::promote(const MirrorFacts& state, bool force) const {
  if (state.primary) return ok_status();
  // With force, DRBD ignores a refusal by the handler.
  if (force && !state.is_connected() && !path_exists(files_.permit())) {
    return Error{"the cluster has not yet recorded that the other copy is stale"};
  }
  return call_kernel(Operation::primary, setup_.minor,
                     {{Attribute::force_primary, binary_value(force)}});
}

Status LocalCopy::resize() const {
  // CopyVolume::extend() has zeroed the new space, so both copies stay usable.
  const bool is_zeroed = setup_.local.device.empty() && setup_.peer.device.empty();
  const std::uint64_t size = std::max(whole_blocks(setup_.size), device_size(setup_.minor));
  return call_kernel(
      Operation::resize, setup_.minor,
      {{Attribute::new_size_limit, sectors_value(needs_size_limit(setup_) ? size : 0)},
       {Attribute::assume_clean, binary_value(is_zeroed)}});
}

// The new end must lie beyond the blocks that DRBD has already requested. For each block after the
// end, it would pause the replication of the guest's writes for 100 ms.
Status LocalCopy::stop_verification(const MirrorFacts& state) {
  const std::uint64_t end = (device_size(setup_.minor) - state.unverified + kStopDistance) / 512;
  const Status moved =
      state.unverified > kStopDistance ? verify_sectors(setup_.minor, end, end) : ok_status();
  is_stopping_ = moved.ok();
  return moved;
}

Status LocalCopy::take_down() const {
  const auto devices = read_kernel_settings(files_.mirror);
  if (!devices) return devices.error();
  if (devices.value().empty()) return ok_status();
  const auto& [minor, settings] = *devices.value().begin();
  // This fails if the device is in use, and the connection is then kept.
  if (Status demoted = call_kernel(Operation::secondary, minor); !demoted) return demoted;
  if (Status ended = force_disconnect(settings); !ended) return ended;
  return call_kernel(Operation::down, kNoMinor, {{Attribute::resource, text_value(files_.mirror)}});
}

Status LocalCopy::remove() {
  // Without the file, a running resource has never been adopted and still belongs to its operator.
  Status done =
      path_exists(files_.resource()) && path_exists(kProcStatus) ? take_down() : ok_status();
  if (done && volume_) done = volume_->abandon_draft();
  if (done && volume_ && is_canary_mirror(files_.mirror)) done = volume_->discard();
  if (done) done = release_port(files_);
  if (done) done = metadata_stamp_.forget();
  if (done) done = data_stamp_.forget();
  for (const std::string& path : {files_.permit(), files_.split_brain(), files_.resource()}) {
    if (done) done = remove_file(path);
  }
  return done;
}

}  // namespace clusterd::drbd
