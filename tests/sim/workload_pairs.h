// Counts the seeds in which two workloads were active together, which reveals a combination that
// the simulator never tests.
#pragma once

#include <cstddef>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace clusterd::sim {

class WorkloadPairs {
 public:
  explicit WorkloadPairs(std::vector<std::string> names) : names_(std::move(names)) {}

  // Counts one seed, given the names of the active workloads at each of its sites. Two workloads
  // form a pair only at the same site.
  void add(const std::vector<std::set<std::string>>& sites);
  // Returns the counts as a triangular table, whose diagonal has those of the single workloads.
  [[nodiscard]] std::string table() const;
  // Returns the pairs that no seed had.
  [[nodiscard]] std::vector<std::pair<std::string, std::string>> missing() const;

 private:
  [[nodiscard]] std::size_t count(std::size_t row, std::size_t column) const;

  std::vector<std::string> names_;
  std::vector<std::vector<std::set<std::string>>> seeds_;
};

}  // namespace clusterd::sim
