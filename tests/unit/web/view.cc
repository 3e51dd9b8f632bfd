// How the page arranges what the API says, where a state that shows it is hard to build.
#include "clusterd/web/view.h"

#include <catch2/catch.hpp>

#include "clusterd/web/words.h"

using namespace clusterd::web;

namespace {

Json vm(const std::string& name, const std::string& state, const std::string& reason = "") {
  return {{"name", name}, {"state", state},   {"node", "n1"},
          {"health", ""}, {"reason", reason}, {"desired", "running"}};
}

Json status_of(Json vms) {
  return {{"cluster", {{"active", true}}},
          {"nodes",
           {{{"name", "n1"},
             {"state", "online"},
             {"reason", ""},
             {"role", "worker"},
             {"degraded", false},
             {"memory_total", 3U << 20},
             {"memory_used", 1U << 20}}}},
          {"vms", std::move(vms)},
          {"undeclared", Json::array()}};
}

std::vector<std::string> groups_of(const Json& status) {
  const Json nodes = nodes_view(status);
  std::vector<std::string> told;
  for (const Json& group : nodes.at(0).at("groups")) {
    told.push_back(group.at("count").get<std::string>() + " " +
                   group.at("word").get<std::string>() + ": " +
                   group.at("reason").get<std::string>());
  }
  return told;
}

}  // namespace

TEST_CASE("web view: VMs are told in groups, the worst first, undeclared ones too") {
  Json status = status_of({vm("a", "running"), vm("b", "failed", "no disk"), vm("c", "running"),
                           vm("d", "failed", "no disk"), vm("e", "starting", "it is wanted")});
  status["undeclared"] = {{{"name", "old1"}, {"node", "n1"}}, {{"name", "old2"}, {"node", "n1"}}};
  CHECK(groups_of(status) ==
        std::vector<std::string>{"2 not declared, nobody would recover them: old1, old2",
                                 "2 failed: no disk", "1 starting: it is wanted", "2 running: "});
}

TEST_CASE("web view: what is under way says why, VMs of one reason together") {
  const auto start = [](const char* name, const char* cause) {
    return Json{{"kind", "start"},  {"vm", name},     {"node", "n4"},
                {"executor", "n4"}, {"cause", cause}, {"since", "2026-12-17T03:12:00.000Z"}};
  };
  const Json work = work_view(
      {{"operations",
        {start("a", "n1 was lost"), start("b", "it is wanted"), start("c", "n1 was lost")}}});
  REQUIRE(work.size() == 2);
  CHECK(work.at(1).at("text") == "starting on n4: n1 was lost");
  CHECK(work.at(1).at("names") == Json{"a", "c"});
}

TEST_CASE("web view: a thousand reasons do not make a thousand lines") {
  Json vms = Json::array();
  for (int i = 0; i < 1000; ++i) {
    vms.push_back(vm("vm" + std::to_string(i), "failed", "reason " + std::to_string(i)));
  }
  const auto told = groups_of(status_of(std::move(vms)));
  CHECK(told.size() == 13);
  CHECK(told.front() == "988 failed: ");
}

TEST_CASE("web view: who would leave a drained host, and who would stay") {
  const Json forecast = {
      {"feasible", true},
      {"actions",
       {{{"vm", "web"}, {"action", "migrate"}, {"from", "n1"}, {"to", "n2"}},
        {{"vm", "app"}, {"action", "migrate"}, {"from", "n1"}, {"to", "n2"}}}},
      {"staying", {{{"vm", "old"}, {"node", "n1"}, {"reason", "migration: never"}}}},
      {"unplaced", Json::array()},
      {"unrecovered", Json::array()},
      {"blocked_by", nullptr},
      {"drain_refused", nullptr},
      {"reserve", nullptr}};
  const Json view = forecast_view(forecast);
  CHECK(view.at("headline") == "1 VM would not leave a drained host");
  CHECK(view.at("tone") == "warn");
  REQUIRE(view.at("steps").size() == 2);
  CHECK(view.at("steps")[0].at("text") == "would move to n2, from n1:");
  CHECK(view.at("steps")[1].at("text") == "would stay on n1 (migration: never):");
}

TEST_CASE("web view: sizes, times and shares are said briefly") {
  CHECK(size_text(1536ULL << 20) == "1.5 GiB");
  CHECK(size_text(12ULL << 30) == "12 GiB");
  CHECK(share_text(0, 64ULL << 30) == "0 of 64 GiB");
  CHECK(share_text(1ULL << 20, 3ULL << 20) == "1.0 of 3.0 MiB");
  CHECK(seconds_text(680) == "0.68 s");
  CHECK(seconds_text(125'000) == "125 s");
}
