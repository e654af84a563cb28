apiVersion: v2
name: kingbus
description: A highly available binlog server for MySQL and MariaDB
type: application
version: 1.11.0
appVersion: "0.11.0"
