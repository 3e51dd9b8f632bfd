#include "tests/sim/describe_sites.h"

#include <fmt/core.h>

namespace clusterd::sim {
namespace {

std::string view_text(const std::optional<SiteView>& view) {
  if (!view) return "";
  std::string text = fmt::format(": view {}", view->index.value);
  for (const auto& [name, plan] : view->plans) {
    text += fmt::format(", {} in generation {}{}", name, plan.generation.value,
                        plan.cleared ? " (cleared)" : "");
  }
  return text;
}

const char* task_text(ReplicationTaskKind kind) {
  return kind == ReplicationTaskKind::activate ? "the activation" : "the final delta";
}

}  // namespace

std::string describe_site(const SiteCommand& value) {
  return fmt::format("site {} {}", yaml_value(value.kind), value.plan);
}
std::string describe_site(const PairSite& value) {
  return (value.credentials ? "site pair " : "site unpair ") + value.site;
}
std::string describe_site(const SiteTestRequest& value) {
  return (value.end ? "site end-test " : "site test ") + value.plan;
}
std::string describe_site(const SiteCommandEntry& value) {
  return "command: " + describe_site(value.request);
}
std::string describe_site(const PairSiteEntry& value) {
  return "command: " + describe_site(value.request);
}
std::string describe_site(const SiteTestCommand& value) {
  return "command: " + describe_site(value.request);
}
std::string describe_site(const ShareReplication& value) {
  return fmt::format("ShareReplication of {} VMs", value.vms.size());
}
std::string describe_site(const ReportSiteContact& value) {
  return "ReportSiteContact " + value.site + view_text(value.view);
}
std::string describe_site(const RenewSiteCertificates& value) {
  return "RenewSiteCertificates " + value.site;
}
std::string describe_site(const SiteCertificateCreated& value) {
  return "the next certificate for " + value.site + " exists";
}
std::string describe_site(const CreateSiteCertificate& value) {
  return "creates the next certificate for " + value.site;
}
std::string describe_site(const ReportSiteSilent& value) {
  return "ReportSiteSilent " + value.site;
}
std::string describe_site(const ChangeReceivingNode& value) {
  return "ChangeReceivingNode of " + value.plan;
}
std::string describe_site(const ReportPoints& value) {
  return "ReportPoints of " + value.plan;
}
std::string describe_site(const ReportSiteTask& value) {
  return fmt::format("result of {} of {}: {}", task_text(value.kind), value.vm.str(),
                     value.error.value_or("done"));
}
std::string describe_site(const AdvancePlan& value) {
  return "AdvancePlan " + value.plan;
}
std::string describe_site(const ApplyOffer& value) {
  return "ApplyOffer " + value.offer.name + " of " + value.site;
}
std::string describe_site(const ReportOfferStatus& value) {
  return "ReportOfferStatus " + value.plan;
}
std::string describe_site(const ReportAfterStart& value) {
  return "ReportAfterStart " + value.vm.str();
}
std::string describe_site(const StartSiteTest& value) {
  return "StartSiteTest " + value.plan;
}
std::string describe_site(const ReportSiteTest& value) {
  return "ReportSiteTest " + value.test.str();
}
std::string describe_site(const SiteContacted& value) {
  return "message from " + value.site + view_text(value.view);
}
std::string describe_site(const SiteUnreachable& value) {
  return value.site + " is unreachable: " + value.error;
}
std::string describe_site(const OffersReceived& value) {
  return "offers from " + value.site + (value.offer ? ": " + value.offer->name : "");
}
std::string describe_site(const ReplicationConfigured& value) {
  return fmt::format("replication has revision {}", value.revision);
}
std::string describe_site(const ReplicationObserved& value) {
  return "the replication of " + value.vm.str() + " has changed";
}
std::string describe_site(const StoppedVmRead& value) {
  return "the sender has read the stopped VM " + value.vm.str();
}
std::string describe_site(const AcceptRead& value) {
  return "AcceptRead of " + value.vm.str();
}
std::string describe_site(const ReplicationTaskEnded& value) {
  return fmt::format("replication task {} ended: {}", value.task, value.error.value_or("done"));
}
std::string describe_site(const SiteTestProgressed& value) {
  return "test " + value.test.str() + (value.progress.ended ? " ended" : " progressed");
}
std::string describe_site(const ConfigureSiteLink& value) {
  return fmt::format("communicates with {} sites", value.peers.size());
}
std::string describe_site(const PublishSiteView& value) {
  return "publishes for " + value.site + view_text(value.view);
}
std::string describe_site(const ConfigureReplication& value) {
  return fmt::format("sends {} plans and receives {}, revision {}", value.sent.size(),
                     value.kept.size(), value.revision);
}
std::string describe_site(const RunReplicationTask& value) {
  return fmt::format("RUNS task {} ({} of {})", value.task, task_text(value.kind), value.vm.str());
}
std::string describe_site(const RunSiteTest& value) {
  return "RUNS test " + value.test.str() + " of " + value.plan;
}
std::string describe_site(const EndSiteTest& value) {
  return "ends test " + value.test.str();
}

}  // namespace clusterd::sim
