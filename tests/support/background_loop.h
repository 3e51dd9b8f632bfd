// Runs the loop of a helper program on a thread until this object is destroyed.
#pragma once

#include <atomic>
#include <memory>
#include <thread>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "tests/support/catch.h"

namespace clusterd::test {

template <class Program>
class BackgroundLoop {
 public:
  explicit BackgroundLoop(Result<std::unique_ptr<Program>> made) {
    REQUIRE(made.ok());
    thread_ = std::thread([this, program = std::move(made).value()] {
      while (!stop_) program->run_once(Duration(10));
    });
  }
  ~BackgroundLoop() {
    stop_ = true;
    thread_.join();
  }
  BackgroundLoop(const BackgroundLoop&) = delete;
  BackgroundLoop& operator=(const BackgroundLoop&) = delete;

 private:
  std::atomic<bool> stop_ = false;
  std::thread thread_;
};

}  // namespace clusterd::test
