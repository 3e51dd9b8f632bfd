// Tests whether a REST server refuses to delete and to overwrite files. restic has no command that
// would try this on a file that is not needed.
#include <curl/curl.h>
#include <fmt/core.h>

#include <memory>

#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/jobs.h"

namespace clusterd::mover {
namespace {

// The name of a file is the SHA-256 of its content, which some servers verify.
constexpr const char* kCanaryText =
    "clusterd doctor tests with this file that the repository is append-only.\n";
constexpr const char* kCanaryName =
    "ee483ca165c65c0d57c9c08b9c4a64eef81ea92e12b96d94098ef2239184b558";
constexpr long kProbeTimeoutSeconds = 20;
constexpr long kHttpOk = 200;
constexpr long kHttpForbidden = 403;
constexpr long kHttpNotFound = 404;

// Returns the HTTP status of a request for the canary's name in `folder`.
Outcome<long> request_canary(const Restic& restic, std::string_view method, const char* folder) {
  if (cancelled()) return Failure{FailureCode::cancelled, "the job was cancelled"};
  const std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> curl(curl_easy_init(),
                                                                 curl_easy_cleanup);
  CURLcode code = curl ? CURLE_OK : CURLE_FAILED_INIT;
  const auto set = [&](CURLoption option, auto value) {
    if (code == CURLE_OK) code = curl_easy_setopt(curl.get(), option, value);
  };
  std::string url = restic.secret_location().substr(std::string_view("rest:").size());
  url += fmt::format("{}{}/{}", url.ends_with('/') ? "" : "/", folder, kCanaryName);
  set(CURLOPT_URL, url.c_str());
  set(CURLOPT_PROTOCOLS_STR, "http,https");
  set(CURLOPT_PROXY, "");
  set(CURLOPT_NOSIGNAL, 1L);
  set(CURLOPT_TIMEOUT, kProbeTimeoutSeconds);
  set(
      CURLOPT_WRITEFUNCTION, +[](char*, std::size_t, std::size_t bytes, void*) { return bytes; });
  const std::string& authority = restic.repository().ca_file;
  if (!authority.empty()) set(CURLOPT_CAINFO, authority.c_str());
  if (method == "POST") set(CURLOPT_POSTFIELDS, kCanaryText);
  if (method == "DELETE") set(CURLOPT_CUSTOMREQUEST, "DELETE");
  long status = 0;
  if (code == CURLE_OK) code = curl_easy_perform(curl.get());
  if (code == CURLE_OK) code = curl_easy_getinfo(curl.get(), CURLINFO_RESPONSE_CODE, &status);
  if (status == kHttpOk || status == kHttpForbidden || status == kHttpNotFound) return status;
  return Failure{FailureCode::repository_unreachable,
                 fmt::format("cannot test whether the server is append-only ({}: {})", method,
                             code == CURLE_OK ? fmt::format("HTTP status {}", status)
                                              : curl_easy_strerror(code))};
}

}  // namespace

Reply perform(const Restic& restic, const ProbeAppendOnly&) {
  if (!restic.repository().location.starts_with("rest:")) {
    return Failure{FailureCode::internal, "the repository is not on a REST server"};
  }
  // The upload is refused if an earlier test has left the file.
  const auto uploaded = request_canary(restic, "POST", "data");
  if (const auto* failed = std::get_if<Failure>(&uploaded)) return *failed;
  const auto found = request_canary(restic, "GET", "data");
  if (const auto* failed = std::get_if<Failure>(&found)) return *failed;
  if (std::get<long>(found) != kHttpOk) {
    return Failure{FailureCode::repository_unreachable, "the server does not store new files"};
  }
  Probed reply;
  // A file in the other folders would confuse restic. An append-only server refuses a deletion
  // whether or not the file exists.
  for (const auto& [method, folder] : {std::pair{"POST", "data"},
                                       {"DELETE", "data"},
                                       {"DELETE", "index"},
                                       {"DELETE", "keys"},
                                       {"DELETE", "snapshots"}}) {
    const auto status = request_canary(restic, method, folder);
    if (const auto* failed = std::get_if<Failure>(&status)) return *failed;
    if (std::get<long>(status) == kHttpForbidden) continue;
    reply.allowed.push_back(fmt::format("{} /{}/", method, folder));
  }
  return reply;
}

}  // namespace clusterd::mover
