# Accept the learner's replica at any age, because a site that is cut off has no other source.
max_stale = "87600h"

template {
  source      = "upstreams.tpl"
  destination = "upstreams.conf"
}

kill_signal = "SIGTERM"
