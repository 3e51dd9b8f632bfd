// The replies that local clients receive from a single daemon.

#include "clusterd/notices/admin.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/membership.h"
#include "clusterd/notices/requests.h"
#include "tests/support/catch.h"
#include "tests/unit/runtime/driver_bench.h"

namespace clients_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

using Notices = std::vector<Notice>;
using Names = std::vector<std::string>;

Notices notices_of(DriverBench& bench, ControlRequest what) {
  return bench.send_request(std::move(what)).notices;
}

ReplyCode code_of(DriverBench& bench, ControlRequest what) {
  return bench.send_request(std::move(what)).code;
}

ApplyConfiguration one_vm(const DriverBench& bench) {
  ApplyConfiguration apply;
  apply.base = bench.state().config.version;
  apply.upsert.nodes["n1"];
  const std::string xml = "<domain/>";
  apply.upsert.domain_xml[digest_of(xml)] = xml;
  VmDeclaration& vm = apply.upsert.vms["web"];
  vm.domain.uuid = VmId{numbered_uuid(3, 1)};
  vm.domain.xml = digest_of(xml);
  return apply;
}

void list_no_domains(DriverBench& bench) {
  bench.driver->post(HypervisorConnection{true, ""});
  bench.settle();
  DomainsListed listed;
  listed.query_id = 1;
  listed.ok = true;
  listed.facts.total = {gib(64), 32};
  bench.driver->post(listed);
  bench.settle();
}

}  // namespace

TEST_CASE("clients: a cluster is created once, and only when all nodes are present") {
  DriverBench bench;
  const ControlReply early = bench.send_request(InitCluster{"bench"});
  CHECK(early.code == ReplyCode::unavailable);
  CHECK(early.notices == Notices{notice::init_no_membership()});

  ViewChanged half{{DriverBench::kSelf}, {NodeId(1)}, {}};
  half.quorum.names = {{NodeId(1), "n1"}, {NodeId(2), "n2"}};
  half.quorum.votes = {{NodeId(1), 1}, {NodeId(2), 1}};
  bench.driver->on_view(half);
  bench.settle();
  CHECK(code_of(bench, InitCluster{"bench"}) == ReplyCode::unavailable);
  half.quorum.quorate = true;
  bench.driver->on_view(half);
  bench.settle();
  const ControlReply alone = bench.send_request(InitCluster{"bench"});
  CHECK(alone.code == ReplyCode::rejected);
  CHECK(alone.notices == Notices{notice::bootstrap_daemons_missing(Names{"n2"})});
  CHECK(code_of(bench, VmCommand{"web", VmCommandKind::start, false}) == ReplyCode::rejected);

  bench.initialize();
  const ControlReply again = bench.send_request(InitCluster{"bench"});
  CHECK(again.code == ReplyCode::rejected);
  CHECK(again.notices == Notices{notice::init_already_member("bench")});
}

TEST_CASE("clients: a request for an unknown object is rejected with its name") {
  DriverBench bench;
  bench.initialize();
  const Notices no_n7{notice::unknown_node("n7", Names{"n1"})};
  CHECK(notices_of(bench, VmCommand{"web", VmCommandKind::start, false}) ==
        Notices{notice::unknown_vm("web")});
  CHECK(notices_of(bench, NodeCommand{"n7", NodeCommandKind::fence, false}) == no_n7);
  CHECK(notices_of(bench, RecoverCluster{"n7"}) == no_n7);
  CHECK(notices_of(bench, TestFencing{"n7"}) == no_n7);
  CHECK(notices_of(bench, TestFencing{"n1"}) == Notices{notice::fence_test_no_device("n1")});
  CHECK(notices_of(bench, TestFencing{""}) == Notices{notice::fence_test_no_device("")});
  CHECK(notices_of(bench, RecoverCluster{"n1"}) == Notices{notice::recover_already_trusted()});
  CHECK(bench.send_request(NodeCommand{"n1", NodeCommandKind::fence, false}).code ==
        ReplyCode::rejected);
}

TEST_CASE("clients: the history names the user and the node of a command, even a rejected one") {
  DriverBench bench;
  bench.initialize();
  REQUIRE(code_of(bench, one_vm(bench)) == ReplyCode::done);
  const auto last = [&] { return bench.state().history.rbegin()->second; };
  CHECK(last().by == "uid 0 on n1");
  bench.driver->post(ClientRequest{ClientId(60), VmCommand{"web", VmCommandKind::unmanage, false},
                                   "root (alice)"});
  bench.settle();
  CHECK(last().notice == notice::command_vm("unmanage", "web"));
  CHECK(last().by == "root (alice) on n1");
  CHECK(code_of(bench, NodeCommand{"n1", NodeCommandKind::confirm_dead, false}) ==
        ReplyCode::rejected);
  CHECK(last().notice == notice::command_rejected(notice::confirm_dead_in_ring("n1"), ""));
  CHECK(last().by == "uid 0 on n1");
}

