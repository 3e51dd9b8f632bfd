#include "resource-agents/probes/host_resolver.h"

#include <netdb.h>

#include <condition_variable>
#include <map>
#include <mutex>

#include "resource-agents/probes/socket_address.h"

namespace clusterd::probes {
namespace {

using Addresses = std::set<IpAddress>;
using Hosts = std::set<std::string>;

// Returns an empty set if the name certainly has no address, and an error if that is not known.
Result<Addresses> resolve(const std::string& name) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* list = nullptr;
  const int code = ::getaddrinfo(name.c_str(), nullptr, &hints, &list);
  if (code == EAI_NONAME || code == EAI_NODATA) return Addresses{};
  if (code != 0) {
    return Error{"cannot resolve " + name + " (" + ::gai_strerror(code) +
                 "); add it to /etc/hosts"};
  }
  Addresses found;
  for (const addrinfo* entry = list; entry != nullptr; entry = entry->ai_next) {
    if (const auto address = ip_address_of(entry->ai_addr)) found.insert(*address);
  }
  ::freeaddrinfo(list);
  return found;
}

// Stores a new result, unless it is an error and would replace a value.
template <class T>
void update(std::optional<Result<T>>& stored, Result<T> result) {
  if (result.ok() || !stored || !stored->ok()) stored = std::move(result);
}

}  // namespace

struct HostResolver::State {
  ReadLinks read_links;
  Duration interval{0};

  std::mutex mutex;
  std::condition_variable wakeup;
  bool closed = false;
  bool changed = false;
  bool querying = false;
  ExcludeFromProbes declared;
  std::optional<Result<Hosts>> links;                             // nullopt: not read yet
  std::map<std::string, std::optional<Result<Addresses>>> names;  // nullopt: not resolved yet
  std::shared_ptr<const ExcludedAddresses> published;

  // With `required`, a name whose lookup has only ever failed makes the result incomplete.
  void add(const Hosts& hosts, bool required, Addresses& addresses, std::optional<Error>& problem) {
    for (const std::string& host : hosts) {
      if (const auto literal = IpAddress::parse(host)) {
        addresses.insert(*literal);
        continue;
      }
      const auto& result = names[host];
      if (!result) {
        problem = Error{"the lookup of " + host + " is still in progress"};
      } else if (result->ok()) {
        addresses.insert(result->value().begin(), result->value().end());
      } else if (required) {
        problem = result->error();
      }
    }
  }

  // Also adds the names that need a lookup to `names`, and removes those that are no longer used.
  void publish() {
    const Hosts linked = links && links->ok() ? links->value() : Hosts{};
    std::erase_if(names, [&](const auto& entry) {
      return !declared.nodes.contains(entry.first) && !linked.contains(entry.first) &&
             !declared.fence_devices.contains(entry.first);
    });
    ExcludedAddresses all;
    // A node's name need not resolve: it is often only a label, and Corosync has the addresses.
    add(declared.nodes, false, all.nodes, all.incomplete);
    add(linked, true, all.nodes, all.incomplete);
    add(declared.fence_devices, true, all.fence_devices, all.incomplete);
    if (!links) all.incomplete = Error{"Corosync's nodelist is still being read"};
    if (links && !links->ok()) all.incomplete = links->error();
    published = std::make_shared<const ExcludedAddresses>(std::move(all));
  }

  template <class Query>
  auto unlocked(std::unique_lock<std::mutex>& lock, const Query& query) {
    querying = true;
    lock.unlock();
    auto result = query();
    lock.lock();
    querying = false;
    return result;
  }

  void refresh(std::unique_lock<std::mutex>& lock) {
    if (read_links) update(links, unlocked(lock, read_links));
    publish();
    Hosts pending;
    for (const auto& [name, result] : names) pending.insert(name);
    for (const std::string& name : pending) {
      if (closed) return;
      Result<Addresses> result = unlocked(lock, [&] { return resolve(name); });
      update(names[name], std::move(result));
    }
    publish();
  }

  void run() {
    std::unique_lock lock(mutex);
    const auto woken = [this] { return closed || changed; };
    wakeup.wait(lock, woken);  // a node without health checks queries nothing
    while (!closed) {
      changed = false;
      refresh(lock);
      wakeup.wait_for(lock, interval, woken);
    }
  }
};

HostResolver::HostResolver(ReadLinks read_links, Duration interval)
    : state_(std::make_shared<State>()) {
  if (!read_links) state_->links = Hosts{};
  state_->read_links = std::move(read_links);
  state_->interval = interval;
  state_->publish();
  thread_ = std::thread([state = state_] { state->run(); });
}

HostResolver::~HostResolver() {
  std::unique_lock lock(state_->mutex);
  state_->closed = true;
  const bool blocked = state_->querying;
  lock.unlock();
  state_->wakeup.notify_all();
  if (blocked) {
    thread_.detach();
  } else {
    thread_.join();
  }
}

void HostResolver::set(const ExcludeFromProbes& hosts) {
  const std::lock_guard lock(state_->mutex);
  state_->declared = hosts;
  state_->changed = true;
  state_->publish();
  state_->wakeup.notify_all();
}

std::shared_ptr<const ExcludedAddresses> HostResolver::addresses() const {
  const std::lock_guard lock(state_->mutex);
  return state_->published;
}

}  // namespace clusterd::probes
