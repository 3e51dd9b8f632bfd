// ResponseCache: shares recent responses among clients. Only the server's thread may use it.
//
// After each change, all open pages send the same requests at once. With the cache, each response
// is built and compressed only once.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "clusterd/base/time.h"
#include "clusterd/ports/website.h"

namespace clusterd::http {

// A response that is ready to be sent, possibly to several clients.
class PreparedResponse {
 public:
  explicit PreparedResponse(HttpResponse response);

  [[nodiscard]] int status() const { return response_.status; }
  [[nodiscard]] const char* type() const { return response_.type; }
  [[nodiscard]] const std::string& tag() const { return tag_; }  // of the body, for ETag
  [[nodiscard]] const std::string& body() const { return response_.body; }
  // Returns the body compressed with gzip, or nullptr if it is too small to benefit.
  [[nodiscard]] const std::string* compressed();

 private:
  const HttpResponse response_;
  const std::string tag_;
  std::optional<std::string> compressed_;  // computed on first use
};

class ResponseCache {
 public:
  static constexpr std::size_t kMaxResponses = 64;
  static constexpr std::size_t kMaxBytes = 8 * 1024 * 1024;  // the total size of the bodies

  // `age` limits the lifetime of a response even without a change, because a response may contain
  // the time. 0 disables the cache.
  explicit ResponseCache(Duration age) : age_(age) {}

  // Returns the cached response, or nullptr. `change` is a counter that increases with each change.
  [[nodiscard]] std::shared_ptr<PreparedResponse> find(const HttpRequest& request,
                                                       std::uint64_t change);
  // Read `change` before building the response, so that a change in between invalidates it.
  void insert(const HttpRequest& request, std::uint64_t change,
              const std::shared_ptr<PreparedResponse>& response);

 private:
  using Clock = std::chrono::steady_clock;
  struct Entry {
    std::shared_ptr<PreparedResponse> response;
    Clock::time_point since;
  };

  const Duration age_;
  std::uint64_t change_ = 0;  // the counter's value when the cached responses were built
  std::map<std::string, Entry> responses_;
  std::size_t bytes_ = 0;
};

}  // namespace clusterd::http
