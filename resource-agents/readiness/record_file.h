// Reads and writes the use record of a disk file (V19), and finds an overlay that has replaced
// the file. Every call may block on the storage, and acts with the rights of the calling thread.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "clusterd/model/vm/use_record.h"

namespace clusterd::readiness {

// `disk` is a path without symbolic links, and may be missing. Returns an empty record if it has
// none, and nullopt with the cause in errno if that is not known.
[[nodiscard]] std::optional<UseRecord> read_record_file(const std::string& disk);

// Writes the record durably, unless a later one is stored. Follows no link below the directory of
// `disk`. Returns false with the cause in errno.
[[nodiscard]] bool write_record_file(const std::string& disk, const UseRecord& record);

// Returns the path of a qcow2 image beside `disk` that has it as its backing file, and that was
// written after the disk and its record. Skips clusterd's and libvirt's temporary overlays, and
// the files for which `is_declared` returns true. Returns an empty string if there is none, and
// nullopt with the cause in errno if the directory or a file in it cannot be read.
[[nodiscard]] std::optional<std::string> find_newer_overlay(
    const std::string& disk, const std::function<bool(const std::string&)>& is_declared);

}  // namespace clusterd::readiness
