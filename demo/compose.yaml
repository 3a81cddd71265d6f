name: guestbook
services:
  web:
    build: hello
    environment: {GUESTBOOK: /data/entries}
    ports: ["8080:80"]
    volumes: ["data:/data"]
volumes:
  data:
x-skep:
  standby: 10s   # another machine gets a copy of the data this often
  failover: auto # and takes over when the first one is lost
