// Keeps the daemon's resident memory near what it needs. Reading, saving or changing a large state
// briefly takes a multiple of its size, which glibc would keep in the heap of each thread.
#pragma once

#include <malloc.h>

namespace clusterd::node_daemon {

// Call it before any other thread has started.
inline void configure_heap() {
  // By default, glibc raises these two thresholds to the largest block that was freed.
  ::mallopt(M_MMAP_THRESHOLD, 1 << 20);
  ::mallopt(M_TRIM_THRESHOLD, 2 << 20);
  // A free block in a fast bin keeps a thread's heap from shrinking.
  ::mallopt(M_MXFAST, 0);
}

// Returns the free pages of all heaps to the system. It takes milliseconds, so call it only after
// long work, and not on the main loop.
inline void trim_heap() {
  ::malloc_trim(0);
}

}  // namespace clusterd::node_daemon
