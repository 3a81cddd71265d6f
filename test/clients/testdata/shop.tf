# The provider connects to DOCKER_HOST.
terraform {
  required_providers {
    docker = { source = "kreuzwerker/docker" }
  }
}

variable "image" { type = string }

data "docker_image" "shop" { name = var.image }

resource "docker_network" "shop" { name = "shop" }

resource "docker_volume" "data" { name = "shop-data" }

resource "docker_container" "web" {
  name    = "shop-web"
  image   = data.docker_image.shop.id
  command = ["tiny", "serve"]

  networks_advanced {
    name    = docker_network.shop.name
    aliases = ["web"]
  }
  volumes {
    volume_name    = docker_volume.data.name
    container_path = "/data"
  }
  ports {
    internal = 80
    external = 8088
  }
}

resource "docker_secret" "password" {
  name = "shop-password"
  data = base64encode("s3cret\n")
}

resource "docker_config" "greeting" {
  name = "shop-greeting"
  data = base64encode("hello\n")
}

resource "docker_service" "api" {
  name = "shop-api"

  task_spec {
    container_spec {
      image   = var.image
      command = ["tiny", "serve"]

      secrets {
        secret_id   = docker_secret.password.id
        secret_name = docker_secret.password.name
        file_name   = "password"
      }
      configs {
        config_id   = docker_config.greeting.id
        config_name = docker_config.greeting.name
        file_name   = "/greeting"
      }
    }
  }
  mode {
    replicated { replicas = 2 }
  }
  endpoint_spec {
    ports {
      target_port    = 80
      published_port = 8090
    }
  }
}
