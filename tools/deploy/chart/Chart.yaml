apiVersion: v2
name: rqlited
description: SQLite, replicated by Raft, with TLS, users and continuous backups
type: application
version: 1.4.0 # both versions are that of the file VERSION
appVersion: 1.4.0
kubeVersion: ">=1.30.0-0" # for minDomains
