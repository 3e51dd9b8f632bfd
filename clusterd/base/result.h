// Result<T> holds a value, or an Error that names the object, the cause and the next step.
//
// Adapters and loaders use it. The engine returns a Notice instead (base/notice.h).
#pragma once

#include <string>
#include <utility>
#include <variant>

#include "clusterd/base/assert.h"

namespace clusterd {

struct Error {
  std::string message;

  // Returns the error with the caller's activity as a prefix: "context: message".
  [[nodiscard]] Error in(const std::string& context) const { return {context + ": " + message}; }
};

template <class T>
class [[nodiscard]] Result {
 public:
  Result(T value) : data_(std::move(value)) {}      // NOLINT: implicit on purpose
  Result(Error error) : data_(std::move(error)) {}  // NOLINT: implicit on purpose

  [[nodiscard]] bool ok() const { return std::holds_alternative<T>(data_); }
  explicit operator bool() const { return ok(); }

  // Precondition of value(): ok(). Precondition of error(): !ok().
  [[nodiscard]] const T& value() const& {
    CLUSTERD_ASSERT(ok());
    return *std::get_if<T>(&data_);
  }
  [[nodiscard]] T&& value() && {
    CLUSTERD_ASSERT(ok());
    return std::move(*std::get_if<T>(&data_));
  }
  [[nodiscard]] const Error& error() const {
    CLUSTERD_ASSERT(!ok());
    return *std::get_if<Error>(&data_);
  }

 private:
  std::variant<T, Error> data_;
};

// The result of an operation that returns no value.
using Status = Result<std::monostate>;
[[nodiscard]] inline Status ok_status() {
  return Status(std::monostate{});
}

}  // namespace clusterd
