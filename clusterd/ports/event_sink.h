// EventSink: accepts every Event, and is the Sink of every port. Adapters must not include this
// header, because it depends on the whole model.
#pragma once

#include <utility>
#include <variant>

#include "clusterd/model/event.h"
#include "clusterd/ports/backups.h"
#include "clusterd/ports/disks.h"
#include "clusterd/ports/fencer.h"
#include "clusterd/ports/heartbeat.h"
#include "clusterd/ports/hypervisor.h"
#include "clusterd/ports/load_sampler.h"
#include "clusterd/ports/mirrors.h"
#include "clusterd/ports/prober.h"
#include "clusterd/ports/replication.h"
#include "clusterd/ports/resource_agents.h"
#include "clusterd/ports/resource_checker.h"
#include "clusterd/ports/sink.h"
#include "clusterd/ports/site_link.h"
#include "clusterd/ports/store.h"
#include "clusterd/ports/volumes.h"
#include "clusterd/ports/watchdog.h"

namespace clusterd {

class EventSink : public Sink<FencerEvent>,
                  public Sink<BackupEvent>,
                  public Sink<DisksEvent>,
                  public Sink<HeartbeatEvent>,
                  public Sink<HypervisorEvent>,
                  public Sink<LoadEvent>,
                  public Sink<MirrorEvent>,
                  public Sink<ProberEvent>,
                  public Sink<ResourceAgentEvent>,
                  public Sink<ResourceCheckerEvent>,
                  public Sink<ReplicationEvent>,
                  public Sink<SiteLinkEvent>,
                  public Sink<StoreEvent>,
                  public Sink<VolumeEvent>,
                  public Sink<WatchdogEvent> {
 public:
  // Has the same contract as Sink::post().
  virtual void post(Event event) = 0;

 private:
  void on_posted(BackupEvent event) final { post_alternative(event); }
  void on_posted(DisksEvent event) final { post_alternative(event); }
  void on_posted(FencerEvent event) final { post_alternative(event); }
  void on_posted(HeartbeatEvent event) final { post_alternative(event); }
  void on_posted(HypervisorEvent event) final { post_alternative(event); }
  void on_posted(LoadEvent event) final { post_alternative(event); }
  void on_posted(MirrorEvent event) final { post_alternative(event); }
  void on_posted(ProberEvent event) final { post_alternative(event); }
  void on_posted(ResourceAgentEvent event) final { post_alternative(event); }
  void on_posted(ResourceCheckerEvent event) final { post_alternative(event); }
  void on_posted(ReplicationEvent event) final { post_alternative(event); }
  void on_posted(SiteLinkEvent event) final { post_alternative(event); }
  void on_posted(StoreEvent event) final { post_alternative(event); }
  void on_posted(VolumeEvent event) final { post_alternative(event); }
  void on_posted(WatchdogEvent event) final { post_alternative(event); }

  template <class PortEvent>
  void post_alternative(PortEvent& event) {
    std::visit([this](auto& alternative) { post(std::move(alternative)); }, event);
  }
};

}  // namespace clusterd
