// A DeviceCall runs one action on one fence device, with the addresses and the IPMI cipher suite
// that the device's last check has found (DeviceAccess, R17). In a check, it finds them again.
#pragma once

#include <string>
#include <vector>

#include "fencing/agent/call_runner.h"

namespace clusterd::agent {

class DeviceCall {
 public:
  // `runner` must outlive this object. `done` is called once, from the runner, and may destroy this
  // object.
  DeviceCall(CallRunner& runner, CallRequest request, CallRunner::Done done);
  // Kills the running program.
  ~DeviceCall();
  DeviceCall(const DeviceCall&) = delete;
  DeviceCall& operator=(const DeviceCall&) = delete;
  DeviceCall(DeviceCall&&) = delete;
  DeviceCall& operator=(DeviceCall&&) = delete;

 private:
  using Step = void (DeviceCall::*)(const CallResult&);

  void start(const std::string& action, Step next);
  void on_lookup(const CallResult& lookup);
  void on_checked_address(const CallResult& status);
  void run_agent();
  void on_best_cipher(const CallResult& status);
  void refuse(std::string problem);
  void finish(const CallResult& result);

  CallRunner* runner_;
  CallRequest request_;
  CallRunner::Done done_;
  std::string name_;                // the host name of the device; empty if it has none
  std::vector<std::string> found_;  // the current addresses of that name
  CallRunner::CallId call_ = 0;
};

}  // namespace clusterd::agent
