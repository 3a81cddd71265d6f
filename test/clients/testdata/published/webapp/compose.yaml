# A web framework with its database, as in the guides for Django and Rails.
x-logging: &logging
  driver: json-file
  options:
    max-size: 10m
    max-file: "3"

services:
  web:
    image: ${IMAGE}
    entrypoint: [tiny]
    command: serve :8000
    user: "1000:1000"
    group_add: ["33"]
    working_dir: /tmp
    init: true
    read_only: true
    restart: unless-stopped
    env_file:
      - app.env
      - path: local.env
        required: false
    environment:
      DATABASE_URL: postgres://${DB_USER}:${DB_PASSWORD:?set it in .env}@db/app
      DEBUG: ${APP_DEBUG:-false}
      PRICE: $$5
      EMPTY: ""
      DB_USER:
    ports:
      - 127.0.0.1:8000:8000
    tmpfs:
      - /tmp
      - /run/app:size=16m,mode=1777
    volumes:
      - static:/srv/static:ro
    secrets:
      - key
    cap_drop: [ALL]
    security_opt:
      - no-new-privileges:true
    logging: *logging
    depends_on:
      db:
        condition: service_healthy

  db:
    image: ${IMAGE}
    command: [tiny, serve, ":5432"]
    shm_size: 128mb
    stop_signal: SIGINT
    stop_grace_period: 1m30s
    environment:
      - POSTGRES_USER=${DB_USER}
      - POSTGRES_PASSWORD_FILE=/run/secrets/db-password
    secrets:
      - source: key
        target: db-password
    expose: [5432]
    volumes:
      - db-data:/var/lib/postgresql/data
    healthcheck:
      test: [CMD, tiny, get, "http://localhost:5432/"]
      interval: 10s
      timeout: 25s
      retries: 5
      start_period: 2m
      start_interval: 1s
    logging: *logging

volumes:
  db-data:
  static:

secrets:
  key:
    file: ./key.txt
