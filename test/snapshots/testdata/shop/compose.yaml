services:
  web:
    image: tiny:1
    command: tiny show /named/row /anonymous/row /path/row /run/secrets/token /settings
    stop_signal: ${SIGNAL:-SIGTERM}
    stop_grace_period: 10m
    environment: [RELEASE]
    ports: ["8080:80"]
    volumes: ["named:/named", /anonymous, "./data:/path", "cache:/cache"]
    secrets: [token]
    configs: [settings]
    labels: {traefik.enable: "true"}
    deploy:
      labels: {traefik.http.routers.shop.rule: "Host(`shop.example`)"}
  invoices:
    image: tiny:1
    command: tiny echo sent
    deploy:
      mode: replicated-job
      labels: {skep.schedule: "@every 24h"}
  added:
    image: tiny:1
    profiles: [later]
    scale: 0
volumes:
  named:
  cache:
    labels: {skep.snapshot: "false"}
secrets:
  token: {environment: TOKEN}
configs:
  settings: {content: "settings-$RELEASE"}
