#include "clusterd/ctl/restored_vm.h"

#include "clusterd/config/write_declarations.h"
#include "clusterd/domain/domain.h"
#include "clusterd/notices/restore.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/notices.h"

namespace restored_vm_test {

using namespace clusterd;
using namespace clusterd::ctl;
using namespace clusterd::test;

namespace {

constexpr const char* kDomain = R"(<domain type='kvm'>
  <name>web</name><uuid>6f0c2bb4-9d0e-4d8f-8a52-3a3fbb1f7c11</uuid><memory unit='GiB'>1</memory>
  <os><type arch='x86_64' machine='q35'>hvm</type>
    <nvram template='/ovmf/VARS.fd'>/san/web.fd</nvram></os>
  <devices>
    <disk type='file'><driver type='qcow2'/><source file='/san/web.qcow2'/><target dev='vda'/>
      <backingStore type='file'><format type='raw'/><source file='/san/base'/></backingStore></disk>
    <disk type='block'><source dev='/dev/vg/data'/><target dev='vdb'/></disk>
    <disk type='file'><source file='/san/excluded'/><target dev='vdc'/></disk>
    <interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/></interface>
    <hostdev type='pci'><source><address bus='0x41'/></source></hostdev>
    <serial type='file'><source path='/var/log/web.log'/></serial>
    <graphics type='vnc' port='5901'/>
  </devices></domain>)";

struct SavedVm {
  mover::Manifest manifest{.vm_name = "web", .disks = {{"vda"}, {"vdb"}}};
  Configuration config;
  NewVmOptions options;
  const DomainFacts original = domain::read(kDomain).facts;

  SavedVm() {
    Declarations saved;
    saved.profiles["gold"].priority = 900;
    saved.profiles["gold"].backup = BackupPolicy{"vault"};
    VmDeclaration& vm = saved.vms["web"];
    vm.profile = "gold";
    vm.policy.start_after = {{"db", "dns"}};
    vm.policy.health.emplace().address = "192.0.2.7";
    manifest.files[mover::kDeclarationFile] = write_vm_declaration(saved);
    manifest.files[mover::kDomainFile] = kDomain;
    config.vms["db"];
  }
  void as_copy() { options.copy = {"twin", numbered_uuid(5, 1)}; }
  NewVm planned() {
    auto result = plan_new_vm(manifest, config, options);
    if (const auto* problem = std::get_if<Notice>(&result))
      FAIL(Catch::Detail::stringify(*problem));
    return std::get<NewVm>(result);
  }
  Notice refused() { return std::get<Notice>(plan_new_vm(manifest, config, options)); }
};

}  // namespace

TEST_CASE_METHOD(SavedVm, "restored VM: it keeps its identity, and what this cluster knows") {
  const NewVm vm = planned();
  const DomainFacts& domain = vm.declaration.domain;
  CHECK(domain.uuid == original.uuid);
  CHECK(macs_of(domain.devices) == macs_of(original.devices));
  CHECK(vm.disks == RestoreDestinations{{"vda", {"/san/web.qcow2"}}, {"vdb", {"/dev/vg/data"}}});
  CHECK(domain.devices.at("disk/vda").reads.empty());
  CHECK_FALSE(domain.devices.contains("disk/vdc"));
  CHECK(vm.declaration.profile.empty());
  CHECK(vm.declaration.policy.priority == 900u);
  CHECK(vm.declaration.policy.start_after == std::set<std::string>{"db"});
  CHECK_FALSE(vm.declaration.policy.backup);
  CHECK(vm.omissions.size() == 3);
}

TEST_CASE_METHOD(SavedVm, "restored VM: a path from the point is never overwritten (D8)") {
  if (GENERATE(false, true)) as_copy();
  options.overwrite = true;
  options.sources["vdb"] = "/dev/vg/new";
  const NewVm vm = planned();
  CHECK_FALSE(vm.disks.at("vda").overwrite);
  CHECK(vm.disks.at("vdb") == RestoreDestination{"/dev/vg/new", true});
  CHECK(vm.overwrite_firmware == options.copy.has_value());
}

TEST_CASE_METHOD(SavedVm, "restored VM: a copy shares nothing writable with the original") {
  as_copy();
  CHECK(refused() == notice::ctl_restore_invalid_domain);
  options.sources["vdb"] = "/san/data";
  const NewVm vm = planned();
  const DomainFacts& domain = vm.declaration.domain;
  CHECK(domain.uuid != original.uuid);
  CHECK(vm.disks.at("vda").source == "/san/twin-vda.qcow2");
  for (const auto& [key, device] : domain.devices) {
    const auto shared = original.devices.find(key);
    CAPTURE(key);
    CHECK((shared == original.devices.end() || shared->second.writes != device.writes));
  }
  CHECK(macs_of(domain.devices).size() == 1);
  CHECK(vm.declaration.policy.state == DesiredState::stopped);
  CHECK(vm.declaration.policy.health->address.empty());
}

TEST_CASE("restored VM: a copy gets no adapter, TPM state or firmware image of the original") {
  const domain::DomainAdaptation copy{.copy = domain::CopyIdentity{"twin", numbered_uuid(5, 1)}};
  const auto adapted = domain::adapt_domain(R"(<domain xmlns:qemu='urn:qemu'>
    <qemu:commandline><qemu:arg value='file=/PROD'/></qemu:commandline><devices>
      <interface type='direct'><source dev='PROD' mode='passthrough'/></interface>
      <interface type='direct'><source dev='shared' mode='bridge'/></interface>
      <tpm><backend type='emulator'><source type='dir' path='/PROD'/></backend></tpm>
    </devices></domain>)",
                                            copy);
  CHECK_THAT(adapted.value().xml, !Catch::Contains("PROD") && Catch::Contains("shared"));
  CHECK(adapted.value().omitted.size() == 2);
  const char* writable = "<domain><os><loader type='pflash'>/both.fd</loader></os></domain>";
  CHECK_FALSE(domain::adapt_domain(writable, copy).ok());
  CHECK(domain::adapt_domain(writable, {}).ok());
}

TEST_CASE_METHOD(SavedVm, "restored VM: it never replaces a declared VM") {
  config.vms["db"].domain.uuid = original.uuid;
  CHECK(refused() == notice::ctl_restore_uuid_taken("db"));
  config.vms["web"];
  CHECK(refused() == notice::ctl_restore_name_taken("web"));
  manifest.vm_name = "../web";
  CHECK(refused() == notice::ctl_restore_invalid_name);
}

TEST_CASE("restored VM: only the original keeps its labels, and neither a profile's description") {
  SavedVm saved;
  Declarations declared;
  declared.profiles["gold"].description = "of the profile";
  declared.profiles["gold"].labels.emplace()["env"] = "prod";
  declared.vms["web"].profile = "gold";
  saved.manifest.files[mover::kDeclarationFile] = write_vm_declaration(declared);
  saved.options.sources = {{"vda", "/san/new-a"}, {"vdb", "/san/new-b"}};
  CHECK(saved.planned().declaration.policy.labels == declared.profiles["gold"].labels);
  CHECK_FALSE(saved.planned().declaration.policy.description);
  saved.as_copy();
  CHECK_FALSE(saved.planned().declaration.policy.labels);
}

}  // namespace restored_vm_test
