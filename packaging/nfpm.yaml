# The packages of skep, for Debian, Ubuntu, Fedora and their relatives: `make packages`.
name: skep
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: admin
maintainer: skep maintainers <root@localhost>
description: |
  Run your Compose file on several machines
  skep manage puts the Docker API in front of many Docker Engines. skep daemon
  beside each engine makes a swarm that runs services.
license: Apache-2.0
recommends:
  - docker.io | docker-ce | moby-engine
  - nftables # a purge removes skep's tables with it
  - restic # for snapshots
  - openssh-client # for snapshots over SFTP
overrides:
  rpm:
    recommends:
      - (docker-ce or moby-engine)
      - restic
      - openssh-clients

contents:
  - {src: "${BUILT}/skep", dst: /usr/bin/skep, expand: true}
  - {src: /usr/bin/skep, dst: /usr/libexec/docker/cli-plugins/docker-skep, type: symlink}
  - {src: "packaging/systemd/*", dst: /usr/lib/systemd/system/}
  - {src: packaging/config/wg-quick.conf, dst: /usr/lib/systemd/system/wg-quick@.service.d/skep.conf}
  - {src: "packaging/firewalld/*", dst: /usr/lib/firewalld/services/}
  - {src: packaging/ufw/skep, dst: /etc/ufw/applications.d/skep, type: "config|noreplace", file_info: {mode: 0644}}
  - {src: packaging/config/daemon.json, dst: /etc/skep/daemon.json, type: "config|noreplace", file_info: {mode: 0640}}
  - {src: packaging/config/manage.json, dst: /etc/skep/manage.json, type: "config|noreplace", file_info: {mode: 0640, group: docker}}
  - {src: "${BUILT}/skep.bash", dst: /usr/share/bash-completion/completions/skep, expand: true}
  - {src: "${BUILT}/_skep", dst: /usr/share/zsh/site-functions/_skep, expand: true}
  - {src: "${BUILT}/skep.fish", dst: /usr/share/fish/vendor_completions.d/skep.fish, expand: true}
  - {src: "${BUILT}/man/*.gz", dst: /usr/share/man/man8/, expand: true}
  - {src: packaging/grafana/skep.json, dst: /usr/share/skep/grafana/skep.json}
  - {src: packaging/prometheus/alerts.yaml, dst: /usr/share/skep/prometheus/alerts.yaml}
  # These four lie as they do in the source tree, so that the links between them work.
  - {src: docs, dst: /usr/share/doc/skep/docs, type: tree}
  - {src: "${BUILT}/examples", dst: /usr/share/doc/skep/examples, type: tree, expand: true}
  - {src: CHANGELOG.md, dst: /usr/share/doc/skep/CHANGELOG.md}
  - {src: SECURITY.md, dst: /usr/share/doc/skep/SECURITY.md}
  - {src: LICENSE, dst: /usr/share/doc/skep/copyright}
  - {src: "${BUILT}/THIRD-PARTY-LICENSES", dst: /usr/share/doc/skep/THIRD-PARTY-LICENSES, expand: true}

scripts:
  preinstall: packaging/scripts/preinstall.sh
  postinstall: packaging/scripts/postinstall.sh
  preremove: packaging/scripts/preremove.sh
  postremove: packaging/scripts/postremove.sh
