// Fencer: the asynchronous interface to fence devices. No call blocks; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/cluster/fencing.h"

namespace clusterd {

using FencerEvent = std::variant<PowerOperationEnded, FenceTestEnded>;

class Fencer {
 public:
  virtual ~Fencer() = default;

  // Runs a power operation and posts PowerOperationEnded.
  // - fence: tries each level in order. It switches off every device of the level and then queries
  //   them all. The result is `done` only if all report "off".
  // - power_on: the same with "on".
  // - power_status: queries the levels in order, until all devices of one report "off". The result
  //   then also has the statuses of the earlier levels. Otherwise it is that of the first level
  //   whose devices have all responded. It is `done` in both cases.
  // A timeout, a crash or unreadable output gives `unknown`, never "off".
  virtual void operate(const DispatchPower& request) = 0;
  // Kills the processes of an operation, whose result is then `unknown`. Has no effect if the
  // operation has ended.
  virtual void cancel(OpId op) = 0;
  // Tests the devices without changing their power state, and posts FenceTestEnded.
  virtual void test(const RunFenceTest& request) = 0;
};

}  // namespace clusterd
