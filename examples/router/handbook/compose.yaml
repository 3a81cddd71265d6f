name: handbook
services:
  web:
    image: caddy:2
    command: caddy file-server --root /srv
    expose: [80] # a task is ready when this port is open
    networks: [edge]
    volumes: ["./public:/srv:ro"]
    deploy:
      replicas: 2
      labels: # the names of Traefik's routers and services must be unique across all stacks
        - traefik.enable=true
        - traefik.http.routers.handbook.rule=Host(`handbook.${DOMAIN:?set it to your domain}`)
        - traefik.http.services.handbook.loadbalancer.server.port=80
networks:
  edge: {external: true}
