#include "clusterd/adapters/corosync/corosync_settings.h"

#include <catch2/catch.hpp>
#include <algorithm>

namespace {

using namespace clusterd;

CorosyncSettings sound() {
  CorosyncSettings settings;
  settings.nodes = 3;
  settings.links = 2;
  settings.authenticated = true;
  settings.token = Duration(1650);
  settings.consensus = Duration(1980);
  return settings;
}

ArbiterSettings sound_arbiter(const char* algorithm, std::uint32_t votes) {
  ArbiterSettings arbiter;
  arbiter.algorithm = algorithm;
  arbiter.votes = votes;
  arbiter.timeout = Duration(3000);
  arbiter.runs = arbiter.alive = arbiter.votes_here = true;
  arbiter.answers = true;
  return arbiter;
}

// The first words of what is weak or refused.
std::vector<std::string> complaints(const CorosyncSettings& settings, Gravity gravity) {
  std::vector<std::string> texts;
  for (const SettingFinding& finding : judge(settings)) {
    if (finding.gravity == gravity) texts.push_back(finding.text);
  }
  return texts;
}

bool one_begins(const std::vector<std::string>& texts, const std::string& words) {
  return texts.size() == 1 && texts.front().rfind(words, 0) == 0;
}

TEST_CASE("a sound cluster is told what it can rely on") {
  CHECK(complaints(sound(), Gravity::weak).empty());
  CHECK(complaints(sound(), Gravity::refused).empty());
  const auto good = complaints(sound(), Gravity::good);
  CHECK(
      std::count(good.begin(), good.end(),
                 "a host that falls silent is out of the ring after 3.6 s (token 1.7 s, consensus "
                 "2.0 s)") == 1);
}

TEST_CASE("what changes a majority behind the cluster's back is refused") {
  CorosyncSettings settings = sound();
  SECTION("last_man_standing") {
    settings.last_man_standing = true;
    CHECK(one_begins(complaints(settings, Gravity::refused), "last_man_standing counts"));
  }
  SECTION("auto_tie_breaker") {
    settings.auto_tie_breaker = true;
    CHECK(one_begins(complaints(settings, Gravity::refused), "auto_tie_breaker counts"));
  }
  SECTION("two_node of three") {
    settings.two_node = true;
    settings.wait_for_all = true;
    CHECK(one_begins(complaints(settings, Gravity::refused), "two_node is on with 3 nodes"));
  }
}

TEST_CASE("an arbiter that would not help is told") {
  CorosyncSettings settings = sound();
  settings.nodes = 4;
  settings.wait_for_all = true;
  settings.arbiter = sound_arbiter("lms", 3);
  ArbiterSettings& arbiter = *settings.arbiter;
  const auto weak_begins = [&](const std::string& words) {
    return one_begins(complaints(settings, Gravity::weak), words);
  };
  CHECK(complaints(settings, Gravity::weak).empty());
  SECTION("corosync-qdevice does not run") {
    arbiter.runs = arbiter.alive = arbiter.votes_here = false;
    arbiter.answers.reset();
    CHECK(weak_begins("the arbiter has no vote here"));
  }
  SECTION("it has lost the arbiter: with lms and wait_for_all it votes nevertheless") {
    arbiter.answers = false;
    CHECK(weak_begins("the arbiter does not answer"));
  }
  SECTION("it is silent") {
    arbiter.alive = arbiter.votes_here = false;
    arbiter.answers.reset();
    CHECK(weak_begins("the arbiter does not answer"));
  }
  SECTION("others have the vote") {
    arbiter.votes_here = false;
    CHECK(weak_begins("the arbiter does not vote for this host"));
  }
  SECTION("lms with a vote too few") {
    arbiter.votes = 1;
    CHECK(weak_begins("lms with 4 hosts"));
  }
  SECTION("lms without wait_for_all") {
    settings.wait_for_all = false;
    CHECK(weak_begins("lms without wait_for_all"));
  }
  SECTION("ffsplit with too many votes") {
    arbiter.algorithm = "ffsplit";
    CHECK(weak_begins("ffsplit with 4 hosts"));
  }
  SECTION("ffsplit of three") {
    settings.nodes = 3;
    arbiter = sound_arbiter("ffsplit", 1);
    CHECK(weak_begins("ffsplit with 3 hosts"));
  }
  SECTION("Corosync's default timeout") {
    arbiter.timeout = Duration(10000);
    CHECK(weak_begins("the arbiter believes a silent host alive for 12.0 s"));
  }
}

TEST_CASE("what is weak is told with what to do about it") {
  CorosyncSettings settings = sound();
  SECTION("four without an arbiter, and with one") {
    settings.nodes = 4;
    CHECK(one_begins(complaints(settings, Gravity::weak), "4 nodes without an arbiter"));
    settings.arbiter = sound_arbiter("ffsplit", 1);
    CHECK(complaints(settings, Gravity::weak).empty());
  }
  SECTION("two") {
    settings.nodes = 2;
    CHECK(one_begins(complaints(settings, Gravity::weak), "two nodes without two_node"));
    settings.two_node = true;
    CHECK(one_begins(complaints(settings, Gravity::weak), "two_node without wait_for_all"));
    settings.wait_for_all = true;
    CHECK(complaints(settings, Gravity::weak).empty());
  }
  SECTION("one link") {
    settings.links = 1;
    CHECK(one_begins(complaints(settings, Gravity::weak), "one link only"));
  }
  SECTION("another transport") {
    settings.transport = "udpu";
    CHECK(one_begins(complaints(settings, Gravity::weak), "transport udpu"));
  }
  SECTION("no authentication") {
    settings.authenticated = false;
    CHECK(complaints(settings, Gravity::insecure).size() == 1);
  }
  SECTION("a token that is too short, and one that is too long") {
    settings.token = Duration(500);
    CHECK(one_begins(complaints(settings, Gravity::weak), "a host that falls silent"));
    settings.token = Duration(20500);
    settings.consensus = Duration(24600);
    CHECK(one_begins(complaints(settings, Gravity::weak), "a host that falls silent"));
  }
}

}  // namespace
