// Fragments from several senders in any order. A reassembled value must be one that was sent.
// runs: 80000
#include <algorithm>
#include <map>
#include <vector>

#include "clusterd/base/assert.h"
#include "clusterd/runtime/reassembly.h"
#include "tests/fuzz/support/fuzz.h"
#include "tests/fuzz/support/text_checks.h"

using namespace clusterd;

namespace {

// The latest unbroken sequence of fragments of one value, starting with its first.
struct Run {
  std::uint32_t total = 0;
  std::uint32_t pieces = 0;
  std::string bytes;
};

class Model {
 public:
  void add(int value, const Fragment& fragment) {
    Run& run = runs_[value];
    const bool continues = fragment.number == run.pieces && fragment.total == run.total;
    if (fragment.number == 0 || !continues) run = Run{fragment.total, 0, {}};
    if (fragment.number != run.pieces) return;
    ++run.pieces;
    run.bytes += fragment.bytes;
  }
  [[nodiscard]] const Run& of(int value) { return runs_[value]; }
  void reset() { runs_.clear(); }
  [[nodiscard]] std::size_t bytes() const {
    std::size_t sum = 0;
    for (const auto& [value, run] : runs_) sum += run.bytes.size();
    return sum;
  }

 private:
  std::map<int, Run> runs_;
};

}  // namespace

// The input is a sequence of steps. The byte 255 is a view change. Any other byte selects a value
// of one of two senders and is followed by a fragment: number, total and bytes.
void fuzz_one(std::string_view input) {
  fuzz::Script script(input);
  Reassembly reassembly;
  Model model;
  while (!script.at_end()) {
    const int step = script.byte();
    if (step == 255) {
      reassembly.reset();
      model.reset();
      CLUSTERD_ASSERT(reassembly.bytes() == 0);
      continue;
    }
    const int value = step % 16;
    Fragment fragment;
    fragment.incarnation = Incarnation(3);
    fragment.value = static_cast<std::uint64_t>(value / 2);
    fragment.number = script.byte();
    fragment.total = script.byte();
    fragment.bytes = std::string(script.chunk());
    // decode_fragment() rejects such fragments.
    if (fragment.bytes.empty() || fragment.number >= fragment.total) continue;
    model.add(value, fragment);
    const GroupMember sender{NodeId(1 + static_cast<std::uint32_t>(value) % 2), 7};
    const auto outcome = reassembly.add(sender, fragment);
    if (const auto* whole = std::get_if<std::string>(&outcome)) {
      CLUSTERD_ASSERT(model.of(value).pieces == fragment.total);
      CLUSTERD_ASSERT(model.of(value).bytes == *whole);
    }
    if (const auto* rejected = std::get_if<Reassembly::Rejected>(&outcome)) {
      fuzz::check_text(rejected->reason);
    }
    CLUSTERD_ASSERT(reassembly.bytes() <= model.bytes());
  }
}
