version: "3.8"
services:
  book:
    image: shop:1
    command: /app ledger
    ports: [{target: 80, published: 8081, mode: host}]
    volumes: ["entries:/data"]
    deploy:
      labels: {skep.standby: 5s, skep.failover: auto}
      restart_policy: {delay: 1s}
volumes:
  entries:
