#include "clusterd/runtime/tidy.h"

#include <algorithm>
#include <iterator>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/validate.h"

namespace clusterd {
namespace {

void tidy(std::string& text) { text = sanitize_line(text, limits::kDetail); }

// Names that libvirt lists. So many that a list was cut would look like a host that lacks the
// rest: then nothing is known.
void tidy(std::set<std::string>& names) {
  constexpr std::size_t kMost = 4096;
  std::set<std::string> tidied;
  for (const std::string& name : names) {
    if (!name.empty()) tidied.insert(sanitize_line(name, limits::kName));
  }
  if (tidied.size() > kMost) tidied.clear();
  names = std::move(tidied);
}

void tidy(Resources& size) {
  size.memory = std::min(size.memory, limits::kMemory);
  size.vcpus = std::min(size.vcpus, limits::kVcpus);
}

void tidy(UndeclaredDomain& domain) {
  domain.name = sanitize_line(domain.name, limits::kName);
  domain.os = sanitize_line(domain.os, limits::kName);
  tidy(domain.size);
}

void tidy(HostFacts& facts) {
  tidy(facts.cpu_model);
  tidy(facts.problem);
  tidy(facts.cpu_vendor);
  tidy(facts.cpu_models);
  tidy(facts.machines);
  tidy(facts.virt_type);
  tidy(facts.version);
  tidy(facts.total);
  for (auto& [vm, domain] : facts.undeclared) tidy(domain);
  while (facts.undeclared.size() > kUndeclaredLimit) {
    facts.undeclared.erase(std::prev(facts.undeclared.end()));
  }
}

}  // namespace

void tidy(Event& event) {
  std::visit(overloaded{
                 [](StoreSynced& e) { tidy(e.problem); },
                 [](LookedUp& e) {
                   if (e.found && e.found->undeclared) tidy(*e.found->undeclared);
                 },
                 [](DomainsListed& e) { tidy(e.facts); },
                 [](VmOperationEnded& e) {
                   tidy(e.detail);
                   tidy(e.evidence);
                 },
                 [](HypervisorConnection& e) { tidy(e.problem); },
                 [](PowerOperationEnded& e) { tidy(e.detail); },
                 [](ClientRequest& e) { tidy(e.who); },
                 [](GuestChecked& e) {
                   tidy(e.check);
                   tidy(e.detail);
                 },
                 [](GuestRepaired& e) { tidy(e.detail); },
                 [](GuestRebooted& e) { tidy(e.reason); },
                 [](WatchdogChanged& e) {
                   tidy(e.device);
                   tidy(e.unsafe);
                   tidy(e.problem);
                   tidy(e.last_reset);
                 },
                 [](StorageSeen& e) { tidy(e.problem); },
                 [](auto&) {},
             },
             event);
}

}  // namespace clusterd
