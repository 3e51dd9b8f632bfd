// What stands between the driver and its group, in both directions.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/ports/group.h"

namespace clusterd {

// Tells the daemon that the driver has something to do after the present callback.
class Doorbell final : public GroupListener {
 public:
  Doorbell(GroupListener& driver, std::function<void()> ring)
      : driver_(driver), ring_(std::move(ring)) {}

  void on_view(const ViewChanged& view) override {
    driver_.on_view(view);
    ring_();
  }
  void on_quorum(const QuorumChanged& quorum) override {
    driver_.on_quorum(quorum);
    ring_();
  }
  void on_silent(const FlatSet<NodeId>& hosts) override {
    driver_.on_silent(hosts);
    ring_();
  }
  void on_message(GroupMember sender, std::string_view bytes) override {
    driver_.on_message(sender, bytes);
    ring_();
  }
  void on_lost(const std::string& reason) override {
    driver_.on_lost(reason);
    ring_();
  }
  void on_writable() override {
    driver_.on_writable();
    ring_();
  }

 private:
  GroupListener& driver_;
  std::function<void()> ring_;
};

// The driver is made last and its ports need somebody to talk to before: this stands between.
class LateGroup final : public Group {
 public:
  void set(Group* group) { group_ = group; }
  SendStatus multicast(std::string_view bytes) override {
    return group_ == nullptr ? SendStatus::failed : group_->multicast(bytes);
  }
  void leave() override {
    if (group_ != nullptr) group_->leave();
  }

 private:
  Group* group_ = nullptr;
};

}  // namespace clusterd
