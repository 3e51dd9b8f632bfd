#include "clusterd/ctl/status/digest_map.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <variant>

#include "clusterd/base/digest.h"
#include "clusterd/base/text.h"
#include "clusterd/engine/cluster/fencing/device_trust.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/data/offers/offers.h"
#include "clusterd/engine/data/sites/assignment.h"
#include "clusterd/engine/data/sites/site_messenger.h"
#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/devices.h"
#include "clusterd/model/effect.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"
#include "clusterd/model/state_digest.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/model/vm/vm_table.h"

namespace clusterd::ctl {
namespace {

constexpr std::size_t kHexDigestSize = 16;
// A smaller value is no hash: the status of a failback has the plan's generation as its digest.
constexpr std::uint64_t kSmallestHash = std::uint64_t{1} << 32;

// Returns zero unless all of `text` is a number.
Digest parse_digest(std::string_view text, int base) {
  std::uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value, base);
  return Digest(error == std::errc() && end == text.data() + text.size() ? value : 0);
}

bool is_decimal(std::string_view text) {
  return text.find_first_not_of("0123456789") == std::string_view::npos;
}

// Returns the digest that a word spells, or zero. `before` is all the text that precedes it.
Digest spelled_digest(std::string_view before, std::string_view word) {
  constexpr std::size_t kMinDecimalSize = 10;
  if (before.ends_with('?') && word.size() >= kMinDecimalSize) return parse_digest(word, 10);
  const bool is_fraction =
      before.size() > 1 && before.ends_with('.') && is_decimal(before.substr(before.size() - 2, 1));
  // The fraction of a number can end with the "e" of its exponent.
  if (word.size() != kHexDigestSize || (is_fraction && is_decimal(word.substr(0, word.size() - 1))))
    return {};
  return parse_digest(word, 16);
}

// An added replica disk is named /DIRECTORY/VM-ID-TERM. Its DiskId covers no secret, and the engine
// derives another one from that path.
bool is_id_in_replica_path(std::string_view before, std::string_view after) {
  if (!before.ends_with('-') || after.size() < 2 || after[0] != '-') return false;
  const std::size_t last = before.find_last_of("/ ");
  return last != std::string_view::npos && before[last] == '/' && is_decimal(after.substr(1, 1));
}

std::set<Need> ordered_needs(const Needs& needs) {
  std::set<Need> ordered;
  for (const auto& [key, need] : needs) ordered.insert(need);
  return ordered;
}

// Changes whenever the needs or the probes of a VM may have changed.
std::uint64_t summarize_vms(const ClusterState& state) {
  std::uint64_t sum = state.config.version.value;
  for (const auto& [id, vm] : state.vms) {
    sum += vm.readiness.needs.value + vm.readiness.definition.value + vm.definition.changes.size();
  }
  return sum;
}

}  // namespace

std::string replace_digests_in(
    std::string_view text, const std::function<std::string(Digest, std::string_view)>& replace) {
  std::string result;
  std::size_t copied = 0;
  for (std::size_t at = 0; at < text.size(); ++at) {
    const std::size_t start = at;
    while (at < text.size() && is_alphanumeric(text[at])) ++at;
    const std::string_view word = text.substr(start, at - start);
    const Digest digest = spelled_digest(text.substr(0, start), word);
    if (digest == Digest{} || is_id_in_replica_path(text.substr(0, start), text.substr(at))) {
      continue;
    }
    result.append(text.substr(copied, start - copied)).append(replace(digest, word));
    copied = at;
  }
  return result.append(text.substr(copied));
}

std::string hide_digests_in(std::string_view text) {
  return replace_digests_in(text, [&](Digest, std::string_view word) {
    const std::string_view before = text.substr(0, word.data() - text.data());
    const std::size_t last = before.find_last_not_of(" \n-");
    const bool is_json_number = is_decimal(word) && last != std::string_view::npos &&
                                std::string_view(":[,").find(before[last]) != std::string::npos;
    return std::string(is_json_number ? word : "[hidden]");
  });
}

void DigestMap::learn(Digest original, Digest redacted) {
  if (original != Digest{}) learned_[original] = redacted;
}

void DigestMap::learn_state(const ClusterState& original, const ClusterState& redacted,
                            const NodeBoot& host) {
  learn_position(original, redacted);
  learn_vms(original, redacted);
  learn(assignment_of(original, host).inputs, assignment_of(redacted, host).inputs);
  for (const auto& [site, peer] : paired_sites(original)) {
    if (!original.sites.peers.contains(site) || !redacted.sites.peers.contains(site)) continue;
    learn(content_digest(site_message(original, site)),
          content_digest(site_message(redacted, site)));
  }
}

void DigestMap::follow_state(const ClusterState& original, const ClusterState& redacted) {
  if (original.position.index != followed_.next()) {
    learn_earlier_positions(original, redacted);
  } else if (original.position.index.value % kDigestInterval == 0) {
    // A satellite compares one of these with that of its relay (R29).
    learn(state_digest(original), state_digest(redacted));
    learn(safety_digest(original), safety_digest(redacted));
  }
  learn_position(original, redacted);
  if (vms_summary_ != summarize_vms(original)) learn_vms(original, redacted);
}

void DigestMap::learn_position(const ClusterState& original, const ClusterState& redacted) {
  followed_ = original.position.index;
  learn(original.position.chain, redacted.position.chain);
  learn(parse_digest(new_point_id(original), 16), parse_digest(new_point_id(redacted), 16));
  learn(digest_of_hosts(host_uuids(original)), digest_of_hosts(host_uuids(redacted)));
  for (const auto& [name, plan] : original.config.recovery_plans) {
    // The other site's status keeps this digest while that site owns the plan.
    if (plan.received || !redacted.config.recovery_plans.contains(name)) continue;
    learn(offer_digest(original, name), offer_digest(redacted, name));
  }
}

// One step can apply several entries. These members keep what was derived from their positions.
void DigestMap::learn_earlier_positions(const ClusterState& original,
                                        const ClusterState& redacted) {
  for (const auto& [id, job] : original.backups.jobs) {
    if (!redacted.backups.jobs.contains(id)) continue;
    learn(parse_digest(job.task.point, 16),
          parse_digest(redacted.backups.jobs.at(id).task.point, 16));
  }
  for (const auto& [id, satellite] : original.satellites.nodes) {
    if (!redacted.satellites.nodes.contains(id)) continue;
    learn(satellite.attachment.id, redacted.satellites.nodes.at(id).attachment.id);
  }
  for (const auto& [site, peer] : original.sites.peers) {
    if (!redacted.sites.peers.contains(site)) continue;
    learn(peer.life, redacted.sites.peers.at(site).life);
    learn(peer.question, redacted.sites.peers.at(site).question);
  }
}

void DigestMap::learn_vms(const ClusterState& original, const ClusterState& redacted) {
  vms_summary_ = summarize_vms(original);
  for (const auto& [id, vm] : original.vms) {
    if (!redacted.vms.contains(id)) continue;
    const VmState& other = redacted.vms.at(id);
    const Needs needs = needs_of(original, vm);
    const Needs other_needs = needs_of(redacted, other);
    learn(needs_digest(needs), needs_digest(other_needs));
    learn_needs(ordered_needs(needs), ordered_needs(other_needs));
    const HealthPolicy* policy = health_policy(original, vm);
    const HealthPolicy* other_policy = health_policy(redacted, other);
    if (policy == nullptr || other_policy == nullptr) continue;
    for (std::size_t i = 0; i < std::min(policy->probes.size(), other_policy->probes.size()); ++i) {
      learn(probe_digest(*policy, policy->probes[i]),
            probe_digest(*other_policy, other_policy->probes[i]));
    }
  }
}

void DigestMap::learn_effects(const Effects& original, const Effects& redacted) {
  for (std::size_t i = 0; i < std::min(original.size(), redacted.size()); ++i) {
    const auto* one = std::get_if<CheckResources>(&original[i]);
    const auto* other = std::get_if<CheckResources>(&redacted[i]);
    if (one != nullptr && other != nullptr) learn_needs(one->check, other->check);
  }
}

void DigestMap::learn_needs(const std::set<Need>& original, const std::set<Need>& redacted) {
  if (original.size() != redacted.size()) return;
  auto other = redacted.begin();
  for (const Need& need : original) {
    learn(key_of(need), key_of(*other));
    learn(parse_digest(need.detail(need_detail::kDigest), 10),
          parse_digest(other->detail(need_detail::kDigest), 10));
    ++other;
  }
}

Digest DigestMap::replace(Digest digest) {
  if (digest.value < kSmallestHash) return digest;
  if (const auto found = learned_.find(digest); found != learned_.end()) return found->second;
  return numbered_.try_emplace(digest, Digest(kSmallestHash + numbered_.size())).first->second;
}

std::string DigestMap::replace_in(std::string_view text) {
  return replace_digests_in(text, [&](Digest digest, std::string_view word) {
    const std::uint64_t value = replace(digest).value;
    const bool is_hex = word.size() == kHexDigestSize && parse_digest(word, 16) == digest;
    return is_hex ? fmt::format("{:016x}", value) : fmt::format("{:020}", value);
  });
}

void DigestMap::replace_in(Need& need) {
  const auto detail = need.details.find(need_detail::kDigest);
  if (detail == need.details.end()) return;
  detail->second = std::to_string(replace(parse_digest(detail->second, 10)).value);
}

}  // namespace clusterd::ctl
