# compose.yaml adds each server's name, its addresses and the passwords.
scope: postgres
etcd3:
  hosts: [etcd1:2379, etcd2:2379, etcd3:2379]
restapi:
  listen: 0.0.0.0:8008

bootstrap: # counts only for a new cluster; later, use patronictl edit-config
  initdb: [data-checksums, {encoding: UTF8}, {locale: C.UTF-8}]
  dcs:
    synchronous_mode: true # a commit waits for a second server, and only that one may take over
    synchronous_mode_strict: true # without a second server, commits wait
    failsafe_mode: true # without etcd, the primary goes on as long as it reaches both other servers
    postgresql:
      use_pg_rewind: true # lets a former primary return as a replica

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/postgres
  pgpass: /tmp/pgpass
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  parameters:
    unix_socket_directories: /tmp
  pg_hba:
    - local all all peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
