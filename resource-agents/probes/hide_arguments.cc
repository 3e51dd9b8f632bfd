#include "resource-agents/probes/hide_arguments.h"

#include <algorithm>
#include <span>

#include "clusterd/base/text.h"

namespace clusterd::probes {
namespace {

constexpr std::size_t kMinHidden = 4;

}  // namespace

std::string hide_arguments(std::string_view output, const std::vector<std::string>& command) {
  const auto arguments = std::span(command).subspan(command.empty() ? 0 : 1);
  std::string shown;
  while (!output.empty()) {
    const auto word_end = std::find_if_not(output.begin(), output.end(), is_alphanumeric);
    const std::string_view word(output.begin(), word_end);
    std::size_t hidden = 0;
    for (const std::string& argument : arguments) {
      if (output.starts_with(argument)) hidden = std::max(hidden, argument.size());
      if (argument.find(word) != argument.npos) hidden = std::max(hidden, word.size());
    }
    const bool hides = hidden >= kMinHidden;
    const std::size_t taken = hides ? hidden : std::max<std::size_t>(word.size(), 1);
    shown += hides ? "[hidden]" : output.substr(0, taken);
    output.remove_prefix(taken);
  }
  return shown;
}

}  // namespace clusterd::probes
