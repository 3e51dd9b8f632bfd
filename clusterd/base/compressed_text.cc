#include "clusterd/base/compressed_text.h"

#include <zstd.h>

#include <memory>

#include "clusterd/base/assert.h"

namespace clusterd {
namespace {

constexpr std::size_t kMinCompressedText = 512;  // a shorter text gains little

}  // namespace

CompressedText::CompressedText(std::string_view text)
    : size_(static_cast<std::uint32_t>(text.size())), digest_(digest_of(text)) {
  if (text.size() >= kMinCompressedText) {
    std::string frame(text.size() - 1, '\0');  // compression fails unless it saves space
    thread_local const std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> context(
        ZSTD_createCCtx(), ZSTD_freeCCtx);
    CLUSTERD_ASSERT(context != nullptr);
    const std::size_t size = ZSTD_compressCCtx(context.get(), frame.data(), frame.size(),
                                               text.data(), text.size(), ZSTD_CLEVEL_DEFAULT);
    if (!ZSTD_isError(size)) {
      stored_ = frame.substr(0, size);
      return;
    }
  }
  stored_ = text;
}

std::string CompressedText::text() const {
  std::string text = stored_;
  if (stored_.size() != size_) {
    // Creating a context takes longer than decompressing a typical text.
    thread_local const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context(
        ZSTD_createDCtx(), ZSTD_freeDCtx);
    CLUSTERD_ASSERT(context != nullptr);
    text.resize(size_);
    const std::size_t size =
        ZSTD_decompressDCtx(context.get(), text.data(), size_, stored_.data(), stored_.size());
    if (size != size_) return {};
  }
  return digest_of(text) == digest_ ? text : std::string();
}

}  // namespace clusterd
