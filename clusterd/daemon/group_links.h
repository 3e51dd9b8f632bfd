// Connects the driver and the Corosync group, each of which needs a reference to the other.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/adapters/corosync/corosync_group.h"

namespace clusterd {

// Owns the group and passes its events to the driver. After each event it calls `wake`, because the
// driver only queues them.
class CorosyncLink final : private GroupListener {
 public:
  CorosyncLink(Loop& loop, GroupListener& driver, std::function<void()> wake,
               const CorosyncGroup::Options& options)
      : driver_(driver), wake_(std::move(wake)), group_(loop, *this, options) {}

  [[nodiscard]] CorosyncGroup& group() { return group_; }

 private:
  void on_view(const ViewChanged& view) override {
    driver_.on_view(view);
    wake_();
  }
  void on_quorum(const QuorumChanged& quorum) override {
    driver_.on_quorum(quorum);
    wake_();
  }
  void on_silent(const FlatSet<NodeId>& nodes) override {
    driver_.on_silent(nodes);
    wake_();
  }
  void on_message(GroupMember sender, std::string_view bytes) override {
    driver_.on_message(sender, bytes);
    wake_();
  }
  void on_lost(const std::string& reason) override {
    driver_.on_lost(reason);
    wake_();
  }
  void on_writable() override {
    driver_.on_writable();
    wake_();
  }

  GroupListener& driver_;
  std::function<void()> wake_;
  CorosyncGroup group_;
};

// Stands in for the group, which can only be created after the driver. Sending fails until set().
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
