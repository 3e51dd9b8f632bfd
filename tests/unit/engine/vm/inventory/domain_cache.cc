#include "clusterd/engine/vm/inventory/domain_cache.h"

#include "clusterd/engine/vm/inventory/hook_guards.h"
#include "tests/support/component_bench.h"

namespace domain_cache_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct CacheBench : ComponentBench {
  DomainCache domains;
};

}  // namespace

TEST_CASE_METHOD(CacheBench,
                 "domain cache: a reply has the generation at which its query began (R7)") {
  const Generation before = web_state().generation;
  domains.on(*this, DomainChanged{web});
  web_state().generation = before.next();
  domains.on(*this, DomainChanged{web, StopCause::failed});
  const DomainQueried first = reply_to<QueryDomain>(DomainState::running);
  next_step();
  domains.on(*this, first);
  CHECK(domains.domains().at(web).generation == before);

  // The second event causes a second query, which still knows the cause of the stop.
  domains.on(*this, reply_to<QueryDomain>(DomainState::absent));
  CHECK(domains.domains().at(web).generation == before.next());
  CHECK(domains.domains().at(web).cause == StopCause::failed);
}

TEST_CASE_METHOD(CacheBench,
                 "domain cache: replies from before the end of an operation are ignored") {
  domains.on(*this, HypervisorConnection{true});
  domains.reconcile(*this);
  domains.query(*this, web);
  const DomainsListed listed{only<ListDomains>().query_id, true};
  const DomainQueried queried = reply_to<QueryDomain>(DomainState::absent);
  domains.invalidate(*this, web);
  domains.on(*this, queried);
  domains.on(*this, listed);
  CHECK(domains.find(web) == nullptr);
  CHECK(domains.is_querying(web));
}

TEST_CASE_METHOD(CacheBench, "domain cache: a query that fails is repeated and proves no absence") {
  observe(domains, DomainState::running);
  domains.query(*this, web);
  domains.on(*this, reply_to<QueryDomain>(std::nullopt));
  CHECK(domains.domains().at(web).state == DomainState::running);
  next_step();
  domains.reconcile(*this);
  CHECK(none<QueryDomain>());
  next_step(kQueryRetryDelay);
  domains.reconcile(*this);
  CHECK(only<QueryDomain>().vm == web);
}

TEST_CASE_METHOD(ComponentBench, "hook guards: a VM is protected each time it is declared (R23)") {
  HookGuards guards({}, state());
  guards.protect_new_vms(*this, VmScope(web));
  guards.protect_new_vms(*this, VmScope(web));
  CHECK(only<Protect>().vm == web);

  next_step();
  const VmState deleted = web_state();
  cluster.state().vms.erase(web);
  guards.protect_new_vms(*this, VmScope(web));
  CHECK(guards.ever_protected().contains(web));
  cluster.state().vms[web] = deleted;
  guards.protect_new_vms(*this, VmScope(web));
  CHECK(only<Protect>().vm == web);
}

TEST_CASE_METHOD(CacheBench,
                 "domain cache: a late listing does not hide that libvirt is unusable") {
  domains.on(*this, HypervisorConnection{true});
  domains.reconcile(*this);
  domains.on(*this, HypervisorConnection{false, "refused"});
  domains.on(*this, DomainsListed{only<ListDomains>().query_id, true});
  CHECK_FALSE(domains.facts().problem.empty());
}

TEST_CASE_METHOD(CacheBench, "domain cache: a reconnection counts once a new listing has replied") {
  domains.on(*this, HypervisorConnection{true});
  domains.reconcile(*this);
  const DomainsListed earlier{only<ListDomains>().query_id, true};
  domains.on(*this, HypervisorConnection{false, "refused"});
  domains.on(*this, HypervisorConnection{true});
  domains.on(*this, earlier);
  CHECK_FALSE(domains.facts().problem.empty());

  const auto reply = [&](bool ok, const std::string& problem) {
    next_step(Duration(10000));
    domains.reconcile(*this);
    DomainsListed listed{only<ListDomains>().query_id, ok};
    listed.facts.problem = problem;
    domains.on(*this, listed);
    return domains.facts().problem;
  };
  SECTION("One domain fails the listing, but the hook works") {
    CHECK(reply(false, "").empty());
  }
  SECTION("The problem of the hook stays until a listing succeeds") {
    CHECK(reply(false, "hook") == "hook");
    CHECK(reply(false, "timeout") == "hook");
    CHECK(reply(true, "").empty());
  }
}

}  // namespace domain_cache_test