TEST_CASE("clients: the controller rejects a query") {
  DriverBench bench;
  bench.initialize();
  CHECK(code_of(bench, GetStatus{}) == ReplyCode::usage);
  CHECK(code_of(bench, GetHistory{}) == ReplyCode::usage);
}

TEST_CASE("clients: the reply to a fence test contains its result") {
  DriverBench bench;
  bench.driver->post(FenceTestEnded{ClientId(70), "{}", true});
  bench.driver->post(FenceTestEnded{ClientId(71), "{\"bad\": 1}", false});
  bench.settle();
  CHECK(bench.control.replies.at(ClientId(70)).code == ReplyCode::done);
  CHECK(bench.control.replies.at(ClientId(71)).code == ReplyCode::rejected);
  CHECK(bench.control.replies.at(ClientId(71)).payload == "{\"bad\": 1}");
}

TEST_CASE("clients: commands need quorum, and a disconnected client receives no reply") {
  DriverBench bench;
  bench.initialize();
  REQUIRE(code_of(bench, one_vm(bench)) == ReplyCode::done);
  // This command never finishes, because the test hypervisor starts no VM.
  bench.driver->post(
      ClientRequest{ClientId(80), VmCommand{"web", VmCommandKind::start, true}, "me"});
  bench.settle();
  bench.driver->post(ClientGone{ClientId(80)});
  bench.settle();
  CHECK_FALSE(bench.control.replies.contains(ClientId(80)));

  QuorumChanged lost;
  lost.quorum.votes = {{NodeId(1), 1}};
  bench.driver->on_quorum(lost);
  bench.settle();
  const ControlReply reply = bench.send_request(VmCommand{"web", VmCommandKind::stop, true});
  CHECK(reply.code == ReplyCode::unavailable);
  CHECK_FALSE(reply.notices.empty());
}

TEST_CASE("clients: a wait for a VM ends when the VM reaches the state or is deleted") {
  DriverBench bench;
  bench.initialize();
  REQUIRE(code_of(bench, one_vm(bench)) == ReplyCode::done);
  // The VM may be running until the node has listed its domains.
  CHECK(code_of(bench, VmCommand{"web", VmCommandKind::stop, true}) == ReplyCode::unknown);
  list_no_domains(bench);
  CHECK(notices_of(bench, VmCommand{"web", VmCommandKind::stop, true}) ==
        Notices{notice::reply_vm_stopped("web")});
  // Without libvirt, the following starts stay pending.
  bench.driver->post(HypervisorConnection{false, "stopped"});
  CHECK(code_of(bench, VmCommand{"web", VmCommandKind::unmanage, true}) == ReplyCode::done);
  CHECK(code_of(bench, VmCommand{"web", VmCommandKind::manage, true}) == ReplyCode::done);
  CHECK(bench.send_request(VmCommand{"web", VmCommandKind::restart, true}).code !=
        ReplyCode::usage);
  bench.driver->post(
      ClientRequest{ClientId(90), VmCommand{"web", VmCommandKind::start, true}, "me"});
  bench.settle();
  REQUIRE_FALSE(bench.control.replies.contains(ClientId(90)));
  ApplyConfiguration gone;
  gone.base = bench.state().config.version;
  gone.deletions = {{ConfigSection::vms, "web"}};
  REQUIRE(code_of(bench, gone) == ReplyCode::rejected);
  gone.confirmed_removals = {"vms.web"};
  REQUIRE(code_of(bench, gone) == ReplyCode::done);
  bench.settle();
  CHECK(bench.control.replies.at(ClientId(90)).notices == Notices{notice::reply_vm_deleted()});
}

TEST_CASE("clients: a wait for a start ends when the start has failed too often") {
  DriverBench bench;
  bench.initialize();
  ApplyConfiguration apply = one_vm(bench);
  apply.upsert.vms["web"].policy.restart = RestartPolicy{0, std::chrono::hours(1), 0};
  REQUIRE(code_of(bench, apply) == ReplyCode::done);
  const ClientId client(95);
  bench.driver->post(ClientRequest{client, VmCommand{"web", VmCommandKind::start, true}, "me"});
  list_no_domains(bench);
  const VmId web = bench.state().vms.begin()->first;
  REQUIRE(bench.state().vms.at(web).operation);
  bench.driver->post(VmOperationEnded{bench.state().vms.at(web).operation->id, web,
                                      Outcome::failed_without_effect, DomainState::absent,
                                      "no such disk"});
  bench.settle();
  CHECK(bench.control.replies.at(client).code == ReplyCode::rejected);
  const auto& parts = bench.control.replies.at(client).notices.at(0).parts;
  CHECK(std::ranges::any_of(parts, [](const auto& part) { return part.text == "no such disk"; }));
}

}  // namespace clients_test
