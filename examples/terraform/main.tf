terraform {
  # CONSUL_HTTP_ADDR provides the address of a voter.
  backend "consul" {
    path = "terraform/shop"
  }
}

variable "colour" {
  type = string
}

resource "terraform_data" "shop" {
  input = var.colour

  # Simulates a slow change.
  provisioner "local-exec" {
    command = "until [ -e finished ]; do sleep 0.2; done"
  }
}

output "colour" {
  value = terraform_data.shop.output
}
