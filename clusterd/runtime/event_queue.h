// EventQueue is the daemon's EventSink. Any thread may post, and the main loop consumes the events
// in order.
#pragma once

#include <functional>
#include <memory>

#include "clusterd/ports/event_sink.h"
#include "clusterd/ports/loop.h"

namespace clusterd {

class EventQueue final : public EventSink {
 public:
  // `loop` must outlive the queue and every posting thread. Destruction discards pending events.
  EventQueue(Loop& loop, std::function<void(Event)> consume);
  ~EventQueue() override;
  EventQueue(const EventQueue&) = delete;
  EventQueue& operator=(const EventQueue&) = delete;

  void post(Event event) override;
  // Returns the number of pending events.
  [[nodiscard]] std::size_t waiting() const;

 private:
  struct Shared;
  static void drain(Shared& shared);

  Loop& loop_;
  std::shared_ptr<Shared> shared_;
};

}  // namespace clusterd
