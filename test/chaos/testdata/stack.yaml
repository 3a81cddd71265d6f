version: "3.8"
services:
  web:
    image: shop:1
    command: /app web
    ports: ["8080:80"]
    networks: [back]
    healthcheck: {test: [CMD, /app, check], interval: 3s, timeout: 10s, start_period: 20s}
    deploy:
      replicas: 3
      update_config: {order: start-first, monitor: 1s}
      restart_policy: {delay: 1s}
  db:
    image: shop:1
    command: /app once db /start
    environment: {TZ: GMT}
    stop_signal: SIGINT # the fast shutdown, as in the official image
    volumes: ["rows:/data", "${JOURNAL}:/journal"]
    networks: [back]
    deploy:
      restart_policy: {delay: 1s}
  agent:
    image: shop:1
    command: /app web
    networks: [back]
    deploy:
      mode: global
      restart_policy: {delay: 1s}
  job:
    image: shop:1
    entrypoint: [/bin/sh, -c, "exec /app job $$TASK"]
    environment: {TASK: "{{.Task.Name}}"}
    volumes: ["${JOURNAL}:/journal"]
    networks: [back]
    deploy:
      mode: replicated-job
      labels: {skep.schedule: "* * * * *"}
networks:
  back:
    driver: overlay
    attachable: true
    driver_opts: {encrypted: ""}
    ipam: {config: [{subnet: 10.20.0.0/24}]}
volumes:
  rows:
