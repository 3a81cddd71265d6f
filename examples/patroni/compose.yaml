name: postgres
services:
  etcd: # holds the lock that makes one server the primary
    build: .
    image: patroni
    pull_policy: build
    hostname: etcd{{.Task.Slot}}
    command: etcd
    environment:
      ETCD_NAME: etcd{{.Task.Slot}}
      ETCD_DATA_DIR: /data/etcd
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd{{.Task.Slot}}:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd{{.Task.Slot}}:2379
      ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    networks: [cluster]
    volumes: ["etcd:/data"]
    healthcheck: {test: "curl -fsS http://127.0.0.1:2379/health", interval: 10s, retries: 6}
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}

  patroni: # runs PostgreSQL
    image: patroni
    hostname: patroni{{.Task.Slot}}
    command:
      - sh
      - -ec
      - |
        export PATRONI_SUPERUSER_PASSWORD="$$(cat /run/secrets/postgres-password)"
        export PATRONI_REPLICATION_PASSWORD="$$(cat /run/secrets/postgres-replication-password)"
        exec patroni /etc/patroni.yaml
    environment:
      PATRONI_NAME: patroni{{.Task.Slot}}
      PATRONI_RESTAPI_CONNECT_ADDRESS: patroni{{.Task.Slot}}:8008
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: patroni{{.Task.Slot}}:5432
      PATRONICTL_CONFIG_FILE: /etc/patroni.yaml
    networks: [cluster]
    secrets: [postgres-password, postgres-replication-password]
    volumes: ["data:/data", "./patroni.yaml:/etc/patroni.yaml:ro"]
    shm_size: 256m
    stop_grace_period: 1m
    healthcheck: {test: "curl -fsS http://127.0.0.1:8008/readiness", interval: 10s, retries: 6}
    depends_on: [etcd]
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}

  primary: # forwards connections to whichever server is the primary
    image: patroni
    command: haproxy -W -db -f /etc/haproxy.cfg
    expose: [5432]
    networks: [cluster, clients]
    volumes: ["./haproxy.cfg:/etc/haproxy.cfg:ro"]
    deploy:
      replicas: 2

networks:
  cluster: {internal: true} # etcd and Patroni's API ask for no password, so applications stay out of this one
  clients: {name: postgres, attachable: true}
volumes: # each replica has its own, and stays on the machine that has it
  etcd: {name: "postgres_etcd-{{.Task.Slot}}"}
  data: {name: "postgres_data-{{.Task.Slot}}"}
secrets:
  postgres-password: {external: true}
  postgres-replication-password: {external: true}
x-skep:
  data: spread # these programs replicate their data themselves
