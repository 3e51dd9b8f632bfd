// Keeps the digests of the queries of URLs from clients. Such a digest is part of the identity of a
// disk (model/config/disk_identity.h), and would confirm a guess of the access token in the query.
#pragma once

#include <string>
#include <vector>

#include "clusterd/base/notice.h"

namespace clusterd {

// Overwrites each one with asterisks. The size stays the same, so JSON and encodings stay valid.
void hide_query_digests(std::string& text);
// Does the same in the arguments of notices.
void hide_query_digests(std::vector<Notice>& notices);

}  // namespace clusterd
