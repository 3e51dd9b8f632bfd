// LibvirtLoadSampler implements the LoadSampler port with libvirt's bulk statistics and the
// kernel's pressure stall information. It has its own threads, so a hung QEMU delays nothing else.
// It also records each sample for the graphs, with the counters of the disks and interfaces.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/model/api/load_graph.h"
#include "clusterd/ports/load_sampler.h"
#include "clusterd/ports/sink.h"

namespace clusterd::load_sampler {

// Returns the total of the line "some" in the text of a file in /proc/pressure, or nullopt if the
// text has no such value.
[[nodiscard]] std::optional<Duration> parse_stall_time(std::string_view text);

class LibvirtLoadSampler final : public LoadSampler {
 public:
  // `called` runs before each libvirt call, on any thread. libvirt's event loop must be running.
  LibvirtLoadSampler(std::string uri, std::function<void(const char* function)> called,
                     Sink<LoadEvent>& sink);
  // Posts no event after it returns. Abandons the threads that are blocked.
  ~LibvirtLoadSampler() override;
  LibvirtLoadSampler(const LibvirtLoadSampler&) = delete;
  LibvirtLoadSampler& operator=(const LibvirtLoadSampler&) = delete;

  void set_interval(const SetLoadInterval& request) override;
  // Returns the load of the last hour. Any thread may call it, and it does not wait for libvirt.
  [[nodiscard]] LoadCurves history(const LoadQuery& query) const;

 private:
  class Core;
  std::shared_ptr<Core> core_;
};

}  // namespace clusterd::load_sampler
