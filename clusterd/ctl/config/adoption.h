// The part of a change that searches for existing VMs of the new names, and asks about them. The
// decisions are in config/identity.h.
#pragma once

#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/config/identity.h"
#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

// Returns the facts, or the failed reply. Sends nothing unless `files` have a VM that needs them.
[[nodiscard]] std::variant<config::IdentityFacts, ControlReply> fetch_identity_facts(
    const Options& options, const Declarations& files, const Configuration& stored,
    const config::IdentityChoices& choices);

// Adds the user's answers to `choices`. Returns false if there is no question or no terminal, or if
// one remains open. It ignores --yes, because either answer can be the wrong one.
[[nodiscard]] bool ask_about_identities(const Options& options,
                                        const std::vector<config::IdentityQuestion>& questions,
                                        config::IdentityChoices& choices);

// Return the options --adopt and --new, which set `target`.
[[nodiscard]] Argument adopt_argument(std::set<std::string>& target);
[[nodiscard]] Argument new_argument(std::set<std::string>& target);

}  // namespace clusterd::ctl
