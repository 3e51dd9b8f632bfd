#include "clusterd/config/find_renames.h"

#include "clusterd/config/declarations_file.h"
#include "clusterd/config/generate_domains.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/renames.h"
#include "tests/support/catch.h"
#include "tests/support/domain_text.h"

namespace find_renames_test {

using namespace clusterd;
using namespace clusterd::config;

const std::string kWebUuid = "uuid: 11111111-0000-4000-8000-000000000001";
const std::string kDbUuid = "uuid: 22222222-0000-4000-8000-000000000002";

std::string guest(const std::string& name, const std::string& keys = "") {
  return "  " + name + ": { memory: 1GiB, disks: { vda: { size: 1GiB } }, cloud_init: {}, " +
         "networks: { eth0: { bridge: br0 } }, " + keys + " }\n";
}

struct Renamer {
  Configuration stored;
  ApplyConfiguration request;
  StorageReport storage;
  std::vector<Finding> findings;

  Renamer() {
    stored.storage["nfs"].directory = "/srv";
    REQUIRE(store(guest("web", kWebUuid) + guest("db", kDbUuid + ", start_after: [web]")));
  }

  // Returns false, and stores nothing, if there is an error.
  bool store(const std::string& vms) {
    const LoadedDeclarations loaded = parse_declarations("text", "vms:\n" + vms);
    for (const ConfigError& error : loaded.errors) FAIL(error.str());
    request = {.upsert = loaded.declarations};
    Configuration renamed = stored;
    findings = apply_renames(request, renamed, storage);
    if (std::ranges::count(findings, Severity::error, &Finding::severity) != 0) {
      CHECK(renamed == stored);
      return false;
    }
    CHECK(generate_domains(request.upsert, renamed, {}, request.deletions).empty());
    stored = with_deletions(merge(renamed, request.upsert), request.deletions);
    return true;
  }
  bool is_rejected(const std::string& vms, NoticeCode code) {
    return !store(vms) && findings.at(0).notice == code;
  }
};

TEST_CASE_METHOD(Renamer, "renames: a VM keeps its UUID, its volumes and its MAC address") {
  const VmDeclaration before = stored.vms.at("web");
  storage.volumes.push_back({.name = {}, .record = {.source = "", .vm = "web"}, .used_by = "web"});
  const std::string file = guest("shop", GENERATE(true, false) ? kWebUuid : "renamed_from: web");
  REQUIRE(store(file));
  CHECK(request.deletions == std::set<ObjectName>{{ConfigSection::vms, "web"}});
  const VmDeclaration after = stored.vms.at("shop");
  CHECK(after.hardware == before.hardware);
  CHECK((after.domain.devices == before.domain.devices));
  CHECK(stored.vms.at("db").policy.start_after == std::set<std::string>{"shop"});
  CHECK(storage.volumes.at(0).used_by == "shop");
  REQUIRE(store(file));
  CHECK(request.deletions.empty());
  CHECK(stored.vms.at("shop") == after);
}

TEST_CASE_METHOD(Renamer, "renames: a key that stays in the file spares a later VM of that name") {
  const std::string shop = guest("shop", "renamed_from: web");
  CHECK(is_rejected(shop + guest("web"), notice::rename_old_name_declared));
  REQUIRE(store(shop));
  REQUIRE(store(guest("web", "uuid: 33333333-0000-4000-8000-000000000003")));
  const Configuration before = stored;
  CHECK(store(shop));
  CHECK(store(shop + guest("web")));
  CHECK(stored == before);
  REQUIRE(store(guest("store", "renamed_from: [web, shop]")));
  CHECK(request.deletions == std::set<ObjectName>{{ConfigSection::vms, "shop"}});
}

TEST_CASE_METHOD(Renamer, "renames: a file from before the rename declares no blank VM unasked") {
  for (const auto& [from, to] : {std::pair("web", "shop"), std::pair("shop", "store")}) {
    stored = with_deletions(merge(stored, declare_rename(stored, from, to)),
                            {{ConfigSection::vms, from}});
  }
  const auto findings_of = [&](const std::string& vms, const std::set<std::string>& fresh = {}) {
    return check_former_names(parse_declarations("text", "vms:\n" + vms).declarations, stored,
                              fresh);
  };
  CHECK(findings_of(guest("web")).at(0).notice ==
        notice::rename_file_outdated("web", "web", "store"));
  CHECK(findings_of(guest("shop", "renamed_from: web")).size() == 1);
  CHECK(findings_of(guest("other", "renamed_from: web")).size() == 1);
  CHECK(findings_of(guest("web"), {"web"}).empty());
  CHECK(findings_of(guest("web") + guest("store")).empty());
}

TEST_CASE_METHOD(Renamer, "renames: a swap needs the UUIDs") {
  CHECK(is_rejected(guest("web", "renamed_from: db") + guest("db", "renamed_from: web"),
                    notice::rename_old_name_declared));
  const VmHardware web = stored.vms.at("web").hardware;
  REQUIRE(store(guest("web", kDbUuid) + guest("db", kWebUuid)));
  CHECK(request.deletions.empty());
  CHECK(stored.vms.at("db").hardware == web);
}

TEST_CASE_METHOD(Renamer, "renames: an ambiguous file is rejected") {
  CHECK(is_rejected(guest("db", "renamed_from: web"), notice::rename_name_taken));
  CHECK(is_rejected(guest("db", kWebUuid), notice::rename_name_taken));
  CHECK(is_rejected(guest("web") + guest("copy", kWebUuid), notice::rename_old_name_declared));
  CHECK(is_rejected(guest("shop", "renamed_from: [web, db]"), notice::rename_several_sources));
  CHECK(is_rejected(guest("a", "renamed_from: web") + guest("b", kWebUuid), notice::rename_twice));
  CHECK(is_rejected(guest("shop", kWebUuid) + guest("db", "start_after: [web]"),
                    notice::rename_stale_reference));
  CHECK(findings.at(0).path == "vms.db.start_after[web]");
}

TEST_CASE_METHOD(Renamer, "renames: another UUID or an unknown former name renames nothing") {
  REQUIRE(store(guest("a", "renamed_from: web, uuid: 33333333-0000-4000-8000-000000000003")));
  CHECK(findings.at(0).notice == notice::rename_other_uuid);
  REQUIRE(store(guest("b", "renamed_from: gone, uuid: 44444444-0000-4000-8000-000000000004")));
  CHECK(findings.empty());
  CHECK(stored.vms.size() == 4);
}

TEST_CASE("renames: only a former name is replaced in the user's XML, and no other byte") {
  const std::string head = "\xef\xbb\xbf<!-- <name>web</name> -->\r\n<domain>\r\n <name >";
  const std::string tail = "</name>\r\n <title>web &amp; more</title></domain>";
  const std::string xml = head + GENERATE("web", "\n web ", "<![CDATA[web]]>") + tail;
  CHECK(without_former_name(xml, "shop", {"web"}) == head + "shop" + tail);
  CHECK(without_former_name(xml, "shop", {"db"}) == xml);
  CHECK(without_former_name("<domain", "shop", {"web"}) == "<domain");
}

TEST_CASE("renames: a point of a VM that runs under its former name has the new name") {
  const std::string live = test::domain_text('a', test::file_disk("/disk"));
  const auto point = domain::running_domain(without_former_name(live, "b", {"a"}), live, true, {});
  CHECK(domain::read(point.value(), "b").problems.empty());
}

TEST_CASE("renames: a VM that takes the name of a deleted one is not paired with it") {
  const auto declared = [](const std::map<std::string, std::uint8_t>& numbers) {
    VmDeclarations vms;
    for (const auto& [name, number] : numbers) vms[name].domain.uuid.uuid.bytes[0] = number;
    return vms;
  };
  const VmDeclarations before = declared({{"a", 1}, {"b", 2}, {"c", 3}, {"d", 4}});
  CHECK(renamed_vms(before, declared({{"b", 1}, {"c", 2}, {"e", 4}})) == VmRenames{{"d", "e"}});
}

}  // namespace find_renames_test
