#include "clusterd/model/vm/start_error.h"

namespace clusterd {

StartErrorClass class_of(StartError error) {
  switch (error) {
    case StartError::image_locked:
    case StartError::resource_busy:
    case StartError::libvirt_unavailable:
    case StartError::interrupted:
      return StartErrorClass::transient;
    case StartError::network_unavailable:
    case StartError::storage_unavailable:
    case StartError::secret_missing:
    case StartError::device_missing:
    case StartError::firmware_state:
    case StartError::out_of_memory:
    case StartError::unsupported:
    case StartError::timeout:
    case StartError::unrecognized:
      return StartErrorClass::node;
    case StartError::invalid_definition:
      return StartErrorClass::vm;
  }
  return StartErrorClass::node;
}

std::string_view name_of(StartError error) {
  switch (error) {
    case StartError::image_locked:
      return "image_locked";
    case StartError::resource_busy:
      return "resource_busy";
    case StartError::libvirt_unavailable:
      return "libvirt_unavailable";
    case StartError::interrupted:
      return "interrupted";
    case StartError::network_unavailable:
      return "network_unavailable";
    case StartError::storage_unavailable:
      return "storage_unavailable";
    case StartError::secret_missing:
      return "secret_missing";
    case StartError::device_missing:
      return "device_missing";
    case StartError::out_of_memory:
      return "out_of_memory";
    case StartError::unsupported:
      return "unsupported";
    case StartError::timeout:
      return "timeout";
    case StartError::unrecognized:
      return "unrecognized";
    case StartError::firmware_state:
      return "firmware_state";
    case StartError::invalid_definition:
      return "invalid_definition";
  }
  return {};
}

std::string_view name_of(StartErrorClass error_class) {
  switch (error_class) {
    case StartErrorClass::transient:
      return "transient";
    case StartErrorClass::node:
      return "node";
    case StartErrorClass::vm:
      return "vm";
  }
  return {};
}

}  // namespace clusterd
