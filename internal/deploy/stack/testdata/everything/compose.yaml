# Each key of a service that has an effect. The result is in ../everything.json.
name: shop
services:
  web:
    extends: {file: base.yaml, service: base}
    image: example.com/web:1
    pull_policy: always
    platform: linux/arm64
    profiles: [front]
    entrypoint: [/init]
    command: serve --port 80
    user: "1000"
    working_dir: /app
    hostname: web-{{.Task.Slot}}
    init: true
    read_only: true
    tty: true
    stdin_open: true
    stop_signal: SIGQUIT
    stop_grace_period: 1m
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    sysctls: {net.core.somaxconn: 1024}
    ulimits: {nproc: 100, nofile: {soft: 10, hard: 20}}
    dns: 192.0.2.53
    dns_opt: [ndots:1]
    dns_search: example.com
    extra_hosts: [gateway=192.0.2.1]
    group_add: [video]
    oom_score_adj: 5
    isolation: default
    logging: {driver: local, options: {max-size: 1m}}
    environment: {MODE: live, UNSET: null}
    env_file: [{path: web.env, required: true}]
    labels: {team: shop}
    label_file: web.labels
    links: ["db:database"]
    healthcheck:
      {test: probe, disable: false, interval: 5s, timeout: 2s, retries: 4, start_period: 9s, start_interval: 1s}
    depends_on:
      db: {condition: service_healthy, required: true, restart: true}
      migrate: {condition: service_completed_successfully}
    expose: [81]
    attach: false
    develop: {watch: [{path: app, action: rebuild}]}
    ports:
      - 80:80
      - {name: dns, target: 53, published: "5353", protocol: udp, mode: host, host_ip: 127.0.0.1, app_protocol: dns}
    networks:
      default:
      back: {aliases: [www], driver_opts: {a: b}, use_service_name_alias: false}
    secrets: [password, {source: token, target: /etc/token, uid: "1", gid: "2", mode: 0400}]
    configs: [{source: settings, target: /etc/settings, uid: "3", gid: "4", mode: 0440}]
    volumes:
      - ./proxy.conf:/etc/proxy.conf:z
      - ./conf:/etc/conf:ro
      - {type: bind, source: /srv, target: /srv, read_only: true, consistency: cached,
         bind: {propagation: rslave, recursive: disabled, create_host_path: true}}
      - {type: tmpfs, target: /cache, tmpfs: {size: 1m, mode: 0700}}
    tmpfs: ["/run:size=2m,mode=755,uid=5,gid=6,exec"]
    deploy:
      mode: replicated
      replicas: 2
      endpoint_mode: dnsrr
      labels: {skep.rebalance: "1"}
      placement: {constraints: [node.role==worker], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 1}
      restart_policy: {condition: on-failure, delay: 1s, max_attempts: 3, window: 1m}
      update_config: {parallelism: 2, delay: 1s, failure_action: rollback, monitor: 9s, max_failure_ratio: 0.5, order: start-first}
      rollback_config: {parallelism: 0, delay: 2s, failure_action: continue, monitor: 8s, max_failure_ratio: 1, order: stop-first}
      resources:
        limits: {cpus: "0.1", memory: 64m, pids: 50}
        reservations:
          cpus: "0.05"
          memory: 32m
          generic_resources: [{discrete_resource_spec: {kind: fpga, value: 1}}]
          devices: [{driver: cdi, device_ids: [example.com/fpga=0], capabilities: [fpga]}, {capabilities: [gpu], count: 2}]
  db:
    image: postgres:17
    restart: on-failure:5
    scale: 1
    container_name: postgres
    cpus: 1.5
    mem_limit: 1g
    mem_reservation: 512m
    memswap_limit: 2g
    mem_swappiness: 0
    pids_limit: 200
    shm_size: 128m
    cpuset: 0-1
    cpu_shares: 512
    blkio_config: {weight: 300}
    volumes:
      - {type: volume, source: data, target: /data, volume: {nocopy: true, subpath: pg, labels: {a: b}}}
      - /anonymous
  agent:
    image: agent
    network_mode: host
    use_api_socket: true
    privileged: true
    devices: [{source: /dev/null, target: /dev/my null, permissions: r}]
    device_cgroup_rules: ["c 1:3 mr"]
    gpus: [{driver: nvidia, count: all, capabilities: [gpu]}, {driver: cdi, device_ids: [example.com/card=1]}]
    security_opt: ["no-new-privileges:true"]
    userns_mode: host
    cgroup: host
    cgroup_parent: agents
    runtime: runc
    storage_opt: {size: 1g}
    uts: host
    ipc: host
    pid: host
    deploy: {mode: global}
  migrate:
    image: shop
    build:
      context: app
      dockerfile: Dockerfile
      args: {VERSION: "1"}
      target: release
      labels: {built: here}
      tags: [shop:newest]
      network: host
      extra_hosts: [mirror=192.0.2.2]
      shm_size: 1m
      ulimits: {nofile: {soft: 1, hard: 2}}
      cache_from: [shop:cache]
      cache_to: [type=inline]
      no_cache: true
      no_cache_filter: [release]
      pull: true
      isolation: default
      platforms: [linux/amd64]
      additional_contexts: {extra: ./extra}
      secrets: [{source: token, target: key}]
      ssh: [default]
  worker:
    build: {context: app, dockerfile_inline: FROM scratch}
    pre_start: [{command: prepare, per_replica: false}]
jobs:
  nightly:
    image: shop
    triggers: {manual: true, schedule: [{cron: 0 3 * * *, timezone: Europe/Berlin, missed_fires: skip, concurrency: forbid}]}
networks:
  back:
    internal: true
    attachable: true
    driver_opts: {encrypted: ""}
    ipam: {config: [{subnet: 10.9.0.0/24, gateway: 10.9.0.1, ip_range: 10.9.0.128/25}]}
volumes:
  data: {labels: {backup: daily}}
secrets:
  password: {file: password.txt}
  token: {environment: TOKEN}
configs:
  settings: {content: a=1, template_driver: golang}
