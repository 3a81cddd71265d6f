services:
  app:
    image: tiny:1
    command: tiny serve
    expose: [80]
    environment: [RELEASE]
    volumes: ["data:/data"]
    deploy:
      update_config: {monitor: 1s}
volumes:
  data: {external: true, name: $VOLUME}
