// PointServer: a restore point as read-only NBD disks, for as long as this object exists.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "clusterd/backup/protocol/mover_process.h"

namespace clusterd::mover {

class PointServer {
 public:
  // Returns when all sockets accept connections. Calls `cancelled`, if it is set, while it waits.
  [[nodiscard]] static Outcome<PointServer> start(const Repository& repository, const Serve& serve,
                                                  MoverOptions options = {},
                                                  const std::function<bool()>& cancelled = {});

  [[nodiscard]] const Point& point() const { return content_.point; }
  [[nodiscard]] const Manifest& manifest() const { return content_.manifest; }
  [[nodiscard]] std::string socket(const std::string& target) const {
    return served_socket(directory_, target);
  }
  [[nodiscard]] bool alive() { return !process_->wait(Duration(1)); }

 private:
  PointServer() = default;

  std::unique_ptr<MoverProcess> process_;
  std::string directory_;
  PointContent content_;
};

}  // namespace clusterd::mover
