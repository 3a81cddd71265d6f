name: shop
services:
  web:
    image: shop:1
    command: /web
    ports: ["8080:80"]
    volumes: ["uploads:/uploads"]
  db:
    image: shop:1
    command: /start
    environment: {TZ: GMT, POSTGRES_INITDB_ARGS: --data-checksums}
    stop_signal: SIGINT # the fast shutdown, as in the official image
    # With this mode, a client knows which machine's database answers.
    ports: [{target: 5432, published: 5432, mode: host}]
    volumes: ["rows:/data"]
volumes:
  rows:
  uploads:
