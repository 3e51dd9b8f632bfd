#include "clusterd/domain/standby.h"

#include <algorithm>
#include <pugixml.hpp>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/dropped_parts.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/standby_domain.h"
#include "clusterd/model/config/annotations.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/config/standby_policy.h"
#include "clusterd/notices/plans.h"

namespace clusterd::domain {
namespace {

bool is_shallow(const std::string& xml) {
  struct Walker : pugi::xml_tree_walker {
    bool for_each(pugi::xml_node&) override { return depth() < 32; }
  } walker;
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());  // the caller reports invalid XML later
  return document.traverse(walker);
}

// apply_changes() needs stack for each level of nesting, memory for the square of their number, and
// time for each pair of a change and a device.
bool is_bounded(const std::string& xml, const DeviceChanges& changes) {
  constexpr std::size_t kMaxChanges = 512;
  std::size_t size = 0;
  for (const auto& [key, device] : changes) {
    if (!device) continue;
    size += device->xml.size();
    if (size > limits::kDomainXml || !is_utf8(device->xml) || has_control(device->xml) ||
        !is_shallow(device->xml)) {
      return false;
    }
  }
  return changes.size() <= kMaxChanges && is_bounded_domain(xml);
}

void add_standby_vm(const std::string& name, const PlanOffer& offer, RecoveryPlan& plan,
                    const Site& site, StandbyPlan& standby, std::set<std::string>& omitted) {
  const auto invalid = [&](const std::string& reason) {
    standby.problems.push_back(
        notice::offer_domain_invalid(name, sanitize_line(reason, limits::kName)));
  };
  const auto offered = offer.declarations.vms.find(name);
  if (offered == offer.declarations.vms.end()) return invalid("it is missing");
  const auto declared = offer.declarations.domain_xml.find(offered->second.domain.xml);
  if (declared == offer.declarations.domain_xml.end()) return invalid("it is missing");
  const DeviceChanges changes =
      offer.changes.contains(name) ? offer.changes.at(name) : DeviceChanges();
  if (declared->second.size() > limits::kDomainXml) return invalid("it is too large");
  const std::string text = declared->second.text();
  if (!is_bounded(text, changes)) return invalid("it is too large or nested too deep");
  const Result<std::string> xml = apply_changes(text, changes);
  if (!xml) return invalid(xml.error().message);
  StandbyDomain domain = standby_domain(name, xml.value(), plan, site);
  if (!domain.problems.empty()) return standby.problems.push_back(domain.problems.front());
  Reading reading = read(domain.xml, name);
  if (!reading.problems.empty()) return invalid(reading.problems.front().message);
  standby.declarations.domain_xml[reading.facts.xml] = domain.xml;
  standby.declarations.vms[name] = {
      {}, std::move(reading.facts), standby_policy(offered->second.policy, plan, domain.omitted)};
  plan.files.merge(domain.files);
  // limit_notices() shortens the list later, and counts what it removes.
  if (!domain.omitted.empty()) {
    standby.omissions.push_back(notice::offer_omitted(name, domain.omitted));
    omitted.merge(domain.omitted);
  }
}

StandbyPlan standby_plan(const std::string& peer, const Site& site, const PlanOffer& offer) {
  StandbyPlan standby{offer.name, offer.digest, offer.replaces};
  const auto offered = offer.declarations.recovery_plans.find(offer.name);
  if (offered == offer.declarations.recovery_plans.end() ||
      offered->second.vms.size() > kMaxPlanVms ||
      !std::ranges::all_of(offered->second.vms, is_name)) {
    standby.problems.push_back(notice::offer_malformed("invalid list of VMs"));
    return standby;
  }
  RecoveryPlan plan = without_annotations(offered->second);
  plan.site = peer;
  plan.received = true;
  plan.files.clear();
  std::set<std::string> omitted;
  for (const std::string& name : plan.vms) {
    if (standby.problems.size() < kMaxOfferNotices)
      add_standby_vm(name, offer, plan, site, standby, omitted);
  }
  // The summary comes first, because the end of a list of this length is cut off.
  if (standby.omissions.size() > kMaxOfferNotices ||
      encoded_size(standby.omissions) > kOfferNoticesSize) {
    standby.omissions.insert(standby.omissions.begin(),
                             notice::offer_omitted_summary(summarize_parts(omitted)));
  }
  standby.declarations.recovery_plans[offer.name] = std::move(plan);
  // The result can be much larger than the offer, and becomes one entry of the log.
  if (encoded_size(standby) > kMaxOfferSize) {
    standby.problems.push_back(notice::offer_malformed("it is too large"));
  }
  if (standby.problems.empty()) return standby;
  return {offer.name, offer.digest, offer.replaces, {}, std::move(standby.problems)};
}

}  // namespace

bool is_bounded_domain(const std::string& xml) {
  return xml.size() <= limits::kDomainXml && is_shallow(xml);
}

// A test boots this domain, and an activation installs its UEFI variables, before the engine has
// compared it with the other VMs.
std::string standby_point_domain(const KeptPlan& plan, const VmId& id, const std::string& xml) {
  const ReplicatedVm& vm = plan.vms.at(id).vm;
  const StandbyDomain domain = standby_domain(vm.name, xml, plan.declaration, plan.site);
  if (!domain.problems.empty() || domain.xml.size() > limits::kDomainXml ||
      !std::ranges::includes(plan.declaration.files, domain.files)) {
    return "";
  }
  const Reading reading = read(domain.xml);
  if (!reading.problems.empty() || reading.facts.uuid != id) return "";
  const Devices declared = read(vm.xml).facts.devices;
  const auto is_foreign = [&](const std::string& source) {
    return plan.foreign_disks.contains(std::string(without_servers(source)));
  };
  for (const auto& [key, device] : reading.facts.devices) {
    if (is_foreign(device.writes) || std::ranges::any_of(device.reads, is_foreign)) return "";
    if (key == kNvramKey && (!declared.contains(key) || declared.at(key).writes != device.writes)) {
      return "";
    }
  }
  return domain.xml;
}

OffersReceived receive_offers(const std::string& peer, const Site& site,
                              const OfferExchange& exchange) {
  OffersReceived event{peer, exchange.statuses};
  if (exchange.offer && is_name(exchange.offer->name)) {
    event.offer = standby_plan(peer, site, *exchange.offer);
  }
  return event;
}

}  // namespace clusterd::domain
