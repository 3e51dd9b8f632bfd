// `clusterctl site pair`, `join`, `replace-certificates` and `unpair`.
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <ctime>
#include <fstream>

#include "clusterd/ctl/core/new_file.h"
#include "clusterd/ctl/setup/setup_plan.h"
#include "clusterd/ctl/site/site.h"
#include "clusterd/notices/keys.h"
#include "clusterd/notices/pairing.h"
#include "clusterd/notices/setup.h"
#include "clusterd/site/pairing/certificates.h"

namespace clusterd::ctl {
namespace {

constexpr std::size_t kMaxPairingFile = 16 * 1024;

// The options that declare the other site.
struct SiteArguments {
  std::set<std::string> addresses;
  std::optional<std::uint64_t> bandwidth;
  std::string journal_dir;
  std::set<std::string> allow_paths;
  std::set<std::string> allow_bridges;
};

// The half of a pairing that the file carries to the other site.
struct PairingFile {
  std::string from;
  std::string to;
  SiteCredentials credentials;
};

std::string format_pairing_file(const PairingFile& file) {
  const Json json{{"from", file.from},
                  {"to", file.to},
                  {"authority", file.credentials.own.authority},
                  {"certificate", file.credentials.own.certificate},
                  {"key", static_cast<const std::string&>(file.credentials.own.key)}};
  return json.dump(2) + "\n";
}

std::variant<PairingFile, Notice> read_pairing_file(const std::string& path) {
  std::ifstream input(path);
  if (!input) return notice::pair_file_unusable(path, std::strerror(errno));
  std::string text(kMaxPairingFile, '\0');
  input.read(text.data(), std::ssize(text));
  text.resize(static_cast<std::size_t>(input.gcount()));
  // The parser's message could quote the key, so it is not shown.
  try {
    const Json json = Json::parse(text);
    const auto member = [&](const char* name) { return json.at(name).get<std::string>(); };
    return PairingFile{member("from"),
                       member("to"),
                       {{member("authority"), member("certificate"), Ciphertext(member("key"))}}};
  } catch (const Json::exception&) {
    return notice::pair_file_malformed(path);
  }
}

std::variant<std::string, ControlReply> fetch_cluster_name(const Options& options) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const auto& status = std::get<StatusReport>(fetched);
  if (!status.name.empty()) return status.name;
  return ControlReply{ReplyCode::rejected, {notice::pair_not_initialized()}};
}

// Declares the site, or replaces the keys of its declaration that the arguments have.
ControlReply declare_site(const Options& options, const std::string& name,
                          const SiteArguments& arguments) {
  const auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
  const auto& config = std::get<Configuration>(stored);
  const auto declared = config.sites.find(name);
  Site site = declared == config.sites.end() ? Site{} : declared->second;
  if (!arguments.addresses.empty()) {
    site.addresses.assign(arguments.addresses.begin(), arguments.addresses.end());
  }
  if (arguments.bandwidth) site.bandwidth = static_cast<std::uint32_t>(*arguments.bandwidth);
  if (!arguments.journal_dir.empty()) site.journal_dir = arguments.journal_dir;
  if (!arguments.allow_paths.empty()) site.allow_paths = arguments.allow_paths;
  if (!arguments.allow_bridges.empty()) site.allow_bridges = arguments.allow_bridges;
  if (site.addresses.empty()) return {ReplyCode::rejected, {notice::pair_site_undeclared(name)}};
  if (declared != config.sites.end() && site == declared->second) return {};
  ApplyConfiguration request;
  request.base = config.version;
  request.upsert.sites[name] = site;
  return send_request(options, request);
}

ControlReply install_pairing(const Options& options, const std::string& site,
                             const SiteArguments& arguments, const SiteCredentials& credentials) {
  const ControlReply declared = declare_site(options, site, arguments);
  if (declared.code != ReplyCode::done) return declared;
  return send_request(options, PairSite{site, credentials});
}

auto create_pairing_now(const std::string& own, const std::string& site,
                        std::optional<ClusterTime> until) {
  const ClusterTime now{std::int64_t{std::time(nullptr)} * 1000};
  const ClusterTime from{now.ms - kSiteClockTolerance.count()};
  return site::create_pairing(own, site, from, until.value_or(now + kSiteCertificateLifetime));
}

int run_site_pair(const Options& options, const std::string& site, const std::string& path,
                  const SiteArguments& arguments, std::optional<ClusterTime> until) {
  const auto name = fetch_cluster_name(options);
  if (const auto* failed = std::get_if<ControlReply>(&name)) return finish(options, *failed);
  const auto& own = std::get<std::string>(name);
  if (own == site) return reject(options, notice::pair_own_site(site));
  const auto pairing = create_pairing_now(own, site, until);
  if (!pairing) {
    return reject(options, notice::pair_credentials_unusable(site, pairing.error().message));
  }
  // The file comes first, because the old pairing must stay if the new one cannot be completed.
  const Status written =
      write_new_file(path, format_pairing_file({own, site, pairing.value().second}));
  if (!written) return reject(options, notice::pair_file_unusable(path, written.error().message));
  ControlReply reply = install_pairing(options, site, arguments, pairing.value().first);
  if (reply.code == ReplyCode::done) {
    reply.notices.push_back(notice::pair_file_written(path, site));
  } else if (reply.code != ReplyCode::unknown) {
    ::unlink(path.c_str());
  }
  return finish(options, reply);
}

int run_site_join(const Options& options, const std::string& path, const SiteArguments& arguments) {
  const auto read = read_pairing_file(path);
  if (const auto* problem = std::get_if<Notice>(&read)) return reject(options, *problem);
  const auto& file = std::get<PairingFile>(read);
  const auto name = fetch_cluster_name(options);
  if (const auto* failed = std::get_if<ControlReply>(&name)) return finish(options, *failed);
  const auto& own = std::get<std::string>(name);
  if (file.to != own) return reject(options, notice::pair_file_for_other_site(path, file.to, own));
  if (file.from == own) return reject(options, notice::pair_own_site(own));
  if (const auto valid = site::verify_credentials(file.credentials, own); !valid) {
    return reject(options, notice::pair_file_unusable(path, valid.error().message));
  }
  ControlReply reply = install_pairing(options, file.from, arguments, file.credentials);
  if (reply.code == ReplyCode::done) reply.notices.push_back(notice::pair_joined(file.from, path));
  return finish(options, reply);
}

// Returns why the cluster behind `options` cannot take new certificates as `name` for `peer`.
std::optional<ControlReply> check_paired(const Options& options, const std::string& name,
                                         const std::string& peer) {
  // Like the change, this query needs the rights of an administrator.
  const auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  const auto& status = std::get<StatusReport>(fetched);
  const auto refusal = [](const Notice& cause) {
    return ControlReply{ReplyCode::rejected, {cause}};
  };
  if (status.name != name) return refusal(notice::keys_wrong_site(options.host, status.name, name));
  if (!status.synced) return refusal(notice::setup_host_unusable(name, notice::setup_not_synced()));
  const auto& peers = status.disaster_recovery.sites;
  const auto found = std::ranges::find(peers, peer, &PeerSiteReport::name);
  if (found != peers.end() && found->certificate_expires) return std::nullopt;
  return refusal(notice::keys_not_paired(name, peer));
}

// A renewal over the link would not do, because the thief of a key could renew it too.
int replace_site_certificates(const Options& options, const std::string& site,
                              const std::string& host) {
  const auto name = fetch_cluster_name(options);
  if (const auto* failed = std::get_if<ControlReply>(&name)) return finish(options, *failed);
  const auto& own = std::get<std::string>(name);
  Options there = options;
  there.host = host;
  if (const auto failed = check_paired(options, own, site)) return finish(options, *failed);
  if (const auto failed = check_paired(there, site, own)) return finish(options, *failed);
  const auto pairing = create_pairing_now(own, site, std::nullopt);
  if (!pairing) {
    return reject(options, notice::pair_credentials_unusable(site, pairing.error().message));
  }
  // The link is down between the steps, so the one that is more likely to fail comes first.
  setup::Plan plan;
  plan.add(notice::keys_step_pair(site), [&] {
    return setup::reply_status(send_request(there, PairSite{own, pairing.value().second}));
  });
  plan.add(notice::keys_step_pair(own), [&] {
    return setup::reply_status(send_request(options, PairSite{site, pairing.value().first}));
  });
  plan.note(notice::keys_site_replaced(site));
  return plan.run(options, false);
}

}  // namespace

