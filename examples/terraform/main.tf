# Start adapter.py first. The path names the state.
terraform {
  backend "http" {
    address        = "http://127.0.0.1:8600/demo"
    lock_address   = "http://127.0.0.1:8600/demo"
    unlock_address = "http://127.0.0.1:8600/demo"
  }
}

resource "terraform_data" "greeting" {
  input = "hello"
}

output "greeting" {
  value = terraform_data.greeting.output
}
