#include "clusterd/engine/log/replica.h"

#include "clusterd/notices/replica.h"
#include "tests/support/component_bench.h"

namespace replica_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

// The wall clock is one hour ahead of the state on disk.
struct ReplicaBench : ComponentBench {
  Replica replica{cluster.build(), StoreCondition::intact, cluster_now() + 1h, now()};

  void apply_tick() {
    VmScope changed;
    REQUIRE_FALSE(replica.apply_entry(*this, entry_of(n2, Tick{}), changed).rejection);
  }
};

}  // namespace

TEST_CASE_METHOD(ReplicaBench, "replica: an entry is durable only after a successful sync (R11)") {
  apply_tick();
  replica.sync_if_demanded(*this);
  replica.sync_lazily(*this);
  CHECK(all<AppendToLog>().size() == 1);
  CHECK(none<SyncLog>());
  next_step(kLazySyncDelay);
  replica.sync_lazily(*this);
  const bool ok = GENERATE(true, false);
  replica.on(*this, StoreSynced{only<SyncLog>().upto, ok});
  CHECK(replica.durable() == LogIndex(ok ? 1U : 0U));
  if (!ok) CHECK(only<Exit>().reason == notice::exit_store_failed);
}

TEST_CASE_METHOD(ReplicaBench, "replica: nothing of the state that a snapshot replaces remains") {
  CHECK(replica.index(self()).busy.empty());
  open_operation(VmOpKind::stop);
  replica.replace(*this, cluster.vm("db").build(), {entry_of(n2, Tick{})});
  replica.save_snapshot(*this);
  CHECK(only<InstallState>().upto == LogIndex(1));
  CHECK(replica.index(self()).busy.size() == 1);
  replica.on(*this, StoreSynced{LogIndex(9), true});  // a late reply about the old log
  CHECK(replica.durable() == LogIndex(1));
}

TEST_CASE_METHOD(ReplicaBench, "replica: the wall clock counts only until the first entry (R15)") {
  CHECK(replica.cluster_time(now() + 1s) == cluster_now() + 1h + 1s);
  apply_tick();
  CHECK(replica.cluster_time(now() + 1s) == cluster_now() + 1s);
}

}  // namespace replica_test
