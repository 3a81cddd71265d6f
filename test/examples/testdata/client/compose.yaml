# An application of examples/patroni, with the settings of its README. It logs the ID of each acknowledged write.
name: client
services:
  writer:
    image: ${IMAGE}
    command:
      - sh
      - -c
      - |
        export PGPASSWORD="$$(cat /run/secrets/postgres-password)"
        while :; do
          printf '%s\n' 'INSERT INTO orders DEFAULT VALUES RETURNING id \watch 0.2' | psql -qAt "$$DATABASE_URL"
          sleep 1
        done
    environment:
      DATABASE_URL: postgres://postgres@postgres_primary/postgres?connect_timeout=5&keepalives_idle=10&tcp_user_timeout=20000
    stop_signal: SIGKILL
    networks: [postgres]
    secrets: [postgres-password]
    deploy:
      placement: {constraints: ["node.hostname==${NODE}"]}
networks:
  postgres: {external: true}
secrets:
  postgres-password: {external: true}
