// What `vm create --mirrored` checks before it writes, and what `mirror accept` shows.
#include "clusterd/notices/mirrors.h"
#include "clusterd/ctl/core/temporary_directory.h"
#include "clusterd/ctl/mirror/mirror_output.h"
#include "clusterd/ctl/mirror/new_mirrors.h"
#include "clusterd/notices/ctl_mirror.h"
#include "clusterd/notices/vm_create.h"
#include "tests/support/catch.h"

namespace ctl_mirrors_test {

using namespace clusterd;
using namespace clusterd::ctl;

// Three nodes with `mirroring`, of which n1 and n2 have the mirror old-disk1.
struct Site {
  Configuration config;
  StatusReport status;

  Site() {
    status.synced = true;
    for (const std::uint32_t id : {1U, 2U, 3U}) {
      NodeReport& node = status.nodes.emplace_back();
      node.id = NodeId(id);
      node.name = "n" + std::to_string(id);
      node.state = NodeStatus::online;
      config.nodes[node.name].mirroring.emplace();
    }
    config.mirrors["old-disk1"] = {{"n1", "n2"}, kSmallestNewMirror, 100, 7800};
    status.mirrors.push_back({.name = "old-disk1",
                              .device = "/dev/drbd100",
                              .size = kSmallestNewMirror,
                              .primary = "n1",
                              .writable = true,
                              .copies = {{.node = "n1", .connection = "sync_source"},
                                         {.node = "n2", .connection = "sync_target"}}});
  }

  NewMirrors plan(const std::string& vm, std::uint64_t size = 1) const {
    NewMirrors mirrors(config, vm);
    REQUIRE_FALSE(mirrors.choose_nodes(status, NodeId(1), ""));
    CHECK(mirrors.add("disk1", size).size >= size);
    return mirrors;
  }
};

TEST_CASE("ctl mirrors: one byte of data anywhere prevents the use of a device") {
  TemporaryDirectory directory;
  const auto opened = [&](const std::string& name, const std::string& content) {
    REQUIRE(directory.add(name, content).ok());
    return open_blank_mirror({.quiet = true}, "m", directory.path() + "/" + name);
  };
  const std::string zeros(9U << 20, '\0');
  CHECK(std::holds_alternative<Descriptor>(opened("blank", zeros)));
  CHECK(std::get<Notice>(opened("first", "x" + zeros)) == notice::create_mirror_has_data);
  CHECK(std::get<Notice>(opened("last", zeros + "x")) == notice::create_mirror_has_data);
  CHECK(std::get<Notice>(open_blank_mirror({}, "m", directory.path())) ==
        notice::create_file_unusable);
}

TEST_CASE("ctl mirrors: new mirrors get free numbers and the emptiest usable peer") {
  Site site;
  NewMirrors mirrors = site.plan("web");
  const std::string second = mirrors.add("disk2", 1).path;
  const MirrorDeclaration& first = mirrors.planned().at("web-disk1");
  CHECK(first.nodes == std::vector<std::string>{"n1", "n3"});
  CHECK(first.minor > 100);
  CHECK(second != "/dev/drbd" + std::to_string(first.minor));
  CHECK(mirrors.planned().at("web-disk2").port == 7802);
  site.status.nodes[2].state = NodeStatus::maintenance;
  CHECK(site.plan("web").planned().at("web-disk1").nodes.back() == "n2");
  CHECK(mirrors.choose_nodes(site.status, NodeId(1), "n3") == notice::create_mirror_node_unusable);
  CHECK(mirrors.choose_nodes(site.status, NodeId(3), "") == notice::create_mirror_node_unusable);
  CHECK(mirrors.choose_nodes(site.status, NodeId(1), "n1") == notice::create_mirror_needs_peer);
}

TEST_CASE("ctl mirrors: a stored mirror is used again, but never changed") {
  const Site site;
  CHECK_FALSE(site.plan("old").check_names());
  CHECK(site.plan("old").are_declared_in(site.config));
  CHECK(site.plan("old", 1U << 30).check_names() == notice::create_mirror_taken);
}

TEST_CASE("ctl mirrors: a mirror is filled only if it is unused, connected and primary here") {
  Site site;
  NewMirrors mirrors = site.plan("old");
  MirrorReport& report = site.status.mirrors.front();
  const auto waits = [&] {
    return !std::holds_alternative<ControlReply>(mirrors.check_ready(site.status));
  };
  const auto reply = [&] { return std::get<ControlReply>(mirrors.check_ready(site.status)); };
  CHECK(reply().code == ReplyCode::done);
  report.copies[1].connection = "connecting";
  CHECK(waits());
  report.copies[1].problem = notice::mirror_volume_missing("old-disk1", "n2");
  CHECK(waits());
  site.status.time = site.status.time + Duration(60'000);
  CHECK(reply().notices.at(0) == notice::mirror_volume_missing);
  report.primary = "n2";
  CHECK(reply().notices.at(0) == notice::create_mirror_elsewhere);
  report.vm = "other";
  CHECK(reply().notices.at(0) == notice::create_mirror_taken);
}

TEST_CASE("ctl mirrors: the age of a copy is shown before it is accepted") {
  const ClusterTime since = ClusterTime{} + Duration(1000);
  const Duration age(90'000);
  CHECK(acceptance_warning("m", {.node = "n2", .stale_since = since}, since + age) ==
        notice::ctl_mirror_accept_stale("m", "n2", since, age));
  CHECK(acceptance_warning("m", {.node = "n2"}, since) == notice::ctl_mirror_accept_undated);
}

TEST_CASE("ctl mirrors: only a usable copy is listed as current") {
  MirrorReport mirror{.name = "m"};
  mirror.copies = {{.node = "n1", .state = CopyState::current, .usable = true},
                   {.node = "n2", .state = CopyState::current}};
  const std::string text = format_mirrors({mirror});
  CHECK(text.find("n1:current") != text.npos);
  CHECK(text.find("n2:current") == text.npos);
}

}  // namespace ctl_mirrors_test
