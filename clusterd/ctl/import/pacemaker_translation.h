// Translates a CIB into declarations. Each function records in the Cib what it leaves out.
#pragma once

#include "clusterd/ctl/import/pacemaker_cib.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd::ctl::pacemaker {

struct Translation {
  Declarations declarations;
  ClusterSettings cluster;
  // The content of each secret file, by its name. It is empty if the CIB does not contain it.
  std::map<std::string, std::string> secrets;
};

// Returns a valid name that resembles `id` and is not a key of `taken`.
template <class Map>
[[nodiscard]] std::string unused_name(std::string id, const Map& taken) {
  for (char& c : id) {
    if (std::isalnum(static_cast<unsigned char>(c)) == 0 && c != '.' && c != '_') c = '-';
  }
  if (id.empty() || std::isalnum(static_cast<unsigned char>(id[0])) == 0) id = "x" + id;
  id = id.substr(0, 56);
  std::string name = id;
  for (int number = 2; taken.contains(name); ++number) name = id + "-" + std::to_string(number);
  return name;
}

// Moves the credentials among the parameters into `out.secrets`. Returns the path that each of
// these parameters has on the nodes.
[[nodiscard]] std::map<std::string, std::string> extract_secrets(Cib& cib, Primitive& primitive,
                                                                 Translation& out);

// Adds the fence devices, and the fencing levels of the nodes, which must be declared in `out`.
// Runs the `metadata` action of each fence agent. Call it before translate_vms().
void translate_fencing(Cib& cib, Translation& out);

// Adds the VMs and the OCF resources that they need. The domain XML of a VM is read from
// `domains`/ID.xml, from the file in `domains` that is named like its `config`, or from `config`.
// Appends to `errors` if it is missing or invalid. `domains` may be empty. Also adds the mirrors,
// for which it needs the output of `drbdadm dump-xml` in `drbd`.
void translate_vms(Cib& cib, const std::string& domains, const std::string& drbd, Translation& out,
                   config::ConfigErrors& errors);

}  // namespace clusterd::ctl::pacemaker
