// TwoSites is a pair of clusters to which tests apply the log entries of disaster recovery. North
// is the home site of the plan "shop" and runs its VM web. South has a replica with a point.
#pragma once

#include <string>

#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/sites/operations.h"
#include "clusterd/engine/data/sites/ownership.h"
#include "clusterd/engine/data/sites/site_commands.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace clusterd::test {

struct PlanSite : LoggedCluster {
  std::string peer;

  PlanSite(const std::string& name, const std::string& other, bool home) : peer(other) {
    state().name = state().config.cluster.name = name;
    state().position.chain = digest_of(name);
    state().config.sites[peer].addresses = {"192.0.2.1"};
    state().sites.credentials[peer] = {{"ca", "cert", Ciphertext("key")}};
    state().config.recovery_plans["shop"] = {.site = peer, .vms = {"web"}, .received = !home};
    if (!home) vm_state("web").holders.clear();
    update_plans(state());
  }

  PlanState& plan() { return state().sites.plans.at("shop"); }
  DiskRole disks() { return plan().vms.at(web).disks; }
  SiteView message() { return own_view(state(), peer); }
  void receive(const SiteView& view) { must(ReportSiteContact{peer, view}, n1); }
  // Reports that the other site has fallen silent, and waits as long as P5 requires.
  void lose_contact() {
    must(ReportSiteSilent{peer, now(), "timeout"}, n1);
    wait(kSiteSilence);
  }
  void cold_start() {
    install_view([](InstallView& next) { next.cold_start = true; });
  }
  void power_cycle() {
    vm_state("web").holders.clear();
    vm_state("web").operation.reset();
    cold_start();
  }

  SiteCommand request(SiteOpKind kind) { return {"shop", kind, peer, std::nullopt, true}; }
  SiteCommandEntry order(SiteOpKind kind) { return order_of(state(), request(kind), now()); }
  // Applies the steps that the coordinator would propose.
  void advance() {
    while (!plan_sites(state(), now()).intents.empty()) must(AdvancePlan{"shop"});
  }
  ReportSiteTask task(ReplicationTaskKind kind) {
    return {"shop", plan().operation.value().id, kind, web, vm_state("web").generation};
  }
  void claim_receiving_node() {
    if (!plan().receiving_node) must(ChangeReceivingNode{"shop", true}, n1);
  }
  void report_point() {
    claim_receiving_node();
    must(ReportPoints{"shop", plan().generation, {{web, true}}}, n1);
  }
  void activate() {
    claim_receiving_node();
    must(task(ReplicationTaskKind::activate), n1);
    advance();
  }
  StartVm start() { return {web, vm_state("web").generation, host("n1")}; }
  bool may_start_web() {
    PlanSite copy = *this;
    copy.vm_state("web").holders.clear();
    return !copy.deliver(copy.start()).rejection;
  }
};

struct TwoSites {
  PlanSite north{"north", "south", true};
  PlanSite south{"south", "north", false};

  TwoSites() {
    south.report_point();
    exchange();
    north.state().sites.records.statuses["shop"] = {offer_digest(north.state(), "shop"), true};
  }

  void exchange() {
    for (int round = 0; round < 4; ++round) {
      south.receive(north.message());
      south.advance();
      north.receive(south.message());
      north.advance();
    }
  }
  // Stops web at a site whose switchover is open, and confirms its final delta.
  static void hand_over(PlanSite& site) {
    site.vm_state("web").holders.clear();
    site.must(site.task(ReplicationTaskKind::final_delta), n1);
    site.advance();
  }
  void fail_over() {
    south.lose_contact();
    south.must(south.order(SiteOpKind::failover));
    south.activate();
    south.run("web", "n1");
    south.advance();
  }
};

}  // namespace clusterd::test
