services:
  app:
    image: tiny:1
    command: tiny serve
    expose: [80]
    environment: [RELEASE]
    deploy:
      update_config: {monitor: 1s}
