# The site of docs/start/tutorial.md. It needs SITE and DB_PASSWORD in a file .env beside this one.
name: shop
x-skep:
  standby: 1m
  failover: auto
services:
  caddy:
    image: caddy:2
    command: caddy reverse-proxy --from ${SITE:?} --to web:8080
    ports: ["80:80", "443:443"]
    volumes: ["certificates:/data"]
  web:
    build: web
    init: true
    tmpfs: /var/lib/postgresql/data # replaces the volume of its base image, which would be data of each replica
    networks: [default, back]
    secrets: [db-password]
    healthcheck: {test: "busybox wget -qO- http://127.0.0.1:8080/health", interval: 5s}
    deploy: {replicas: 3}
    depends_on: {db: {condition: service_healthy}}
  db:
    image: postgres:17
    environment: [POSTGRES_PASSWORD_FILE=/run/secrets/db-password]
    networks: [back]
    secrets: [db-password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: "pg_isready -U postgres -h 127.0.0.1", interval: 2s, retries: 15, start_period: 2m}
networks:
  back: # Caddy faces the internet, and does not reach the database
volumes:
  certificates:
  data:
secrets:
  db-password: {environment: DB_PASSWORD}
