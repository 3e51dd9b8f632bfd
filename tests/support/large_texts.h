// Texts that take their full size in messages and snapshots, for the tests of size limits.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "clusterd/base/compressed_text.h"
#include "clusterd/base/serialize.h"

namespace clusterd::test {

// Returns `text`, padded with spaces to `size` bytes, in the form of a text that does not compress.
inline CompressedText uncompressed(std::size_t size, std::string text = "") {
  text.resize(size, ' ');
  StringSink sink;
  write(sink, static_cast<std::uint32_t>(size));
  write(sink, digest_of(text));
  write(sink, text);
  return from_bytes<CompressedText>(std::move(sink).take()).value();
}

}  // namespace clusterd::test
