services:
  app:
    image: tiny:1
    command: tiny cat /missing
    # So it is never ready, and no task comes and goes while a command looks at it.
    healthcheck: {test: [CMD, tiny, exit, "1"]}
    restart: "no"
    environment: [RELEASE]
    volumes: ["data:/data"]
    deploy:
      labels: {skep.standby: 1h}
volumes:
  data:
