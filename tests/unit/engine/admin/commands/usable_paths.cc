#include "clusterd/engine/admin/commands/usable_paths.h"

#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/config_limits.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace usable_paths_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

using Keys = std::vector<std::string>;

struct Paths : LoggedCluster {
  Paths() { state().feature_level = kFeatureLevel; }

  // Returns a change that gives the VM web this disk.
  ChangeConfiguration with_disk(const std::string& path) {
    ChangeConfiguration body = change();
    VmDeclaration declared = state().config.vms.at("web");
    declared.domain.devices["disk/vdb"] = {.writes = path,
                                           .needs = {{NeedKind::writable_file, path}}};
    body.upsert.vms["web"] = declared;
    return body;
  }
  Keys keys(const ChangeConfiguration& body, Severity severity) {
    Keys found;
    for (const Finding& finding : check_new_paths(state(), body)) {
      if (finding.severity == severity) found.push_back(finding.path);
    }
    return found;
  }
};

}  // namespace

TEST_CASE_METHOD(Paths, "usable paths: a new disk with an unusable path is rejected") {
  const std::string path = GENERATE(as<std::string>{}, "/a\tb", "/a\nb", "/a\rb", "/a\xc2\x85",
                                    "/a\uffff", "a.raw", "/" + std::string(kMaxDiskPath, 'a'));
  CHECK(deliver(with_disk(path)).rejection.value().contains(notice::config_path_unusable));
  // A replica of an earlier release would accept the entry.
  CHECK(first_error(validate_change(state(), with_disk(path), Purpose::replica).findings) ==
        nullptr);
}

TEST_CASE_METHOD(Paths, "usable paths: spaces, punctuation and other scripts are accepted") {
  const std::string path = GENERATE(as<std::string>{}, "/a b,c:d'e\"f%g#h?i\\j&<", "/é\u00a0\u2013",
                                    "/" + std::string(kMaxDiskPath - 1, 'a'));
  CHECK(check_new_paths(state(), with_disk(path)).empty());
  must(with_disk(path));
}

TEST_CASE_METHOD(Paths, "usable paths: a path that may have been in use only causes a warning") {
  ChangeConfiguration body = with_disk("/a\tb");
  SECTION("it is stored") {
    state().config.vms["web"] = body.upsert.vms.at("web");
    CHECK(keys(with_disk("/c\td"), Severity::error) == Keys{"vms.web.domain"});
  }
  SECTION("it was attached to the running VM") {
    state().vms.at(web).definition.effective = body.upsert.vms.at("web").domain;
  }
  SECTION("it is restored") {
    body.existed = true;
  }
  SECTION("the feature level marks no restore") {
    state().feature_level = 3;
  }
  CHECK(keys(body, Severity::error).empty());
  CHECK(keys(body, Severity::warning) == Keys{"vms.web.domain"});
}

TEST_CASE_METHOD(Paths, "usable paths: the paths of all sections are checked") {
  const std::string path = "/a\tb";
  ChangeConfiguration body = change();
  Declarations& d = body.upsert;
  d.cluster.emplace().storage_heartbeats["san"] = path;
  d.fence_devices["f"].secrets["password"] = path;
  d.storage["a"].directory = path;
  d.storage["b"].luns["l"] = path;
  d.storage["c"].directory = "/" + std::string(kMaxDiskPath - 10, 'a');
  d.repositories["r"].location = path;
  d.sites["s"].journal_dir = path;
  d.recovery_plans["p"].disks["/a"] = path;
  d.vms["v"].hardware.disks["vda"].image = path;
  d.vms["v"].hardware.isos = {path};
  CHECK(keys(body, Severity::error) ==
        Keys{"cluster.storage_heartbeats.san", "fence_devices.f.secrets.password",
             "storage.a.directory", "storage.b.luns.l", "storage.c.directory",
             "repositories.r.location", "sites.s.journal_dir", "recovery_plans.p.disks",
             "vms.v.disks.vda.image", "vms.v.isos"});
}

}  // namespace usable_paths_test
