// HookCheck verifies that libvirt calls the hook, and that the hook recognizes libvirt's status
// files. Without either, a VM could run twice, so the node must start none. It also
// records what depends on libvirt's version, because the hook must not call libvirt. Thread-safe.
#pragma once

#include <atomic>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/files/guard_files.h"

namespace clusterd::libvirt {

class HookCheck {
 public:
  // An empty `hook` path disables all checks. Of libvirt's drivers, only QEMU's calls the hook.
  HookCheck(std::string hook, const std::string& uri, const std::string& run_dir)
      : hook_(std::move(hook)),
        probes_(uri.starts_with("qemu")),
        unknown_status_(HookFlag::unknown_status(run_dir)),
        early_activation_(HookFlag::early_activation(run_dir)),
        no_io_threads_(HookFlag::no_io_threads(run_dir)) {}

  // Returns the problem, if there is one. Calls libvirt, and can block, only if is_due().
  // Precondition: `session` is connected.
  [[nodiscard]] Status run(Session& session);
  // Returns true unless run() has succeeded, and nothing that it depends on has changed since.
  [[nodiscard]] bool is_due() const;
  // Records that libvirt may have been restarted. Does not block.
  void on_reconnect() { ++connections_; }

 private:
  [[nodiscard]] std::string circumstances() const;
  [[nodiscard]] Status describe_libvirt(Session& session) const;

  const std::string hook_;
  const bool probes_;
  const HookFlag unknown_status_;
  const HookFlag early_activation_;
  const HookFlag no_io_threads_;
  std::atomic<unsigned> connections_{0};
  mutable std::mutex mutex_;
  std::optional<std::string> verified_;  // guarded by mutex_: circumstances() of the last success
};

}  // namespace clusterd::libvirt
