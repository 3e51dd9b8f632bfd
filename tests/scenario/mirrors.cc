// The declarations, commands and conditions for mirrored disks.
#include "tests/sim/mirrors.h"

#include "tests/scenario/player.h"
#include "tests/sim/mirror_workload.h"

namespace clusterd::scenario {

// mirror m1 n1,n2 [KEY=VALUE...]
void Player::declare_mirror(Declarations& all, const Words& words) const {
  const std::string name = "m" + std::to_string(numbered(word(words, 1), "m"));
  MirrorDeclaration& mirror = sim::declare_mirror(all, name, split(word(words, 2), ','));
  for (std::size_t i = 3; i < words.size(); ++i) {
    const auto [key, value] = key_and_value(words[i]);
    if (key == "vm" && all.vms.contains(value)) {
      sim::use_mirror(all, value, name);
    } else if (key == "size") {
      mirror.size = gibibytes(value);
    } else if (key == "port") {
      mirror.port = static_cast<std::uint16_t>(number(value));
    } else if (key == "verify_every") {
      mirror.verify_every = std::chrono::ceil<Duration>(span(value));
    } else if (key == "existing") {
      for (const std::string& host : mirror.nodes) mirror.existing[host] = {"/dev/old/" + name};
      sim::SimMirrors& mirrors = *cluster().env().mirrors;
      if (mirrors.all.contains(name)) continue;
      mirrors.set_up_by_hand(name, node(word(mirror.nodes, 0)).id(),
                             node(word(mirror.nodes, 1)).id(), either(value, "split", "synced"));
    } else {
      throw Failure("invalid setting '{}'", words[i]);
    }
  }
}

void Player::add_mirrors() {
  const auto world = [this]() -> sim::SimMirrors& { return *cluster().env().mirrors; };
  commands_["mirror"] = [this](const Words& w) { declared_.push_back(w); };
  commands_["apply-mirror"] = commands_["delete-mirror"] = [this](const Words& w) {
    const Configuration& config = running_node(word(w, 1)).state().config;
    ApplyConfiguration change{.base = config.version};
    if (w[0] == "delete-mirror") {
      change.deletions = {{ConfigSection::mirrors, word(w, 2)}};
    } else {
      change.upsert.nodes = config.nodes;
      change.upsert.mirrors = config.mirrors;
      declare_mirror(change.upsert, Words(w.begin() + 1, w.end()));
    }
    reply_ = cluster().request(node(w[1]).id(), change);
  };
  commands_["mirror-ctl"] = [this](const Words& w) {
    const auto kind = value_of<MirrorCommandKind>(word(w, 2));
    const NodeId copy = kind == MirrorCommandKind::verify ? NodeId() : node(word(w, 4)).id();
    const ClientId client = sim::command_mirror(cluster(), node(w[1]).id(), kind, word(w, 3), copy);
    const auto has_reply = [&] { return cluster().reply_to(client) != nullptr; };
    if (!cluster().run_until(has_reply, std::chrono::minutes(2))) throw Failure("no reply");
    reply_ = *cluster().reply_to(client);
  };
  commands_["storage-link"] = [=, this](const Words& w) {
    world().set_link(node(word(w, 1)).id(), either(word(w, 2), "up", "down"));
  };
  commands_["storage-network"] = [=](const Words& w) {
    world().faults.separate_network = either(word(w, 1), "separate", "shared");
  };
  commands_["resync-time"] = [=](const Words& w) { world().env.resync_time = span(word(w, 1)); };
  commands_["slow-mirrors"] = [=](const Words& w) { world().faults.delay = span(word(w, 1)); };
  commands_["volume"] = [=, this](const Words& w) {
    const NodeId host = node(word(w, 2)).id();
    if (word(w, 3) == "replaced") return world().replace_disk(w[1], host);
    if (w[3] == "put-back") return world().replace_disk(w[1], host, true);
    if (w[3] == "hangs") return world().hang(w[1], host);
    if (w[3] == "rots") return world().rot(w[1], host);
    if (w[3] == "unstamped" || w[3] == "restored") {
      auto& stamped = world().at(w[1]).drbd.ends.at(host).volume.value().stamped;
      if (w[3] == "unstamped") return stamped.reset();
      stamped.value() -= std::chrono::hours(1);
      return world().rot(w[1], host);
    }
    world().set_failed(w[1], host, either(w[3], "fails", "returns"));
  };
  commands_["sectors"] = [=, this](const Words& w) {
    const NodeId host = node(word(w, 1)).id();
    world().faults.large_sectors.erase(host);
    if (either(word(w, 2), "4096", "512")) world().faults.large_sectors.insert(host);
    world().changed();
  };
  commands_["drbdadm"] = [=, this](const Words& w) {
    const NodeId host = node(word(w, 2)).id();
    if (either(word(w, 3), "disconnect", "primary")) return world().disconnect_by_hand(w[1], host);
    if (!world().promote_by_hand(w[1], host, true)) throw Failure("DRBD refuses the promotion");
  };
  commands_["drbd"] = [=, this](const Words& w) {
    using enum sim::MirrorHostFault;
    world().faults.hosts[node(word(w, 1)).id()] = word(w, 2) == "works" ? none
                                                  : either(w[2], "no-module", "group-full")
                                                      ? no_module
                                                      : group_full;
  };
}

std::string Player::check_mirror(const Words& condition) const {
  sim::SimMirrors& mirrors = *cluster().env().mirrors;
  const sim::SimMirror& mirror = mirrors.at(word(condition, 1));
  const sim::SimDrbd& drbd = mirror.drbd;
  const Mirror& record = mirror.checker.record();
  const std::string& what = word(condition, 2);
  if (what == "guest-size") {
    auto sizes = newest()->vms.at(record.vm.value()).live.disk_sizes;
    if (sizes["size/vda"] == gibibytes(word(condition, 3))) return "";
    return fmt::format("the guest's disk was resized to {} bytes", sizes["size/vda"]);
  }
  const auto has_property = [&](const sim::DrbdEnd& end) {
    if (what == "primary") return end.primary;
    if (what == "up") return end.up;
    if (what == "permit") return end.permit;
    if (what == "held") return end.is_suspended();
    if (what == "connecting") return end.link == MirrorLink::connecting;
    if (what == "resyncing") return end.link == MirrorLink::sync_target;
    if (what == "complete") return end.volume && drbd.is_complete(*end.volume);
    if (what == "writes") return end.primary && !drbd.blocks(end) && drbd.readable(end) != nullptr;
    if (what == "copied") return drbd.copied == number(word(condition, 3));
    if (what == "phase") return record.phase == value_of<MirrorPhase>(word(condition, 3));
    if (what == "altered") return end.volume && end.volume->altered.any();
    if (what == "identical") {
      return end.is_connected() && end.volume && drbd.ends.at(end.peer).volume &&
             sim::differing_blocks(*end.volume, *drbd.ends.at(end.peer).volume).none();
    }
    const auto state = value_of<CopyState>(what);
    return record.copies.contains(end.id) && record.copies.at(end.id).state == state;
  };
  std::set<std::string> hosts;
  for (const auto& [id, end] : drbd.ends) {
    if (has_property(end)) hosts.insert(sim::name_of(id));
  }
  const bool has_list = condition.size() > 3 && what != "copied" && what != "phase";
  if (has_list && hosts.empty()) hosts = {"none"};
  if (has_list ? hosts == name_set(condition[3]) : !hosts.empty()) return "";
  return fmt::format("{} blocks were copied, and the state is:\n{}", drbd.copied,
                     mirrors.describe());
}

}  // namespace clusterd::scenario
