# The address, that of a voter, comes from CONSUL_HTTP_ADDR.
storage "consul" {
  path             = "vault/"
  consistency_mode = "strong"
  # Holdfast has no catalog.
  disable_registration = "true"
}

disable_mlock = true
