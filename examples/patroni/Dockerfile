# One image for etcd, Patroni and HAProxy. The release of Debian decides the major version of PostgreSQL: 15.
FROM debian:12-slim
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
    curl etcd-server haproxy patroni postgresql python3-etcd \
 && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/* \
 && ln -s /usr/lib/postgresql/*/bin /usr/local/postgresql \
 && install -d -o postgres -g postgres -m 700 /data
ENV PATH=/usr/local/postgresql:/usr/sbin:/usr/bin:/sbin:/bin PGHOST=/tmp
USER postgres
