# docker stack deploy accepts this file too.
services:
  api:
    image: 10.99.0.1:5000/api:1
    command: tiny serve
    environment:
      MODE: production
      LEVEL: "3"
    labels:
      team: shop
    secrets: [password]
    configs:
      - source: greeting
        target: /greeting
    ports:
      - target: 80
        published: 8081
        mode: ${PORT_MODE:-ingress}
    volumes:
      - /etc/hosts:/node/hosts:ro
    networks: [default, back]
    healthcheck:
      test: [CMD, tiny, get, "http://localhost/"]
      interval: 2s
      timeout: 30s
    deploy:
      resources:
        limits: {cpus: "0.7", memory: 64M}
        reservations: {cpus: "0.1", memory: 16M}
      update_config:
        monitor: 1s

  store:
    image: 10.99.0.1:5000/store:1
    command: tiny sleep
    volumes:
      - data:/data
    networks: [back]
    deploy:
      restart_policy:
        condition: on-failure

networks:
  back:
    internal: true

volumes:
  data:

secrets:
  password:
    file: password.txt

configs:
  greeting:
    file: greeting.txt
