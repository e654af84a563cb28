# Settings of kingbus. `kingbus serve --help` lists all of them, and
# `kingbus config check /etc/kingbus/kingbus.yaml` checks this file.

data-dir: /var/lib/kingbus

# The address for replicas, mysqlbinlog and CDC clients. 0.0.0.0:3307 accepts other machines.
mysql-listen: 127.0.0.1:3307

# The source, and a file with the password of its account. Only root and the group kingbus may read
# this file. A source on another machine needs TLS, because kingbus pins its key.
#source: mysql://kingbus@db1:3306
#source-password-file: /etc/kingbus/source.pw

# The HTTP API, for the commands and for Prometheus. For other machines, it needs a certificate.
#admin-listen: 0.0.0.0:8307
#admin-tls-cert: /etc/kingbus/admin.pem
#admin-tls-key: /etc/kingbus/admin.key

# A cluster: `kingbus init` and `kingbus join` replace this file. For the way by hand,
# see /usr/share/doc/kingbus/docs/install.md#create-a-cluster.
#node-name: k1
#peer-listen: k1:8407
#initial-cluster: k1=k1:8407,k2=k2:8407,k3=k3:8407
#peer-secret-file: /etc/kingbus/peer-secret   # the same on all nodes; from `kingbus node secret`

# An archive of the binlog, which needs a key: see /usr/share/doc/kingbus/docs/archive.md.
#archive: s3://BUCKET/PREFIX?region=NAME
#archive-identity-file: /etc/kingbus/archive.key   # the same on all nodes; from `kingbus archive key`

# Encrypt the data directory, with a key from `kingbus archive key`: see docs/security.md#encryption-at-rest.
#data-key-file: /mnt/keys/kingbus.key
