#include "resource-agents/libvirt/guest/agent_calls.h"

#include "resource-agents/libvirt/files/domain_xml.h"
#include "tests/support/catch.h"

namespace agent_calls_test {

using namespace clusterd;
using namespace clusterd::libvirt;

using Kind = AgentFailure::Kind;

// The messages are those of libvirt 9.0.
TEST_CASE("agent calls: an agent is unresponsive only if the guest is at fault") {
  CHECK(agent_failure_kind(VIR_ERR_AGENT_UNRESPONSIVE,
                           "Guest agent is not responding: QEMU guest agent is not connected") ==
        Kind::unresponsive);
  CHECK(agent_failure_kind(VIR_ERR_AGENT_UNSYNCED, "guest agent replied with wrong id") ==
        Kind::unresponsive);
  CHECK(agent_failure_kind(112, "guest agent command timed out") == Kind::unresponsive);  // 11.2
  CHECK(agent_failure_kind(VIR_ERR_ARGUMENT_UNSUPPORTED,
                           "argument unsupported: QEMU guest agent is not configured") ==
        Kind::unresponsive);
  CHECK(agent_failure_kind(VIR_ERR_INTERNAL_ERROR, "internal error: Missing agent reply object") ==
        Kind::unresponsive);
  CHECK(agent_failure_kind(VIR_ERR_INTERNAL_ERROR,
                           "internal error: unable to execute QEMU agent command 'guest-exec': "
                           "Command guest-exec has been disabled: the agent is in frozen state") ==
        Kind::frozen);
  CHECK(agent_failure_kind(VIR_ERR_INTERNAL_ERROR,
                           "internal error: unable to execute QEMU agent command "
                           "'guest-exec-status': PID 12 does not exist") == Kind::rejected);
  CHECK(agent_failure_kind(VIR_ERR_INTERNAL_ERROR,
                           "The command has been disabled for this instance") == Kind::rejected);
  CHECK(agent_failure_kind(VIR_ERR_OPERATION_INVALID,
                           "Requested operation is not valid: domain is not running") ==
        Kind::not_sent);
  CHECK(agent_failure_kind(VIR_ERR_OPERATION_TIMEOUT,
                           "Timed out during operation: cannot acquire state change lock") ==
        Kind::not_sent);
  CHECK(agent_failure_kind(VIR_ERR_INTERNAL_ERROR, "internal error: cannot parse json x") ==
        Kind::unresponsive);
  CHECK(agent_failure_kind(VIR_ERR_INTERNAL_ERROR, "internal error: client socket is closed") ==
        Kind::not_sent);
  CHECK(agent_failure_kind(VIR_ERR_NO_DOMAIN, "Domain not found") == Kind::not_sent);
  CHECK(agent_failure_kind(VIR_ERR_RPC, "connection closed due to keepalive timeout") ==
        Kind::not_sent);
}

TEST_CASE("agent calls: only the addresses that every guest has are omitted") {
  CHECK(is_automatic_address("lo", "127.0.0.1"));
  CHECK(is_automatic_address("Loopback Pseudo-Interface 1", "::1"));
  CHECK(is_automatic_address("eth0", "fe80::1"));
  CHECK(is_automatic_address("Ethernet", "fe80::1%6"));
  CHECK_FALSE(is_automatic_address("lo", "10.0.0.1"));
  for (const char* kept : {"192.168.1.5", "fd00::5", "127.0.0.1", "169.254.169.254", "web"}) {
    INFO(kept);
    CHECK_FALSE(is_automatic_address("eth0", kept));
  }
}

TEST_CASE("agent calls: libvirt's timeouts are whole seconds") {
  CHECK(whole_seconds(Duration(0)) == 1);
  CHECK(whole_seconds(Duration(1000)) == 1);
  CHECK(whole_seconds(Duration(1001)) == 2);
}

TEST_CASE("domain xml: the MACs of its interfaces are read in lower case") {
  const auto facts = read_domain_facts(
      "<domain><devices><interface type='bridge'><mac address='52:54:00:AB:CD:EF'/></interface>"
      "<interface type='user'/></devices></domain>");
  CHECK(facts.macs == std::set<std::string>{"52:54:00:ab:cd:ef"});
}

}  // namespace agent_calls_test
