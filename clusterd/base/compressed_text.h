// A text that is kept, sent and stored in compressed form (Zstandard), such as a domain's XML.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"

namespace clusterd {

class CompressedText {
 public:
  CompressedText() : CompressedText(std::string_view()) {}
  CompressedText(std::string_view text);
  CompressedText(const std::string& text) : CompressedText(std::string_view(text)) {}
  CompressedText(const char* text) : CompressedText(std::string_view(text)) {}

  // Returns the text, which takes about 10 microseconds for 6 KB. Decoding does not decompress, so
  // a decoded value may not contain a text with its size() and digest(). The result is then empty.
  // Check size() first if the value is untrusted.
  [[nodiscard]] std::string text() const;
  [[nodiscard]] std::size_t size() const { return size_; }
  [[nodiscard]] Digest digest() const { return digest_; }  // equal to digest_of(text())
  [[nodiscard]] std::size_t stored_size() const { return stored_.size(); }

  CLUSTERD_FIELDS(s.size_, s.digest_, s.stored_);
  // Compares the texts, which different versions of the library may have compressed differently.
  friend bool operator==(const CompressedText& a, const CompressedText& b) {
    return a.size_ == b.size_ && a.digest_ == b.digest_ &&
           (a.stored_ == b.stored_ || a.text() == b.text());
  }

 private:
  std::uint32_t size_ = 0;
  Digest digest_;
  std::string stored_;  // the text itself if it has size_ bytes, and a Zstandard frame otherwise
};

}  // namespace clusterd
