# The mirrors of clusterd. DRBD finds their fence-peer handlers through this file.
include "/run/clusterd/mirrors/*.res";
