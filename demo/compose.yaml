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
  standby: 1s   # another machine gets a copy of the data this often
  failover: 15s # and takes over when the first one has been silent for this long
