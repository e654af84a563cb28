# The Debian package: `make deb`. See https://nfpm.goreleaser.com/configuration/.
name: kingbus
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: database
priority: optional
maintainer: kingbus <kingbus@localhost>
description: |
  highly available binlog server for MySQL and MariaDB
  kingbus replicates from one source, stores the binlog in a Raft cluster, and serves
  it to replicas, mysqlbinlog and CDC clients.
depends:
  - passwd
recommends:
  - ca-certificates
contents:
  # What `make install` installs.
  - src: bin/package
    dst: /
    type: tree
  - dst: /etc/kingbus
    type: dir
    file_info:
      mode: 0750
scripts:
  preinstall: packaging/preinstall.sh
  postinstall: packaging/postinstall.sh
  preremove: packaging/preremove.sh
  postremove: packaging/postremove.sh
