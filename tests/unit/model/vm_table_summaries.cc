#include <tuple>
#include <utility>
#include <vector>

#include "clusterd/base/prng.h"
#include "clusterd/model/state_digest.h"
#include "clusterd/model/vm/vm_table.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace vm_table_summaries_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

VmId vm_number(std::uint64_t number) {
  return VmId{numbered_uuid(3, number)};
}

Position position_at(std::uint64_t index) {
  Position position;
  position.index = LogIndex(index);
  return position;
}

std::vector<VmId> ids_of(const VmTable::Selection& selection) {
  std::vector<VmId> ids;
  for (const auto& [id, vm] : selection) ids.push_back(id);
  return ids;
}

void change_randomly(VmTable& table, const VmId& id, Prng& prng) {
  const NodeId node(static_cast<std::uint32_t>(1 + prng.below(2)));
  const NodeBoot host{node, BootId{numbered_uuid(2, prng.below(2))}};
  const auto kind = prng.below(6);
  if (kind == 0) table.erase(id);
  if (kind == 1) table[id].holders[host];
  if (kind == 2) table[id].holders.erase(host);
  if (kind == 3) table[id].size.memory = prng.below(100);
  if (kind == 4) table[id].operation.emplace();
  if (const auto vm = table.find(id); kind == 5 && vm != table.end()) vm->second.operation.reset();
}

}  // namespace

TEST_CASE("VM table: queries give the same answers whether or not the table is settled") {
  Prng prng(1);
  VmTable table;
  for (std::uint64_t step = 1; step <= 1000; ++step) {
    const VmId id = vm_number(prng.below(12));
    change_randomly(table, id, prng);
    if (prng.chance(300)) table.settle(position_at(step), 1);
    VmTable plain = table;
    std::ignore = plain.edit_all();
    REQUIRE(table.is_consistent());
    REQUIRE(ids_of(table.in(VmSet::busy)) == ids_of(plain.in(VmSet::busy)));
    REQUIRE(table.count(VmSet::busy) == ids_of(plain.in(VmSet::busy)).size());
    REQUIRE(ids_of(table.on(NodeId(1))) == ids_of(plain.on(NodeId(1))));
    REQUIRE(table.usage(NodeId(1)) == plain.usage(NodeId(1)));
    REQUIRE(table.usage(NodeId(1)).vms == ids_of(plain.on(NodeId(1))).size());
    REQUIRE(table.holders() == plain.holders());
    REQUIRE(table.digest(1) == plain.digest(1));
  }
}

TEST_CASE("VM table: the changes since a position are complete or unknown") {
  VmTable table;
  for (std::uint64_t i = 1; i <= 3; ++i) table[vm_number(i)];
  CHECK_FALSE(table.changed_since(position_at(0)));
  table.settle(position_at(1), 1);
  table.erase(vm_number(3));
  table.settle(position_at(2), 1);
  table.at(vm_number(1)).guest_off = true;
  std::ignore = std::as_const(table).at(vm_number(2));
  CHECK(table.changed_since(position_at(1)) == std::vector{vm_number(1), vm_number(3)});
  CHECK(table.changed_since(position_at(2)) == std::vector{vm_number(1)});
  Position other_history = position_at(2);
  other_history.chain = Digest(7);
  CHECK_FALSE(table.changed_since(other_history));

  for (std::uint64_t i = 3; i < 100; ++i) table.settle(position_at(i), 1);
  CHECK_FALSE(table.changed_since(position_at(2)));
  std::ignore = table.edit_all();
  table.settle(position_at(100), 1);
  CHECK_FALSE(table.changed_since(position_at(99)));
}

TEST_CASE("VM table: VMs may be erased during the iteration over a set") {
  VmTable table;
  for (std::uint64_t i = 1; i <= 3; ++i) table[vm_number(i)].tombstone = true;
  table.settle(position_at(1), 1);
  for (const auto& [id, vm] : table.in(VmSet::tombstone)) table.erase(id);
  CHECK(table.empty());
}

TEST_CASE("VM table: the safety digest follows a change of one VM") {
  ClusterState state;
  state.vms[vm_number(1)];
  state.settle();
  const Digest before = safety_digest(state);
  state.vms.at(vm_number(1)).holders[{NodeId(1), {}}];
  state.settle();
  CHECK(safety_digest(state) != before);
  state.vms.at(vm_number(1)).holders.clear();
  CHECK(safety_digest(state) == before);
}

}  // namespace vm_table_summaries_test
