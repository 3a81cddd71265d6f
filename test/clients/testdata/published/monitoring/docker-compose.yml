# Prometheus, an exporter for the machine, one for containers, and Grafana.
version: "3.8"

x-common: &common
  image: ${IMAGE}
  restart: always
  labels: &labels
    org.label-schema.group: monitoring
  networks: [monitor]

services:
  prometheus:
    <<: *common
    container_name: prometheus
    command:
      - tiny
      - serve
      - :9090
    user: "65534"
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./rules:/etc/prometheus/rules:ro
      - type: volume
        source: metrics
        target: /prometheus
        volume:
          nocopy: true
    extra_hosts:
      - host.docker.internal:host-gateway
      - printer=192.0.2.7
    deploy:
      resources:
        limits: {cpus: "0.5", memory: 256M, pids: 200}
        reservations: {memory: 32M}

  node-exporter:
    image: ${IMAGE}
    command: tiny sleep
    network_mode: host
    pid: host
    uts: host
    cap_add: [SYS_TIME]
    volumes:
      - /proc:/host/proc:ro
      - type: bind
        source: /sys
        target: /host/sys
        read_only: true
        bind:
          propagation: rprivate

  cadvisor:
    <<: *common
    command: tiny sleep
    privileged: true
    cgroup: host
    devices:
      - /dev/null:/dev/kmsg
      - /dev/zero:/dev/sensor:r
    healthcheck:
      disable: true

  grafana:
    <<: *common
    command: tiny serve :3000
    hostname: grafana
    labels:
      <<: *labels
      com.example.dashboard: "true"
    environment:
      GF_USERS_ALLOW_SIGN_UP: false
      GF_SERVER_HTTP_PORT: 3000
    configs:
      - source: datasource
        target: /etc/grafana/datasource.yml
    ports:
      - 3000:3000
    links:
      - prometheus:metrics

networks:
  monitor:
    driver: bridge

volumes:
  metrics: {}

configs:
  datasource:
    file: ./datasource.yml
