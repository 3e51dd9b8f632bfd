// Sink: the destination of an adapter's events.
//
// `E` is the event variant of one port, such as FencerEvent. An adapter therefore depends only on
// the model headers of its own capability.
#pragma once

#include <utility>

namespace clusterd {

template <class E>
class Sink {
 public:
  virtual ~Sink() = default;

  // Queues the event and wakes the main loop. Any thread may call it, and it never waits for the
  // engine. The events of one thread keep their order.
  void post(E event) { on_posted(std::move(event)); }

 private:
  // This is separate from post(), so that one class can be the sink of several ports without making
  // calls of post() ambiguous.
  virtual void on_posted(E event) = 0;
};

}  // namespace clusterd
