// TemporaryDirectory: a private directory below $TMPDIR that is removed with its owner.
#pragma once

#include <string>
#include <string_view>

#include "clusterd/base/result.h"

namespace clusterd::ctl {

class TemporaryDirectory {
 public:
  TemporaryDirectory() = default;
  TemporaryDirectory(const TemporaryDirectory&) = delete;
  TemporaryDirectory& operator=(const TemporaryDirectory&) = delete;
  ~TemporaryDirectory();

  // Writes a new file at the relative path `name`. The first call creates the directory. Fails if
  // the directory or the file cannot be created.
  [[nodiscard]] Status add(const std::string& name, std::string_view content);
  // Returns the absolute path, or an empty string before the directory has been created.
  [[nodiscard]] const std::string& path() const { return path_; }
  // Prevents the removal.
  void keep() { kept_ = true; }

 private:
  std::string path_;
  bool kept_ = false;
};

}  // namespace clusterd::ctl
