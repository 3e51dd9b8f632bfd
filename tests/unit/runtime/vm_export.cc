#include "clusterd/runtime/vm_export.h"

#include "clusterd/model/api/vm_export.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/model/serialization.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace vm_export_test {

using namespace clusterd;
using namespace clusterd::test;
using Names = std::set<std::string>;

TEST_CASE("VM export: the excerpt has all sections, but only the VMs that share an address") {
  ClusterBuilder cluster;
  cluster.node("n1").vm("db").vm("lab").vm("web");
  cluster.declaration("db").hardware.networks["eth0"].address = {"2001:db8::1/64"};
  cluster.declaration("lab").hardware.networks["eth0"].address = {"2001:db8::2/64"};
  cluster.declaration("web").hardware.networks["eth1"].address = {"2001:DB8:0::1/48"};
  Configuration& stored = cluster.state().config;
  for (const auto& [name, vm] : stored.vms) stored.domain_xml.emplace(vm.domain.xml, "<domain/>");
  const auto excerpt = [&](const std::string& name) {
    const ControlReply reply = vm_export_reply({name}, cluster.state());
    return from_bytes<VmExport>(reply.payload).value().excerpt;
  };
  const Configuration alone = excerpt("lab");
  CHECK(object_names(alone, ConfigSection::vms) == Names{"lab"});
  CHECK(alone.domain_xml.size() == 1);
  CHECK(alone.version == stored.version);
  CHECK((alone.nodes == stored.nodes));
  CHECK(object_names(excerpt("db"), ConfigSection::vms) == Names{"db", "web"});
  CHECK(vm_export_reply({"absent"}, cluster.state()).code == ReplyCode::rejected);
}

}  // namespace vm_export_test
