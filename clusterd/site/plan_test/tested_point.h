// TestedPoint provides a recovery point of one VM as overlays, from which its copy boots. The
// replica disks are opened only for reading. Every call can block.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/data/site_test.h"
#include "clusterd/site/journal/pinned_point.h"
#include "clusterd/site/storage/storage_adapter.h"
#include "resource-agents/block/copy/boot_test.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::site {

// See ReceivingNode::pin().
using PinPoint = std::function<Result<PinnedPoint>(const VmId&, std::optional<ClusterTime>,
                                                   const std::function<bool()>& cancelled)>;

class TestedPoint {
 public:
  explicit TestedPoint(const block::JobContext& context) : context_(context) {}

  // Pins the point that `request` selects. release() must follow even if this fails.
  [[nodiscard]] Status pin(const RunSiteTest& request, const VmToTest& vm, const PinPoint& journal);
  // Creates the overlays, and starts the servers of their backing disks. Each server admits one
  // client, which must run as `user`.
  [[nodiscard]] Result<block::CopySource> serve(const VmToTest& vm, uid_t user);
  // Ends the servers and the pin.
  [[nodiscard]] Status release();

  [[nodiscard]] ClusterTime time() const { return point_.time; }
  // Returns the domain of the pinned point. That of a storage adapter is the declared one.
  [[nodiscard]] const std::string& xml(const VmToTest& vm) const {
    return point_.xml.empty() ? vm.xml : point_.xml;
  }

 private:
  [[nodiscard]] Status pin_in_storage(const RunSiteTest& request, const VmToTest& vm);
  [[nodiscard]] Status apply_deltas(const block::CopySource& source) const;

  const block::JobContext& context_;
  std::optional<StorageAdapter> adapter_;
  PinnedPoint point_;
  std::vector<block::DiskServer> servers_;
};

}  // namespace clusterd::site
