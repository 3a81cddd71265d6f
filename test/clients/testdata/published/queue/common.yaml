services:
  app:
    image: ${IMAGE}
    entrypoint: tiny sleep
    command: []
    stop_grace_period: 20s
    environment:
      BROKER_URL: redis://redis:6379/0
      QUEUES: default
