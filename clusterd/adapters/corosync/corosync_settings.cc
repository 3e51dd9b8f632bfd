#include "clusterd/adapters/corosync/corosync_settings.h"

#include <corosync/cmap.h>
#include <corosync/votequorum.h>

#include <algorithm>
#include <map>
#include <string_view>

#include "clusterd/adapters/corosync/cmap_nodelist.h"
#include "clusterd/adapters/corosync/trusted_connect.h"
#include "clusterd/base/text.h"

namespace clusterd {
namespace {

class Cmap {
 public:
  Cmap() {
    code_ = connect_if_trusted("cmap", [this] { return cmap_initialize(&handle_); });
  }
  ~Cmap() {
    if (code_ == CS_OK) cmap_finalize(handle_);
  }
  Cmap(const Cmap&) = delete;
  Cmap& operator=(const Cmap&) = delete;

  [[nodiscard]] cs_error_t code() const { return code_; }
  [[nodiscard]] cmap_handle_t get() const { return handle_; }

 private:
  cmap_handle_t handle_ = 0;
  cs_error_t code_;
};

// Of the node that has the fewest; a link is a key nodelist.node.K.ringN_addr.
std::size_t fewest_links(cmap_handle_t cmap) {
  std::map<unsigned, std::size_t> links;
  cmap_iter_handle_t iterator{};
  if (cmap_iter_init(cmap, "nodelist.node.", &iterator) != CS_OK) return 0;
  char key[CMAP_KEYNAME_MAXLEN + 1] = {};
  while (cmap_iter_next(cmap, iterator, key, nullptr, nullptr) == CS_OK) {
    unsigned node = 0;
    unsigned link = 0;
    int end = 0;
    const int read = std::sscanf(key, "nodelist.node.%u.ring%u_addr%n", &node, &link, &end);
    if (read >= 1) links[node] += end > 0 ? 1 : 0;
  }
  cmap_iter_finalize(cmap, iterator);
  const auto less = [](const auto& a, const auto& b) { return a.second < b.second; };
  const auto fewest = std::min_element(links.begin(), links.end(), less);
  return fewest == links.end() ? 0 : fewest->second;
}

Status read_quorum(CorosyncSettings& settings) {
  votequorum_handle_t quorum{};
  cs_error_t rc =
      connect_if_trusted("votequorum", [&] { return votequorum_initialize(&quorum, nullptr); });
  if (rc != CS_OK) return corosync_error("libvotequorum: cannot connect", rc);
  votequorum_info info{};
  rc = votequorum_getinfo(quorum, settings.self.value, &info);
  votequorum_finalize(quorum);
  if (rc != CS_OK) return corosync_error("libvotequorum: this node's flags", rc);
  settings.two_node = (info.flags & VOTEQUORUM_INFO_TWONODE) != 0;
  settings.wait_for_all = (info.flags & VOTEQUORUM_INFO_WAIT_FOR_ALL) != 0;
  settings.last_man_standing = (info.flags & VOTEQUORUM_INFO_LAST_MAN_STANDING) != 0;
  settings.auto_tie_breaker = (info.flags & VOTEQUORUM_INFO_AUTO_TIE_BREAKER) != 0;
  if (!settings.arbiter) return ok_status();
  settings.arbiter->votes = info.qdevice_votes;
  settings.arbiter->runs = (info.flags & VOTEQUORUM_INFO_QDEVICE_REGISTERED) != 0;
  settings.arbiter->alive = (info.flags & VOTEQUORUM_INFO_QDEVICE_ALIVE) != 0;
  settings.arbiter->votes_here = (info.flags & VOTEQUORUM_INFO_QDEVICE_CAST_VOTE) != 0;
  return ok_status();
}

std::optional<ArbiterSettings> read_arbiter(cmap_handle_t cmap) {
  if (string_at(cmap, "quorum.device.model").empty()) return std::nullopt;
  ArbiterSettings arbiter;
  const std::string algorithm = string_at(cmap, "quorum.device.net.algorithm");
  if (!algorithm.empty()) arbiter.algorithm = algorithm;
  const auto usual = static_cast<std::uint32_t>(arbiter.timeout.count());
  arbiter.timeout = Duration(number_at(cmap, "quorum.device.timeout", usual));
  return arbiter;
}

class Judge {
 public:
  explicit Judge(const CorosyncSettings& settings) : s_(settings) {}

  std::vector<SettingFinding> run() {
    judge_quorum();
    judge_links();
    judge_time();
    return std::move(findings_);
  }

 private:
  void say(Gravity gravity, std::string text) { findings_.push_back({gravity, std::move(text)}); }

  void judge_quorum() {
    const std::string unsafe =
        " counts hosts out that are only silent, and knows nothing of fencing: two sides may then "
        "act at once. Remove it from the section `quorum`; an arbiter (corosync-qdevice) does what "
        "it is wanted for";
    if (s_.last_man_standing) say(Gravity::refused, "last_man_standing" + unsafe);
    if (s_.auto_tie_breaker) say(Gravity::refused, "auto_tie_breaker" + unsafe);
    if (s_.two_node && s_.nodes != 2) {
      say(Gravity::refused, "two_node is on with " + std::to_string(s_.nodes) +
                                " nodes: remove it from the section `quorum`");
    }
    if (s_.arbiter) {
      judge_arbiter(*s_.arbiter);
    } else if (s_.nodes == 2 && !s_.two_node) {
      say(Gravity::weak,
          "two nodes without two_node and without an arbiter: if one dies the other one has no "
          "majority and recovers nothing. Set two_node: 1, or add an arbiter");
    } else if (s_.nodes > 2 && s_.nodes % 2 == 0) {
      say(Gravity::weak,
          std::to_string(s_.nodes) +
              " nodes without an arbiter: of two halves none has a majority, so both do nothing. "
              "Add corosync-qdevice on a machine elsewhere");
    } else {
      say(Gravity::good, "a majority survives the loss of any one host");
    }
    if (s_.two_node && !s_.wait_for_all) {
      say(Gravity::weak,
          "two_node without wait_for_all: two hosts that boot apart both believe that the other "
          "one is dead, and fence it. Remove `wait_for_all: 0`");
    }
  }

  void judge_arbiter(const ArbiterSettings& arbiter) {
    const std::string look = "; `corosync-qdevice-tool -s` shows what it sees";
    if (!arbiter.runs) {
      say(Gravity::weak,
          "the arbiter has no vote here: corosync-qdevice does not run on this host. `systemctl "
          "enable --now corosync-qdevice`");
    } else if (!arbiter.alive || !arbiter.answers.value_or(true)) {
      say(Gravity::weak,
          "the arbiter does not answer, and will not help when hosts are lost. See that "
          "corosync-qnetd runs on its machine, and that port 5403 is open" +
              look);
    } else if (!arbiter.votes_here) {
      say(Gravity::weak,
          "the arbiter does not vote for this host: it is away, or votes for others that this "
          "host does not see" +
              look);
    } else {
      say(Gravity::good, "the arbiter answers, and votes for this host");
    }
    judge_algorithm(arbiter);
    const Duration lost = s_.token + s_.consensus;
    if (arbiter_patience(arbiter.timeout) > lost) {
      say(Gravity::weak, "the arbiter believes a silent host alive for " +
                             seconds_text(arbiter_patience(arbiter.timeout)) +
                             ", and a new ring waits for its word: set `timeout: " +
                             std::to_string(lost.count() * 5 / 6) + "` in the section `device`");
    }
  }

  void judge_algorithm(const ArbiterSettings& arbiter) {
    const std::string here = std::to_string(s_.nodes) +
                             " hosts and an arbiter (votes: " + std::to_string(arbiter.votes) + ")";
    if (arbiter.algorithm == "ffsplit" && s_.nodes % 2 != 0) {
      say(Gravity::weak, "ffsplit with " + here +
                             ": with an odd number of hosts it helps nobody, and its loss "
                             "hurts. Remove the section `device`, or set algorithm: lms");
    } else if (arbiter.algorithm == "ffsplit" && arbiter.votes != 1) {
      say(Gravity::weak, "ffsplit with " + here + ": it needs `votes: 1` in the section `device`");
    } else if (arbiter.algorithm == "lms" && arbiter.votes + 1 != s_.nodes) {
      say(Gravity::weak, "lms with " + here +
                             ": the last host would have no majority. Remove `votes` from the "
                             "section `device`");
    }
    if (arbiter.algorithm == "lms" && !s_.wait_for_all) {
      say(Gravity::weak,
          "lms without wait_for_all: hosts that boot again would not wait for the last one, so "
          "clusterd starts nothing with less than half of the hosts. Set wait_for_all: 1");
    }
  }

  void judge_links() {
    if (s_.transport != "knet") {
      say(Gravity::weak, "transport " + s_.transport + " has one link and no encryption: use knet");
    } else if (s_.links < 2) {
      say(Gravity::weak,
          "one link only: a switch that reboots takes the cluster apart. Give every node a "
          "ring1_addr in a network that shares no switch with the first");
    } else {
      say(Gravity::good, std::to_string(s_.links) + " links between any two nodes");
    }
    if (s_.authenticated) {
      say(Gravity::good, "members authenticate each other");
    } else {
      say(Gravity::insecure,
          "Corosync traffic is not authenticated, so any machine that can reach the cluster "
          "network can run commands as root on every node. Run corosync-keygen, and set "
          "crypto_hash and crypto_cipher in corosync.conf");
    }
  }

  void judge_time() {
    const Duration lost = s_.token + s_.consensus;
    const std::string told = "a host that falls silent is out of the ring after " +
                             seconds_text(lost) + " (token " + seconds_text(s_.token) +
                             ", consensus " + seconds_text(s_.consensus) + ")";
    if (s_.token < Duration(1000)) {
      say(Gravity::weak, told + ": a busy host is lost for nothing. A token of 1 s at least");
    } else if (lost > Duration(30000)) {
      say(Gravity::weak, told + ": its VMs are down for that long at least. A smaller token, or "
                                "a smaller token_coefficient");
    } else {
      say(Gravity::good, told);
    }
  }

  const CorosyncSettings& s_;
  std::vector<SettingFinding> findings_;
};

}  // namespace

Result<CorosyncSettings> read_corosync_settings() {
  const Cmap cmap;
  if (cmap.code() != CS_OK) {
    return corosync_error("libcmap: cannot connect to Corosync", cmap.code());
  }
  const auto list = read_nodelist(cmap.get());
  if (!list) return list.error();
  CorosyncSettings settings;
  settings.self = list.value().self;
  settings.nodes = list.value().nodes.size();
  settings.links = fewest_links(cmap.get());
  const auto text = [&](const char* key) { return string_at(cmap.get(), key); };
  const auto span = [&](const char* key) { return Duration(number_at(cmap.get(), key, 0)); };
  if (const std::string transport = text("totem.transport"); !transport.empty()) {
    settings.transport = transport;
  }
  // `secauth: on` only changes the default of crypto_hash from none to sha256: corosync.conf(5).
  const std::string hash = text("totem.crypto_hash");
  settings.authenticated = hash.empty() ? text("totem.secauth") == "on" : hash != "none";
  settings.token = span("runtime.config.totem.token");
  settings.consensus = span("runtime.config.totem.consensus");
  settings.ring_change = longest_ring_change(cmap.get());
  settings.arbiter = read_arbiter(cmap.get());
  if (const Status read = read_quorum(settings); !read) return read.error();
  return settings;
}

std::vector<SettingFinding> judge(const CorosyncSettings& settings) {
  return Judge(settings).run();
}

Status check_corosync() {
  const auto settings = read_corosync_settings();
  if (!settings) return settings.error();
  std::string refused;
  for (const SettingFinding& finding : judge(settings.value())) {
    if (finding.gravity != Gravity::refused) continue;
    add_to_list(refused, finding.text, "; ");
  }
  if (!refused.empty()) return Error{"corosync.conf: " + refused};
  return ok_status();
}

}  // namespace clusterd
