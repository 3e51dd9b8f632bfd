#include "clusterd/runtime/sanitize.h"

#include <algorithm>
#include <iterator>

#include "clusterd/base/ip_address.h"
#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/validate.h"
#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/notices/plans.h"

namespace clusterd {
namespace {

void sanitize(std::string& text) {
  text = sanitize_line(text, limits::kDetail);
}

void sanitize(ExpiringCertificates& expiring) {
  ExpiringCertificates clean;
  for (auto [path, expires] : expiring) {
    if (clean.size() == kMaxExpiringCertificates) break;
    if (expires) expires = std::clamp(*expires, ClusterTime{}, limits::kLatest);
    clean.emplace(sanitize_line(path, limits::kName), expires);
  }
  expiring = std::move(clean);
}

void sanitize(FaultsObserved& event) {
  std::map<std::string, std::string> clean;
  for (const auto& [subject, detail] : event.faults) {
    if (clean.size() == kMaxConditions / 4) break;  // leaves room for the other kinds
    const std::string name = sanitize_line(subject, limits::kName);
    clean.emplace(name.empty() ? "unnamed" : name, sanitize_line(detail, kConditionDetail));
  }
  event.faults = std::move(clean);
}

// An oversized list is cleared, which means "unknown". A truncated list would wrongly indicate that
// the host lacks the remaining entries.
void sanitize(std::set<std::string>& names) {
  constexpr std::size_t kMaxNames = 4096;
  std::set<std::string> clean;
  for (const std::string& name : names) {
    if (!name.empty()) clean.insert(sanitize_line(name, limits::kName));
  }
  if (clean.size() > kMaxNames) clean.clear();
  names = std::move(clean);
}

void sanitize(PoolAccess& access) {
  access.problem = sanitize_line(access.problem, kVolumeDetailLimit);
}

void sanitize(std::optional<DeviceGuard>& guard) {
  if (!guard) return;
  DeviceGuard clean{sanitize_line(guard->problem, kDeviceDetailLimit)};
  for (const auto& [device, use] : guard->used) {
    if (clean.used.size() == kMaxUsedDevices) break;
    clean.used[sanitize_line(device, kDeviceDetailLimit)] = sanitize_line(use, kDeviceDetailLimit);
  }
  guard = std::move(clean);
}

// A truncated list would wrongly indicate that the other volumes do not exist.
void sanitize(Answers& answers) {
  const auto is_unprintable = [](const std::string& name) {
    return name != sanitize_line(name, limits::kName);
  };
  for (auto& [address, link] : answers.links) {
    for (auto* names : {&link.devices, &link.bridge_networks, &link.macvtap_networks}) {
      std::erase_if(*names, is_unprintable);
    }
  }
  for (auto& [name, device] : answers.devices) {
    device.use = sanitize_line(device.use, kDeviceDetailLimit);
  }
  for (auto& [key, image] : answers.images) {
    image.detail = sanitize_line(image.detail, kVolumeDetailLimit);
  }
  for (auto& [name, storage] : answers.storages) {
    std::erase_if(storage.volumes, [](const std::string& volume) { return !is_name(volume); });
    if (storage.volumes.size() > kMaxFoundVolumes) storage = {"it has too many volumes"};
    storage.problem = sanitize_line(storage.problem, kVolumeDetailLimit);
  }
  for (auto& [name, domain] : answers.domains) {
    std::erase_if(domain.disks, [](const auto& disk) { return !is_name(disk.first); });
    for (auto& [target, source] : domain.disks) source = sanitize_line(source, limits::kDetail);
  }
}

void sanitize(Resources& size) {
  size.memory = std::min(size.memory, limits::kMemory);
  size.vcpus = std::min(size.vcpus, limits::kVcpus);
}

void sanitize(UndeclaredDomain& domain) {
  domain.name = sanitize_line(domain.name, limits::kName);
  domain.os = sanitize_line(domain.os, limits::kName);
  sanitize(domain.size);
}

void sanitize(HostFacts& facts) {
  sanitize(facts.cpu_model);
  sanitize(facts.problem);
  sanitize(facts.cpu_vendor);
  sanitize(facts.cpu_models);
  if (facts.cpu_feature_names.size() > kCpuFeatureLimit) facts.cpu_feature_names.clear();
  sanitize(facts.cpu_feature_names);
  sanitize(facts.cpu_signature);
  sanitize(facts.machines);
  sanitize(facts.virt_type);
  sanitize(facts.version);
  sanitize(facts.host_name);
  sanitize(facts.total);
  while (facts.firmware_keys.size() > kFirmwareKeyLimit) {
    facts.firmware_keys.erase(facts.firmware_keys.begin());
  }
  for (auto& [vm, domain] : facts.undeclared) sanitize(domain);
  while (facts.undeclared.size() > kUndeclaredLimit) {
    facts.undeclared.erase(std::prev(facts.undeclared.end()));
  }
}

// The names and the credentials come from the live XML, which `virsh` can change.
void sanitize(DiskStatuses& disks) {
  DiskStatuses clean;
  for (auto& [name, disk] : disks) {
    sanitize(disk.problem);
    disk.nfs_server = sanitize_line(disk.nfs_server, kMaxNfsText);
    if (disk.client) {
      disk.client->address = sanitize_line(disk.client->address, limits::kName);
      sanitize(disk.client->disk.name);
      for (auto& [key, value] : disk.client->disk.details) sanitize(value);
    }
    if (!name.empty()) clean[sanitize_line(name, limits::kName)] = std::move(disk);
  }
  disks = std::move(clean);
}

// An owner contains the host name. A changed one would release nothing, so it counts as unknown.
void sanitize(std::vector<NfsMount>& mounts) {
  for (NfsMount& mount : mounts) {
    mount.server = sanitize_line(mount.server, kMaxNfsText);
    if (sanitize_line(mount.owner, kMaxNfsText) == mount.owner) continue;
    mount.owner.clear();
    if (mount.obstacle == NfsObstacle::none) mount.obstacle = NfsObstacle::usual_owner;
  }
  std::erase_if(mounts, [](const NfsMount& mount) { return mount.server.empty(); });
  mounts.resize(std::min(mounts.size(), kMaxNfsMounts));
}

// The details can come from the guests, and the times from the other site.
void sanitize(VolumeSurvey& survey) {
  survey.problem = sanitize_line(survey.problem, kVolumeDetailLimit);
  for (auto& [volume, disk] : survey.dependents) sanitize(disk);
  for (auto* causes : {&survey.unread, &survey.unreached}) {
    for (auto& [name, cause] : *causes) cause = sanitize_line(cause, kVolumeDetailLimit);
  }
}

void sanitize(MirrorObserved& event) {
  event.facts.problem = sanitize_line(event.facts.problem, kMirrorProblemLimit);
  if (event.error) event.error = sanitize_line(*event.error, kMirrorProblemLimit);
}

void sanitize(SiteTestResult& result) {
  result.detail = sanitize_line(result.detail, kSiteDetailLimit);
  for (TestedVm& vm : result.vms) {
    vm.detail = sanitize_line(vm.detail, kSiteDetailLimit);
    if (vm.point) vm.point = std::clamp(*vm.point, ClusterTime{}, limits::kLatest);
  }
}

// They can come from a forged point. The missing ones come first, so that the limit hides none.
void sanitize(PointDisks& disks) {
  std::ranges::stable_sort(disks, {}, &PointDisk::state);
  if (disks.size() > kRestoreDiskLimit) disks.resize(kRestoreDiskLimit);
  for (PointDisk& disk : disks) disk.target = sanitize_line(disk.target, limits::kName);
}

// The details of a test can come from the guest.
void sanitize(BackupResult& result) {
  result.detail = sanitize_line(result.detail, kBackupDetailLimit);
  result.point = sanitize_line(result.point, kPointNameLimit);
  result.parent = sanitize_line(result.parent, kPointNameLimit);
  if (auto& found = result.difference) found->disk = sanitize_line(found->disk, limits::kName);
  const auto bound = [](std::string& id, ClusterTime& time) {
    id = sanitize_line(id, kPointNameLimit);
    time = std::clamp(time, ClusterTime{}, limits::kLatest);
  };
  if (result.remaining) bound(result.remaining->id, result.remaining->time);
  if (result.remaining) sanitize(result.remaining->disks);
  sanitize(result.disks);
  for (auto& [vm, found] : result.scan.vms) {
    bound(found.missing, found.count.until);
    if (found.remaining) bound(found.remaining->id, found.remaining->time);
    if (found.remaining) sanitize(found.remaining->disks);
  }
  if (result.copied) bound(result.copied->repository_id, result.copied->until);
  const auto clamp = [](Duration& d) { d = std::clamp(d, Duration(0), limits::kDuration); };
  clamp(result.frozen_for);
  if (result.healthy_after) clamp(*result.healthy_after);
  if (result.checks.size() > kTestCheckLimit) result.checks.resize(kTestCheckLimit);
  for (TestedCheck& check : result.checks) {
    check.name = sanitize_line(check.name, limits::kName);
    check.detail = sanitize_line(check.detail, kTestDetailLimit);
  }
}

// Whatever the other site has sent, the log entries that result from it must be valid.
void sanitize(OffersReceived& event) {
  const auto problem_of = [](Body body) {
    return validate(Message{{}, Incarnation(1), {}, std::move(body)});
  };
  for (auto& [plan, status] : event.statuses) {
    limit_notices(status.problems);
    limit_notices(status.omissions);
    for (auto& [vm, error] : status.failing) error = sanitize_line(error, kSiteDetailLimit);
    if (auto problem = problem_of(ReportOfferStatus{"plan", status})) {
      status = {status.offer, false, {notice::offer_malformed(*problem)}};
    }
  }
  if (!event.offer) return;
  StandbyPlan& offer = *event.offer;
  limit_notices(offer.problems);
  limit_notices(offer.omissions);
  if (!problem_of(ApplyOffer{event.site, offer})) return;
  offer = {offer.name, offer.digest, offer.replaces};
  offer.problems = {notice::offer_malformed("invalid value")};
}

// An invalid view still proves that the site is not down.
void sanitize(SiteContacted& event) {
  const Message report{{}, Incarnation(1), {}, ReportSiteContact{event.site, event.view}};
  if (validate(report)) event.view.reset();
  event.error = sanitize_line(event.error, kSiteDetailLimit);
}

// The times of recovery points come from the other site.
void sanitize(std::optional<ClusterTime>& time) {
  if (time) time = std::clamp(*time, ClusterTime{}, limits::kLatest);
}

void sanitize(VmReplication& replication) {
  sanitize(replication.newest);
  sanitize(replication.oldest);
  sanitize(replication.complete);
  if (!replication.check.is_valid()) replication.check = {};
  replication.error = sanitize_line(replication.error, kSiteDetailLimit);
  if (auto& obstacle = replication.obstacle) *obstacle = sanitize_line(*obstacle, kSiteDetailLimit);
}

void sanitize(ReplicationTaskEnded& event) {
  if (event.error) event.error = sanitize_line(*event.error, kSiteDetailLimit);
  sanitize(event.point);
  for (auto& [kind, file] : event.firmware) sanitize(file.path);
  // The name and the domain of a recovery point come from the other site.
  if (!is_name_within(event.final_point, kMaxFinalPointName)) event.final_point.clear();
  const auto is_valid = [&] {
    const ReportSiteTask report{.plan = "plan", .recovered = event.recovered};
    return !validate(Message{{}, Incarnation(1), {}, report});
  };
  if (!event.recovered || is_valid()) return;
  event.recovered->domain.reset();
  event.recovered->xml = CompressedText();
  if (!is_valid()) event = {event.task, "the recovery point describes an invalid disk", {}};
}

}  // namespace

void sanitize(Event& event) {
  std::visit(
      overloaded{
          [](StoreSynced& e) { sanitize(e.problem); },
          [](DomainQueried& e) {
            if (e.found && e.found->undeclared) sanitize(*e.found->undeclared);
          },
          [](DomainsListed& e) { sanitize(e.facts); },
          [](VmOperationEnded& e) {
            sanitize(e.detail);
            sanitize(e.diagnostics);
          },
          [](ReconfigurationEnded& e) {
            for (auto& [key, failure] : e.failures) sanitize(failure.detail);
          },
          [](ReportPair& e) {
            sanitize(e.problem);
            e.measured.copied = std::min(e.measured.copied, e.measured.total);
            e.measured.paused_permille = std::min(e.measured.paused_permille, 1000U);
          },
          [](HypervisorConnection& e) { sanitize(e.problem); },
          [](PowerOperationEnded& e) { sanitize(e.detail); },
          [](ClientRequest& e) { sanitize(e.user); },
          [](GuestChecked& e) {
            sanitize(e.check);
            e.detail = sanitize_line(e.detail, kCheckDetailLimit);
          },
          [](GuestAddressesChanged& e) {
            e.addresses = canonical_addresses(e.addresses, kMaxGuestAddresses);
          },
          [](FirmwareCaptured& e) {
            sanitize(e.problem);
            for (auto& [kind, file] : e.files) sanitize(file.path);
          },
          [](GuestRepaired& e) { sanitize(e.detail); },
          [](GuestCommandEnded& e) { e.detail = sanitize_line(e.detail, kSiteDetailLimit); },
          [](OffersReceived& e) { sanitize(e); },
          [](GuestRebooted& e) { sanitize(e.reason); },
          [](WatchdogChanged& e) {
            sanitize(e.device);
            sanitize(e.unsafe);
            sanitize(e.problem);
            sanitize(e.last_reset);
          },
          [](ResourcesChecked& e) {
            for (auto& [need, result] : e.results) {
              result.detail = sanitize_line(result.detail, kNeedDetail);
              if (!result.shortage) continue;
              std::string& point = result.shortage->mount_point;
              point = sanitize_line(point, limits::kName);
            }
          },
          [](CertificatesRead& e) { sanitize(e.expiring); },
          [](FaultsObserved& e) { sanitize(e); },
          [](StorageObserved& e) { sanitize(e.problem); },
          [](ReportDisks& e) { sanitize(e.disks); },
          [](LocksReleased& e) { sanitize(e.problem); },
          [](ReportNfsClient& e) { sanitize(e.mounts); },
          [](NfsOwnerReleased& e) { e.status = sanitize_line(e.status, kMaxNfsText); },
          [](ResourceAgentEnded& e) { e.detail = sanitize_line(e.detail, kResourceProblemLimit); },
          [](MirrorObserved& e) { sanitize(e); },
          [](VolumeJobProgressed& e) { e.percent = std::min(e.percent, 100U); },
          [](VolumeJobEnded& e) { e.detail = sanitize_line(e.detail, kVolumeDetailLimit); },
          [](VolumesSurveyed& e) { sanitize(e.survey); },
          [](DevicesGuarded& e) { sanitize(e.guard); },
          [](PoolChecked& e) { sanitize(e.access); },
          [](Inspected& e) { sanitize(e.answers); },
          [](BackupJobEnded& e) { sanitize(e.result); },
          [](RepositoryChecked& e) {
            e.check.detail = sanitize_line(e.check.detail, kRepositoryDetailLimit);
          },
          [](SiteTestProgressed& e) {
            if (e.progress.result) sanitize(*e.progress.result);
          },
          [](SiteUnreachable& e) { e.error = sanitize_line(e.error, kSiteDetailLimit); },
          [](SiteCertificateCreated& e) { e.error = sanitize_line(e.error, kSiteDetailLimit); },
          [](SiteContacted& e) { sanitize(e); },
          [](ReplicationObserved& e) { sanitize(e.replication); },
          [](ReplicationTaskEnded& e) { sanitize(e); },
          [](GuestThawed& e) { sanitize(e.detail); },
          [](auto&) {},
      },
      event);
}

}  // namespace clusterd
