# Take the learner's copy however old it is: a site that is cut off has no other.
max_stale = "87600h"

template {
  source      = "upstreams.tpl"
  destination = "upstreams.conf"
}

kill_signal = "SIGTERM"
