services:
  web:
    image: tiny:1
    command: tiny show /named/row
    volumes: ["named:/named"]
    cap_add: [NET_ADMIN] # more than a deployer may have
    deploy:
      placement: {constraints: [node.hostname==n3]}
volumes:
  named:
