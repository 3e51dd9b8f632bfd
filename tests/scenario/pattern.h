// Matches the notices that a scenario expects, by code and arguments.
//
// A pattern is `CODE [name=value]...`. It matches a notice that has the code, or that contains a
// nested notice with it. A value must equal the rendered argument, or one element of a list.
//   vm_restarted vm=vm1        a code and one of its arguments
//   CODE1,CODE2 vm=vm1         either code
//   any vm=vm1                 any code that has this argument
//   CODE1 node=n3 CODE2        CODE1, with CODE2 nested inside it
#pragma once

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/notices/render.h"
#include "tests/scenario/words.h"

namespace clusterd::scenario {

class Pattern {
 public:
  // Parses the words starting at index `from`. No words match every notice. Throws Failure for an
  // unknown code or parameter, so that an assertion of absence cannot pass after a rename.
  Pattern(const Words& words, std::size_t from);

  [[nodiscard]] bool matches(const Notice& notice) const;

 private:
  struct Term {
    std::set<std::string> codes;  // empty for `any`
    std::vector<std::pair<std::string, std::string>> arguments;

    [[nodiscard]] bool matches(const NoticeTree& tree) const;
  };

  [[nodiscard]] bool contains(const NoticeTree& tree, std::size_t term) const;

  std::vector<Term> terms_;  // the outermost first
};

// Returns a notice in pattern syntax, with all arguments and nested notices, for failure messages.
[[nodiscard]] std::string pattern_of(const Notice& notice);

}  // namespace clusterd::scenario
