// CaptureGroup: what the captures of one VM share, which is QEMU's block graph and its only NBD
// server (docs/design/backups.md#captures). Thread-safe.
//
// QEMU 7.2 can abort if a request arrives at an export in an I/O thread while the disk is drained,
// and most changes of the graph drain it. Readers are therefore paused for each change. A reader
// has a record lock (F_SETLK) on its socket while it sends, and a pause takes that lock.
#pragma once

#include <map>
#include <mutex>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::block {

class CaptureGroup {
 public:
  // Returns the group of the VM, which lasts as long as the process.
  [[nodiscard]] static CaptureGroup& of(VmId vm);

  // No reader sends a request while a Pause exists.
  class Pause {
   public:
    // Waits up to two seconds until QEMU has received the requests that were already sent.
    explicit Pause(CaptureGroup& group) : group_(group), status_(group.pause()) {}
    ~Pause() { group_.resume(); }
    Pause(const Pause&) = delete;
    Pause& operator=(const Pause&) = delete;

    // Has an error if a reader could not be paused.
    [[nodiscard]] const Status& status() const { return status_; }

   private:
    CaptureGroup& group_;
    const Status status_;
  };

  struct Server {
    std::string path;  // under which QEMU has created the socket
    Descriptor file;   // the socket's file, which has no name any more
  };

  // The right to change the graph and the server. Waits for the end of any other Turn.
  class Turn {
   public:
    explicit Turn(CaptureGroup& group) : group_(group), lock_(group.turn_), pause_(group) {}

    [[nodiscard]] const Status& status() const { return pause_.status(); }
    // Is empty unless a capture of this process has started the server.
    [[nodiscard]] Server& server() const { return group_.server_; }
    // Keeps a duplicate of a reader's socket for the capture with this directory. Fails if there is
    // no free descriptor.
    [[nodiscard]] Status add_reader(const std::string& directory, int socket) const;

   private:
    CaptureGroup& group_;
    const std::lock_guard<std::mutex> lock_;
    const Pause pause_;
  };

  // Closes the duplicates of a capture whose exports no longer exist.
  void remove_readers(const std::string& directory);

 private:
  [[nodiscard]] Status pause();
  void resume();

  std::mutex turn_;
  Server server_;     // guarded by turn_
  std::mutex mutex_;  // is taken after turn_, and guards the following
  int pauses_ = 0;
  std::multimap<std::string, Descriptor> sockets_;  // by the directory of their capture
};

}  // namespace clusterd::block
