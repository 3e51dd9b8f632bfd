// Domain XML in the QEMU hook. A protected VM may run only with a grant for the operation that its
// metadata names.
// runs: 15000
#include "clusterd/base/assert.h"
#include "resource-agents/libvirt/hook/decision.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;
using hook::FilePresence;

namespace {

const Uuid kProtected = Uuid::parse("7d0c6b1e-5a0f-4f4e-9d5e-000000000002").value();

// Returns the guard files of a node on which kProtected is protected.
hook::GuardFiles guards(std::optional<OpId> grant) {
  const auto protection = [](const Uuid& vm) {
    return vm == kProtected ? FilePresence::present : FilePresence::absent;
  };
  return {protection, [grant](const Uuid&) { return grant; }, [] { return FilePresence::present; },
          [](const Uuid&) { return FilePresence::absent; }};
}

hook::Decision decision_for(const std::string& xml, const char* operation, const char* suboperation,
                            const hook::GuardFiles& files) {
  hook::Decision decided = hook::decide({"web1", operation, suboperation, xml}, files);
  CLUSTERD_ASSERT(decided.allowed == decided.reason.empty());
  if (!decided.allowed) fuzz::check_text(decided.reason);
  return decided;
}

}  // namespace

// The input is used as the whole XML, and as the metadata of a domain with the protected UUID.
void fuzz_one(std::string_view input) {
  const std::string whole(input);
  const std::string inside = "<domain type='kvm'><name>web1</name><uuid>" + kProtected.str() +
                             "</uuid><metadata>" + whole + "</metadata></domain>";
  for (const char* operation : {"prepare", "start", "migrate", "restore"}) {
    CLUSTERD_ASSERT(!decision_for(inside, operation, "begin", guards({})).allowed);
  }
  for (const std::string* xml : {&whole, &inside}) {
    CLUSTERD_ASSERT(decision_for(*xml, "reconnect", "begin", guards({})).allowed);
    CLUSTERD_ASSERT(decision_for(*xml, "release", "end", guards({})).allowed);
  }
  // Only another VM, or one with a grant, may run.
  const auto uuid = hook::uuid_of_domain(whole);
  const bool foreign = uuid.has_value() && *uuid != kProtected;
  CLUSTERD_ASSERT(decision_for(whole, "prepare", "begin", guards({})).allowed == foreign);
  const OpId grant{Epoch(7), LogIndex(1)};
  const bool ours = uuid == kProtected && libvirt::read_domain_facts(whole).started_by == grant;
  CLUSTERD_ASSERT(decision_for(whole, "prepare", "begin", guards(grant)).allowed ==
                  (foreign || ours));
  // A guest that is admitted by migration carries the granted operation in its XML.
  const std::string admitted = decision_for(inside, "migrate", "begin", guards(grant)).xml;
  if (admitted.empty()) return;  // rejected as invalid XML
  CLUSTERD_ASSERT(decision_for(admitted, "prepare", "begin", guards(grant)).allowed);
}
