#pragma once

#include <signal.h>

#include <thread>
#include <utility>

namespace clusterd {

// Returns a new thread that runs `body` with all signals blocked, so that only the main loop
// receives them. Throws std::system_error if the thread cannot be created.
template <class Body>
[[nodiscard]] std::thread start_thread_without_signals(Body body) {
  // A new thread inherits the signal mask of its creator.
  struct Blocked {
    sigset_t before;
    Blocked() {
      sigset_t all;
      sigfillset(&all);
      ::pthread_sigmask(SIG_SETMASK, &all, &before);
    }
    ~Blocked() { ::pthread_sigmask(SIG_SETMASK, &before, nullptr); }
  };
  const Blocked blocked;
  return std::thread(std::move(body));
}

}  // namespace clusterd
