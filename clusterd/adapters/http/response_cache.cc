#include "clusterd/adapters/http/response_cache.h"

#include <zlib.h>

#include <stdexcept>

#include "clusterd/base/digest.h"
#include "clusterd/base/serialize.h"

namespace clusterd::http {
namespace {

constexpr std::size_t kMinCompressedSize = 1024;  // bytes; a smaller body fits into one packet
constexpr int kGzip = 16;  // added to zlib's window bits to get a gzip header

std::string gzip(const std::string& text) {
  z_stream stream{};
  if (::deflateInit2(&stream, Z_BEST_SPEED, Z_DEFLATED, MAX_WBITS + kGzip, MAX_MEM_LEVEL,
                     Z_DEFAULT_STRATEGY) != Z_OK) {
    throw std::runtime_error("cannot initialize zlib");
  }
  std::string compressed(::deflateBound(&stream, text.size()), '\0');
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(text.data()));
  stream.avail_in = static_cast<uInt>(text.size());
  stream.next_out = reinterpret_cast<Bytef*>(compressed.data());
  stream.avail_out = static_cast<uInt>(compressed.size());
  const int result = ::deflate(&stream, Z_FINISH);
  compressed.resize(stream.total_out);
  ::deflateEnd(&stream);
  if (result != Z_STREAM_END) throw std::runtime_error("gzip compression failed");
  return compressed;
}

// The key is unambiguous because an encoding has its own length, and no other part of a request
// contains a control character.
std::string key_of(const HttpRequest& request) {
  std::string key = to_bytes(request.bindings, request.needs_login) + request.path;
  for (const auto& [name, value] : request.query) key += "\n" + name + "\n" + value;
  return key;
}

}  // namespace

PreparedResponse::PreparedResponse(HttpResponse response)
    : response_(std::move(response)),
      tag_("\"" + std::to_string(digest_of(response_.body).value) + "\"") {}

const std::string* PreparedResponse::compressed() {
  if (!compressed_) compressed_ = body().size() < kMinCompressedSize ? "" : gzip(body());
  return compressed_->empty() ? nullptr : &*compressed_;
}

std::shared_ptr<PreparedResponse> ResponseCache::find(const HttpRequest& request,
                                                      std::uint64_t change) {
  if (change != change_) {
    responses_.clear();
    bytes_ = 0;
    change_ = change;
  }
  const auto kept = responses_.find(key_of(request));
  if (kept == responses_.end() || Clock::now() - kept->second.since >= age_) return nullptr;
  return kept->second.response;
}

void ResponseCache::insert(const HttpRequest& request, std::uint64_t change,
                           const std::shared_ptr<PreparedResponse>& response) {
  const std::size_t size = response->body().size();
  if (age_ == Duration(0) || change != change_ || response->status() != 200 || size > kMaxBytes) {
    return;
  }
  if (responses_.size() == kMaxResponses || bytes_ + size > kMaxBytes) {
    responses_.clear();
    bytes_ = 0;
  }
  Entry& kept = responses_[key_of(request)];
  if (kept.response) bytes_ -= kept.response->body().size();
  kept = {response, Clock::now()};
  bytes_ += size;
}

}  // namespace clusterd::http
