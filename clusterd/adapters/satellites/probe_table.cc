#include "clusterd/adapters/satellites/probe_table.h"

#include <utility>

namespace clusterd::satellites {

void ProbeTable::request(const ProbeSatellites& request) {
  std::erase_if(targets_, [&](const auto& one) { return !request.addresses.contains(one.first); });
  for (const auto& [id, addresses] : request.addresses) {
    targets_[id].addresses.resize(addresses.size());
  }
  request_ = request;
  requested_in_ = ++round_;
  taken_.reset();
}

void ProbeTable::tick() {
  ++round_;
  for (auto& [id, target] : targets_) {
    ++target.any.missed;
    ++target.missed_by_beacon;
    for (Path& path : target.addresses) path.missed = target.is_silent() ? 0 : path.missed + 1;
  }
}

bool ProbeTable::needs_link_probe(NodeId satellite) const {
  const auto target = targets_.find(satellite);
  return target != targets_.end() && target->second.missed_by_beacon > 1;
}

void ProbeTable::on_echo(NodeId satellite, std::optional<std::size_t> address,
                         std::uint64_t round) {
  const auto found = targets_.find(satellite);
  if (found == targets_.end() || round > round_ || round_ - round > kMaxEchoAge) return;
  Target& target = found->second;
  if (address) {
    if (*address >= target.addresses.size() || round <= target.addresses[*address].round) return;
    target.addresses[*address] = {round, 0};
    target.missed_by_beacon = 0;
  }
  if (round > target.any.round) target.any = {round, 0};
}

std::optional<SatellitesProbed> ProbeTable::take_result() {
  if (requested_in_ == 0) return std::nullopt;
  SatellitesProbed result{{}, request_.barrier};
  for (const auto& [id, target] : targets_) {
    if (target.is_silent()) continue;
    if (target.any.round < requested_in_) return std::nullopt;
    result.responding.insert(id);
  }
  if (std::exchange(taken_, result) == result) return std::nullopt;
  return result;
}

std::vector<SilentAddress> ProbeTable::silent_addresses() const {
  std::vector<SilentAddress> silent;
  for (const auto& [id, target] : targets_) {
    for (std::size_t i = 0; i < target.addresses.size(); ++i) {
      if (target.addresses[i].missed < kTicksToAlarm) continue;
      silent.push_back({id, request_.addresses.at(id).at(i)});
    }
  }
  return silent;
}

}  // namespace clusterd::satellites
