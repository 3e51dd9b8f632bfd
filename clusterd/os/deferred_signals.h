#pragma once

#include <signal.h>

#include <algorithm>

namespace clusterd {

// Blocks the signals with which an operator ends a command, also in the threads that start
// meanwhile. A signal that has arrived takes effect when the object is destroyed.
class DeferredSignals {
 public:
  DeferredSignals() {
    sigset_t blocked;
    ::sigemptyset(&blocked);
    for (const int signal : kSignals) {
      // A blocked signal would stay pending even if it is ignored, as after nohup.
      struct sigaction action {};
      ::sigaction(signal, nullptr, &action);
      if (action.sa_handler != SIG_IGN) ::sigaddset(&blocked, signal);
    }
    ::pthread_sigmask(SIG_BLOCK, &blocked, &before_);
  }
  ~DeferredSignals() { ::pthread_sigmask(SIG_SETMASK, &before_, nullptr); }
  DeferredSignals(const DeferredSignals&) = delete;
  DeferredSignals& operator=(const DeferredSignals&) = delete;

  [[nodiscard]] bool is_pending() const {
    sigset_t pending;
    ::sigpending(&pending);
    return std::ranges::any_of(kSignals,
                               [&](int one) { return ::sigismember(&pending, one) == 1; });
  }

 private:
  static constexpr int kSignals[] = {SIGINT, SIGTERM, SIGHUP, SIGPIPE};
  sigset_t before_{};
};

}  // namespace clusterd
