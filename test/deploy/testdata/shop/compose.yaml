name: shop

x-postgres: &postgres
  image: postgres:debian
  environment:
    TZ: GMT
    PGUSER: postgres
  deploy:
    placement:
      constraints: [node.hostname==n2]

services:
  db:
    <<: *postgres
    command: /start
    stop_signal: SIGINT
    volumes:
      - data:/data
    healthcheck:
      test: [CMD, "${POSTGRES_DIR}/psql", -h, 127.0.0.1, -c, select 1]
      start_period: 5m
      start_interval: 1s

  migrate:
    <<: *postgres
    command: ${POSTGRES_DIR}/psql -h db -v ON_ERROR_STOP=1 -f /migration.sql
    volumes:
      - ./migration.sql:/migration.sql:ro
    depends_on:
      db:
        condition: service_healthy

  cache:
    image: tiny:1
    command: tiny serve
    environment:
      SIZE: ${CACHE_SIZE}
    ports:
      - 127.0.0.1:8099:80

  web:
    build: web
    expose: [80] # the image exposes no port
    secrets: [password]
    deploy:
      replicas: 2
    depends_on:
      cache:
        condition: service_started
      migrate:
        condition: service_completed_successfully

  proxy:
    image: tiny:1
    command: tiny proxy /etc/upstream
    volumes:
      - ./upstream:/etc/upstream:ro
    ports:
      - ${PORT}:80
    depends_on: [web]

volumes:
  data:

secrets:
  password:
    file: password.txt
