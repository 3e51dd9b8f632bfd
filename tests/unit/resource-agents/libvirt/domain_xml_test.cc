#include "resource-agents/libvirt/files/domain_xml.h"
#include "tests/support/catch.h"

namespace domain_xml_test {

using namespace clusterd;
using namespace clusterd::libvirt;

namespace {

const char kUuid[] = "11111111-2222-3333-4444-555555555555";

StartTag tag() {
  return {OpId{Epoch(7), LogIndex(42)}, VmId{*Uuid::parse(kUuid)}, "web", Generation(3)};
}

std::string domain(const std::string& inside) {
  return "<domain type='qemu'><name>web</name>" + inside + "</domain>";
}

bool contains(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

}  // namespace

TEST_CASE("domain xml: the prepared XML has the operation, the UUID and the lifecycle actions") {
  const auto xml = prepare_domain_xml(domain("<on_reboot>destroy</on_reboot>"), tag());
  REQUIRE(xml.ok());
  CHECK(read_domain_facts(xml.value()).started_by == tag().op);
  CHECK(contains(xml.value(), std::string("<uuid>") + kUuid));
  CHECK(contains(xml.value(), "<on_poweroff>destroy</on_poweroff>"));
  CHECK(contains(xml.value(), "<on_crash>preserve</on_crash>"));
  CHECK(contains(xml.value(), "<on_reboot>restart</on_reboot>"));
}

TEST_CASE("domain xml: the balloon does not undo the growth of a NUMA cell") {
  const auto keeps_balloon = [](const std::string& current) {
    const std::string xml = domain("<memory>4096</memory><currentMemory>" + current +
                                   "</currentMemory><cpu><numa><cell memory='8192'/></numa></cpu>");
    return contains(prepare_domain_xml(xml, tag()).value(), "<currentMemory>");
  };
  CHECK_FALSE(keeps_balloon("4096"));
  CHECK(keeps_balloon("2048"));
}

TEST_CASE("domain xml: a panic device is added only where it is wanted, supported and missing") {
  const auto adds = [](const std::string& type, const std::string& more, bool wanted = true) {
    StartTag start = tag();
    start.reports_panics = wanted;
    const std::string xml = domain("<os><type " + type + ">hvm</type></os>" + more);
    return contains(prepare_domain_xml(xml, start).value(), "<panic model=\"isa\"");
  };
  const std::string q35 = "arch='x86_64' machine='pc-q35-7.2'";
  CHECK(adds(q35, ""));
  CHECK(adds("arch='i686' machine='pc'", "<devices><memballoon model='none'/></devices>"));
  CHECK_FALSE(adds(q35, "", false));
  CHECK_FALSE(adds("arch='x86_64' machine='microvm'", ""));
  CHECK_FALSE(adds("arch='aarch64' machine='virt'", ""));
  CHECK_FALSE(adds(q35, "<devices><panic model='hyperv'/></devices>"));
  CHECK_FALSE(adds(q35, "<qemu:commandline><qemu:arg value='pvpanic-pci'/></qemu:commandline>"));
}

TEST_CASE("domain xml: a core dump is expected only after the failure for which it is requested") {
  using enum GuestFailure;
  const std::string on_panic = domain("<on_crash>coredump-destroy</on_crash>");
  const std::string on_watchdog =
      domain("<on_crash>preserve</on_crash><devices><watchdog action='dump'/></devices>");
  CHECK(dumps_core_after(panic, on_panic));
  CHECK_FALSE(dumps_core_after(watchdog, on_panic));
  CHECK(dumps_core_after(watchdog, on_watchdog));
  CHECK_FALSE(dumps_core_after(panic, on_watchdog));
}

TEST_CASE("domain xml: no crash action lets libvirt restart the guest") {
  const auto crash = [](const std::string& declared) {
    const auto xml = prepare_domain_xml(domain("<on_crash>" + declared + "</on_crash>"), tag());
    REQUIRE(xml.ok());
    const auto begin = xml.value().find("<on_crash>") + 10;
    return xml.value().substr(begin, xml.value().find('<', begin) - begin);
  };
  CHECK(crash("restart") == "preserve");
  CHECK(crash("destroy") == "preserve");
  CHECK(crash("rename-restart") == "preserve");
  CHECK(crash("preserve") == "preserve");
  CHECK(crash("coredump-destroy") == "coredump-destroy");
  CHECK(crash("coredump-restart") == "coredump-destroy");
}

TEST_CASE("domain xml: io_uring is replaced, because its writes can outlive a killed QEMU") {
  const auto xml = prepare_domain_xml(
      domain("<devices><disk><driver name='qemu' io='io_uring'/></disk><disk><driver io='native'/>"
             "</disk><disk/></devices>"),
      tag());
  REQUIRE(xml.ok());
  CHECK(contains(xml.value(), "<driver name=\"qemu\" io=\"threads\"/>"));
  CHECK(contains(xml.value(), "<driver io=\"native\"/>"));
}

TEST_CASE("domain xml: no disk uses an I/O thread on a QEMU that can abort with one") {
  CHECK(aborts_with_io_threads(7'002'022));
  CHECK_FALSE(aborts_with_io_threads(10'000'013));
  const std::string declared = domain(
      "<iothreads>1</iothreads><devices><disk><driver iothread='1'/></disk>"
      "<controller type='scsi'><driver iothread='1'/></controller></devices>");
  StartTag start = tag();
  start.drops_io_threads = GENERATE(false, true);
  for (const std::string& xml :
       {prepare_domain_xml(declared, start).value(),
        prepare_incoming_xml(declared, {}, false, start.drops_io_threads)}) {
    CHECK(contains(xml, "iothread=") != start.drops_io_threads);
    CHECK(contains(xml, "<iothreads>1"));
  }
}

TEST_CASE("domain xml: the stamp of the images lasts from a start until a migration") {
  StartTag start = tag();
  start.images = "abc";
  const std::string xml = prepare_domain_xml(domain(""), start).value();
  CHECK(read_domain_facts(xml).images == "abc");
  CHECK(read_domain_facts(prepare_incoming_xml(xml, {}, false)).images.empty());
}

TEST_CASE("domain xml: an old operation is replaced and other metadata is kept") {
  const auto xml = prepare_domain_xml(
      domain("<metadata><c:operation xmlns:c='urn:clusterd:metadata:1' epoch='1' index='1'/>"
             "<x:operation xmlns:x='urn:other' epoch='9' index='9'/></metadata>"),
      tag());
  REQUIRE(xml.ok());
  CHECK(contains(xml.value(), "urn:other"));
  CHECK_FALSE(contains(xml.value(), "c:operation"));
  CHECK(read_domain_facts(xml.value()).started_by == tag().op);
}

TEST_CASE("domain xml: a different UUID, another root element and invalid XML are rejected") {
  CHECK_FALSE(
      prepare_domain_xml(domain("<uuid>99999999-2222-3333-4444-555555555555</uuid>"), tag()).ok());
  CHECK_FALSE(prepare_domain_xml("<network/>", tag()).ok());
  CHECK_FALSE(prepare_domain_xml("<domain>", tag()).ok());
  CHECK_FALSE(prepare_domain_xml("", tag()).ok());
}

TEST_CASE("domain xml: white space around the name and the UUID is removed") {
  const auto xml = prepare_domain_xml(
      "<domain><name>\n  web\n</name><uuid>\n  " + std::string(kUuid) + "\n</uuid></domain>",
      tag());
  REQUIRE(xml.ok());
  CHECK(contains(xml.value(), "<name>web</name>"));
  CHECK(contains(xml.value(), std::string("<uuid>") + kUuid + "</uuid>"));
}

TEST_CASE("domain xml: missing or malformed metadata gives no operation") {
  CHECK_FALSE(read_domain_facts(domain("")).started_by);
  CHECK_FALSE(read_domain_facts("junk").started_by);
  const auto facts = read_domain_facts(
      domain("<metadata><o:operation xmlns:o='urn:clusterd:metadata:1' epoch='x' index='-1'/>"
             "</metadata>"));
  CHECK_FALSE(facts.started_by);
}

TEST_CASE("domain xml: the agent's channel counts only when the guest has opened it") {
  const auto channel = [](const std::string& state) {
    return domain(
        "<devices><channel type='unix'><target type='virtio' name='other.0' "
        "state='connected'/></channel><channel type='unix'><target type='virtio' "
        "name='org.qemu.guest_agent.0' state='" +
        state + "'/></channel></devices>");
  };
  CHECK(read_domain_facts(channel("connected")).agent_connected);
  CHECK_FALSE(read_domain_facts(channel("disconnected")).agent_connected);
}

TEST_CASE("domain xml: the core flag matters only for an enforced CPU with several cores") {
  const auto flag_of = [](const std::string& check, const std::string& inside) {
    return read_domain_facts(domain("<cpu check='" + check + "'>" + inside + "</cpu>")).core_flag;
  };
  const std::string cores = "<topology sockets='1' dies='1' cores='16' threads='1'/>";
  CHECK(flag_of("full", cores) == CoreFlag::absent);
  CHECK(flag_of("full", "<topology sockets='8' cores='1' threads='2'/>") == CoreFlag::absent);
  CHECK(flag_of("full", cores + "<feature policy='disable' name='ht'/>") == CoreFlag::absent);
  CHECK(flag_of("full", cores + "<feature policy='require' name='ht'/>") == CoreFlag::present);
  CHECK(flag_of("none", cores) == CoreFlag::irrelevant);
  CHECK(flag_of("full", "<topology sockets='16' cores='1' threads='1'/>") == CoreFlag::irrelevant);
}

TEST_CASE("domain xml: disks are listed by their target names") {
  const auto facts = read_domain_facts(
      domain("<devices><disk type='file'><target dev='vda' bus='virtio'/></disk>"
             "<disk type='block' device='cdrom'><target dev='sda'/></disk></devices>"));
  CHECK(facts.disks == std::vector<std::string>{"vda", "sda"});
}

TEST_CASE("domain xml: the name, size and OS of an undeclared domain are read") {
  const auto found = read_undeclared_domain(
      "<domain><name>old shop</name><memory unit='KiB'>2097152</memory><vcpu placement='static'>4"
      "</vcpu><metadata><libosinfo:libosinfo "
      "xmlns:libosinfo='http://libosinfo.org/xmlns/libvirt/domain/1.0'><libosinfo:os "
      "id='http://debian.org/debian/12'/></libosinfo:libosinfo></metadata></domain>");
  CHECK(found == clusterd::UndeclaredDomain{"old shop", {2ULL << 30, 4}, "debian 12"});
  CHECK(read_undeclared_domain("<domain/>") == clusterd::UndeclaredDomain{"", {0, 1}, ""});
  CHECK(read_undeclared_domain("junk") == clusterd::UndeclaredDomain{});
}

}  // namespace domain_xml_test
