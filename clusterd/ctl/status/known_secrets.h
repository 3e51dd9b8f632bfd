// Finds secrets in text that leaves the cluster, by their value and by their context.
#pragma once

#include <cstddef>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

namespace clusterd::ctl {

class KnownSecrets {
 public:
  // A shorter value would also match unrelated text and numbers.
  static constexpr std::size_t kMinSize = 6;

  // Ignores the values that are shorter than kMinSize.
  explicit KnownSecrets(const std::set<std::string>& values = {});

  // Returns whether `bytes` contains one of the values.
  [[nodiscard]] bool occur_in(std::string_view bytes) const;
  // Returns `text` with "[hidden]" in place of the values, of passwords in URLs and in NAME=VALUE,
  // and of the `key` of corosync.conf. The last three leave JSON valid.
  [[nodiscard]] std::string hide_in(std::string_view text) const;

 private:
  struct Hash : std::hash<std::string_view> {
    using is_transparent = void;
  };

  // Returns the size of the longest value that `bytes` starts with, or 0.
  [[nodiscard]] std::size_t match(std::string_view bytes) const;

  std::unordered_map<std::string, std::vector<std::string>, Hash, std::equal_to<>> by_prefix_;
};

}  // namespace clusterd::ctl
