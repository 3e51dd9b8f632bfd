#include "clusterd/config/root_commands.h"

#include "tests/support/catch.h"
#include "tests/support/domain_text.h"

namespace root_commands_test {

using namespace clusterd;
using namespace clusterd::config;

TEST_CASE("root commands: those of the changed objects are listed with their arguments") {
  Declarations all;
  all.fence_devices["bmc"] = {"fence_ipmilan", {{"ipmitool_path", "/x"}}};
  all.resources["fs"] = {"ocf:heartbeat:anything", {{"binfile", "/x"}}};
  all.repositories["vault"].options = {{"sftp.command", "/x"}, {"s3.connections", "2"}};
  all.vms["a"].policy.health.emplace().probes = {
      {.name = "s", .kind = ProbeKind::script, .command = {"/bin/sh", "-c", "id"}},
      {.name = "e", .kind = ProbeKind::exec, .command = {"/in/guest"}}};
  all.domain_xml[Digest{}] = test::domain_text(
      'a', "<emulator>/usr/bin/kvm</emulator><interface><script path='/x'/></interface>");
  using Commands = std::vector<RootCommand>;
  const RootCommand probe{"vms.a.health.probes[s]", {"/bin/sh", "-c", "id"}};
  CHECK(root_commands(all, {"vms.a"}) ==
        Commands{probe, {"vms.a.domain.xml", {"<script path=\"/x\"/>"}}});
  CHECK(root_commands(all, {"vms.a.health.probes[s].script.command"}) == Commands{probe});
  all.repositories["cloud"].location = "rclone::sftp,ssh=id:";
  CHECK(root_commands(all, {"repositories.cloud"}) ==
        Commands{{"repositories.cloud.location", {"restic", "rclone::sftp,ssh=id:"}}});
  CHECK(root_commands(all, {"vms.a.priority", "vms.ab"}).empty());
  CHECK(
      root_commands(all, {"fence_devices.bmc", "resources.fs.parameters", "repositories.vault"}) ==
      Commands{{"fence_devices.bmc", {"fence_ipmilan", "ipmitool_path=/x"}},
               {"resources.fs", {"ocf:heartbeat:anything", "binfile=/x"}},
               {"repositories.vault.options", {"restic", "sftp.command=/x"}}});
}

TEST_CASE("root commands: a script that a VM begins to inherit is listed") {
  Declarations all;
  all.profiles["p"].health.emplace().probes = {
      {.name = "s", .kind = ProbeKind::script, .command = {"/x"}}};
  all.vms["a"].profile = "p";
  const std::vector<RootCommand> inherited{{"profiles.p.health.probes[s]", {"/x"}}};
  for (const char* path : {"vms.a", "vms.a.profile", "vms.a.health"}) {
    CHECK(root_commands(all, {path}) == inherited);
  }
  CHECK(root_commands(all, {"vms.a.priority"}).empty());
  all.vms["a"].policy.health.emplace();
  CHECK(root_commands(all, {"vms.a"}).empty());
}

}  // namespace root_commands_test
