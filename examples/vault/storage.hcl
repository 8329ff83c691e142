# CONSUL_HTTP_ADDR provides the address of a voter.
storage "consul" {
  path             = "vault/"
  consistency_mode = "strong"
  # Holdfast has no catalog.
  disable_registration = "true"
}

disable_mlock = true
