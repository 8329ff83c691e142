terraform {
  # The address, that of a voter, comes from CONSUL_HTTP_ADDR.
  backend "consul" {
    path = "terraform/shop"
  }
}

variable "colour" {
  type = string
}

resource "terraform_data" "shop" {
  input = var.colour

  # Stands for a change that takes its time.
  provisioner "local-exec" {
    command = "until [ -e finished ]; do sleep 0.2; done"
  }
}

output "colour" {
  value = terraform_data.shop.output
}
