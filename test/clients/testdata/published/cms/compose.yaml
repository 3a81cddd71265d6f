# WordPress with MariaDB. The test saves these files as editors on Windows do, with a byte order mark and CRLF.
x-database: &database
  MYSQL_DATABASE: blog
  MYSQL_PASSWORD: ${DB_PASSWORD}

services:
  wordpress:
    image: ${IMAGE}
    command: >
      tiny
      serve
    restart: on-failure:3
    environment:
      <<: *database
      BLOG_TITLE: Grüße aus dem Café
      WORDPRESS_CONFIG_EXTRA: |
        define('WP_MEMORY_LIMIT', '256M');
        define('FORCE_SSL_ADMIN', true);
    labels:
      - traefik.http.routers.blog.rule=Host(`blog.example.com`)
      - com.example.backup
    ports:
      - "8080:80"
      - 8443:443/udp
    volumes:
      - html:/var/www/html
      - /var/www/cache
      - ./uploads.ini:/usr/local/etc/php/conf.d/uploads.ini:ro
    dns: [192.0.2.53]
    dns_search: example.com
    dns_opt: [use-vc]
    networks: [front, back]
    depends_on: [mariadb]

  mariadb:
    image: ${IMAGE}
    command: tiny sleep
    environment: *database
    cap_add: [SYS_NICE, cap_ipc_lock]
    security_opt: [seccomp:unconfined]
    mem_limit: 512m
    memswap_limit: 1g
    mem_reservation: 64m
    ulimits:
      nproc: 4000
      nofile: {soft: 1000, hard: 1024}
    volumes:
      - db:/var/lib/mysql:rw
    networks:
      back:
        aliases: [mysql]

  phpmyadmin:
    image: ${IMAGE}
    profiles: [debug]

networks:
  front:
  back:
    internal: true

volumes:
  html:
  db:
    name: blog-database