Commands site_pairing_commands() {
  static std::string site;
  static std::string path;
  static std::string peer_host;
  static std::optional<ClusterTime> until;
  static SiteArguments declaration;
  const auto with_declaration = [](std::vector<Argument> arguments) {
    arguments.insert(arguments.end(),
                     {{"--address", &declaration.addresses,
                       "Declare the other site with this address of one of its nodes (repeatable)"},
                      {.name = "--bandwidth",
                       .target = &declaration.bandwidth,
                       .help = "Send at most this many MiB/s to it",
                       .max = 1'000'000},
                      {"--journal-dir", &declaration.journal_dir,
                       "Keep the deltas that it sends in this directory on shared storage"},
                      {"--allow-path", &declaration.allow_paths,
                       "Allow it to create replica disks below this prefix (repeatable)"},
                      {"--allow-bridge", &declaration.allow_bridges,
                       "Allow its VMs to use this bridge (repeatable)"}});
    return arguments;
  };
  const Argument other{
      .name = "site", .target = &site, .help = "Name of the other cluster", .required = true};
  return {
      {"pair", "Create or replace the certificates with which two sites authenticate each other",
       with_declaration(
           {other,
            {.name = "-o,--output",
             .target = &path,
             .help = "New file for `clusterctl site join` at the other site",
             .required = true},
            {"--until", &until, "Expiry of the first certificates (default: in a year)"}}),
       [](const Options& options) {
         return run_site_pair(options, site, path, declaration, until);
       }},
      {"join", "Complete the pairing that `clusterctl site pair` has begun at the other site",
       with_declaration({{.name = "file",
                          .target = &path,
                          .help = "File that the other site has written",
                          .required = true}}),
       [](const Options& options) { return run_site_join(options, path, declaration); }},
      {"replace-certificates",
       "Replace the certificates of a pairing at both sites, over SSH",
       {other, {"--peer-host", &peer_host, "A node of the other site, as [USER@]HOST", true}},
       [](const Options& options) { return replace_site_certificates(options, site, peer_host); }},
      {"unpair",
       "Remove the certificates for a site, which ends all communication with it",
       {other},
       [](const Options& options) {
         return run_command(options, PairSite{site, std::nullopt});
       }}};
}

}  // namespace clusterd::ctl
