#include "clusterd/adapters/satellites/probe_table.h"

#include "tests/support/catch.h"

namespace probe_table_test {

using namespace clusterd;
using namespace clusterd::satellites;

namespace {

constexpr NodeId kFirst(4);
constexpr NodeId kSecond(5);

struct Voter {
  Voter() {
    table.request(request);
    echo(kFirst);
    echo(kSecond);
    REQUIRE(table.take_result() == SatellitesProbed{{kFirst, kSecond}, {}});
  }
  void echo(NodeId satellite, std::optional<std::size_t> address = 0) {
    table.on_echo(satellite, address, table.round());
  }
  // Only the first satellite replies.
  void tick(std::uint64_t count) {
    for (std::uint64_t i = 0; i < count; ++i) {
      table.tick();
      echo(kFirst);
    }
  }

  ProbeSatellites request{{{kFirst, {"192.0.2.4", "198.51.100.4"}}, {kSecond, {"192.0.2.5"}}}, {}};
  ProbeTable table;
};

}  // namespace

TEST_CASE("probe table: a satellite is silent when a probe has had no echo for three ticks") {
  Voter voter;
  voter.tick(3);
  CHECK_FALSE(voter.table.take_result());
  voter.tick(1);
  CHECK(voter.table.take_result() == SatellitesProbed{{kFirst}, {}});
  voter.echo(kSecond);
  CHECK(voter.table.take_result() == SatellitesProbed{{kFirst, kSecond}, {}});
}

TEST_CASE("probe table: requests do not shorten the time to a suspicion") {
  Voter voter;
  for (int i = 0; i < 10; ++i) voter.table.request(voter.request);
  voter.echo(kFirst);
  CHECK_FALSE(voter.table.take_result());
}

TEST_CASE("probe table: a barrier needs an echo of a later probe, or silence") {
  Voter voter;
  voter.tick(1);
  const std::uint64_t before = voter.table.round();
  voter.request.barrier.index = LogIndex(7);
  voter.table.request(voter.request);
  voter.echo(kFirst);
  voter.table.on_echo(kSecond, 0, before);
  CHECK_FALSE(voter.table.take_result());
  SECTION("the satellite replies") {
    voter.echo(kSecond);
    CHECK(voter.table.take_result() == SatellitesProbed{{kFirst, kSecond}, voter.request.barrier});
  }
  SECTION("the fence has hit it") {
    voter.tick(ProbeTable::kTicksToSilence);
    CHECK(voter.table.take_result() == SatellitesProbed{{kFirst}, voter.request.barrier});
  }
}

TEST_CASE("probe table: a repeated, withheld or invented echo is no response") {
  Voter voter;
  const std::uint64_t answered = voter.table.round();
  voter.tick(ProbeTable::kTicksToSilence);
  REQUIRE(voter.table.take_result() == SatellitesProbed{{kFirst}, {}});
  voter.table.on_echo(kSecond, 0, answered);
  voter.table.on_echo(kSecond, std::nullopt, answered);
  voter.table.on_echo(kSecond, 0, voter.table.round() + 1);
  voter.table.on_echo(kSecond, 1, voter.table.round());
  voter.table.on_echo(NodeId(9), 0, voter.table.round());
  CHECK_FALSE(voter.table.take_result());
  voter.tick(ProbeTable::kMaxEchoAge);
  voter.table.on_echo(kSecond, 0, answered + 1);
  CHECK_FALSE(voter.table.take_result());
}

TEST_CASE("probe table: the link replaces a beacon that is down, and the addresses are reported") {
  Voter voter;
  voter.tick(1);
  CHECK_FALSE(voter.table.needs_link_probe(kSecond));
  for (std::uint64_t i = 0; i < ProbeTable::kTicksToAlarm; ++i) {
    voter.tick(1);
    CHECK_FALSE(voter.table.needs_link_probe(kFirst));
    REQUIRE(voter.table.needs_link_probe(kSecond));
    voter.echo(kSecond, std::nullopt);
    REQUIRE_FALSE(voter.table.take_result());
  }
  const SilentAddress second_link{kFirst, "198.51.100.4"};
  CHECK(voter.table.silent_addresses() == std::vector{second_link, {kSecond, "192.0.2.5"}});
  voter.tick(ProbeTable::kTicksToSilence);  // a host that is down has another alarm
  CHECK(voter.table.silent_addresses() == std::vector{second_link});
}

}  // namespace probe_table_test
