#include "clusterd/base/digest.h"

#include <xxhash.h>
// Selects the widest vector instructions at run time, which doubles the speed for large input.
#if defined(__x86_64__) && __has_include(<xxh_x86dispatch.h>)
#include <xxh_x86dispatch.h>
#endif

#include "clusterd/base/assert.h"

namespace clusterd {

Digest digest_of(std::string_view bytes) {
  return Digest(XXH3_64bits(bytes.data(), bytes.size()));
}

Hasher::Hasher() = default;
Hasher::~Hasher() = default;

void Hasher::Free::operator()(XXH3_state_s* state) const {
  XXH3_freeState(state);
}

void Hasher::flush(const void* data, std::size_t size) {
  if (!state_) {
    state_.reset(XXH3_createState());
    CLUSTERD_ASSERT(state_ && XXH3_64bits_reset(state_.get()) == XXH_OK);
  }
  XXH3_64bits_update(state_.get(), buffer_.data(), used_);
  XXH3_64bits_update(state_.get(), data, size);
  used_ = 0;
}

Digest Hasher::digest() {
  if (!state_) return digest_of({buffer_.data(), used_});
  flush(nullptr, 0);
  return Digest(XXH3_64bits_digest(state_.get()));
}

}  // namespace clusterd
