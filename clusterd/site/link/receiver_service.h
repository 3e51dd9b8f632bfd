// ReceiverService: keeps clusterd-receiver running, and answers the requests that it passes on.
//
// The receiver is not trusted: a request is only a bounded string of bytes, and its channel
// determines the peer. Any local user can bind the port while the daemon restarts, so the service
// never fails: it reports the problem and tries again.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <shared_mutex>
#include <string>
#include <string_view>
#include <thread>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/mailbox.h"
#include "clusterd/site/channel/channel.h"
#include "clusterd/site/sealed_credentials.h"

namespace clusterd::site {

// Returns the reply to a peer's request. It may block, and is called concurrently.
using RequestHandler = std::function<std::string(const std::string& peer, std::string_view body)>;

// A handler may hang on the journal's storage, and must not delay the next receiver. Handlers
// therefore outlive their service, until the gate is closed.
class HandlerGate {
 public:
  // Returns nullopt if the gate is closed.
  [[nodiscard]] std::optional<std::string> call(const RequestHandler& handler,
                                                const std::string& peer, std::string_view body);
  // Waits for the calls in progress.
  void close();

 private:
  std::shared_mutex mutex_;
  bool closed_ = false;
};

struct ReceiverOptions {
  std::string program;
  std::string listen;  // see listen_at(); empty: kDefaultSitePort on all addresses
  KeyFiles keys;
  RequestHandler on_link{};  // one call at a time for each peer
  RequestHandler on_data{};
  // Called on the service's thread after each attempt: with the cause, or nullopt if it is serving.
  std::function<void(std::optional<Error>)> on_problem{};
};

class ReceiverService {
 public:
  // The keys in `setup` may be encrypted.
  ReceiverService(ReceiverOptions options, ReceiverSetup setup, std::shared_ptr<HandlerGate> gate);
  // Kills the receiver and waits for it, so the main loop should not call this.
  ~ReceiverService();
  ReceiverService(const ReceiverService&) = delete;
  ReceiverService& operator=(const ReceiverService&) = delete;

 private:
  void supervise();
  // Runs one receiver. Returns why it has ended, or success if the service is being destroyed.
  [[nodiscard]] Status run_receiver();
  // Starts a thread that serves a new channel, and returns the receiver's end of it.
  [[nodiscard]] Result<Descriptor> open_channel(const std::string& peer,
                                                const RequestHandler& handler, std::size_t limit);

  const ReceiverOptions options_;
  const ReceiverSetup setup_;
  const std::shared_ptr<HandlerGate> gate_;
  Wakeup stop_;
  std::thread thread_;
};

}  // namespace clusterd::site
