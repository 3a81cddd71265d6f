# Redis with the workers and the scheduler of a queue such as Celery.
services:
  redis:
    image: ${IMAGE}
    command: tiny serve :6379
    sysctls:
      net.core.somaxconn: 1024
    oom_score_adj: 200
    volumes:
      - type: tmpfs
        target: /data
        tmpfs:
          size: 32m
    logging:
      options:
        max-size: 1m

  worker:
    extends:
      file: common.yaml
      service: app
    environment:
      QUEUES: mail,default
    cpus: 1.5
    cpu_shares: 512
    cpuset: "0"
    pids_limit: 100
    depends_on: [redis]
    x-owner: platform team

  beat:
    extends:
      file: common.yaml
      service: app
    tty: true
    stdin_open: true
    ipc: shareable
    device_cgroup_rules: ["c 188:* rmw"]
    logging:
      driver: local
