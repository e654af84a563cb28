---
# ansible-galaxy reads this file when it installs from a clone. For a release, collection.sh writes a manifest instead.
namespace: kingbus
name: cluster
version: 0.11.0
authors: [kingbus]
readme: README.md
description: Set up, patch and repair a kingbus cluster with MySQL or MariaDB
license: [Apache-2.0]
tags: [database]
repository: ""
