# One node, and an application whose database /data/app.db is on it (../mount.md). Replace sqlite3 by your program.
services:
  rqlite:
    image: rqlited:1.4.0 # built by tools/package
    hostname: rqlite
    command: [-on-disk]
    volumes: ["node:/rqlite/file"]
  app:
    image: app-with-mount
    build:
      dockerfile_inline: |
        FROM debian:12-slim
        RUN apt-get update && apt-get install -y --no-install-recommends fuse3 sqlite3
        COPY --from=rqlited:1.4.0 /bin/rqlite /usr/bin/
    entrypoint: ["rqlite", "mount", "--url", "http://rqlite:4001", "--single", "app", "/data", "--"]
    command: ["sqlite3", "-cmd", ".timeout 5000", "/data/app.db", "CREATE TABLE IF NOT EXISTS pets(name)"]
    depends_on: [rqlite]
    restart: on-failure
    devices: [/dev/fuse]
    cap_add: [SYS_ADMIN]
    security_opt: ["apparmor:unconfined"]
    volumes: ["app:/data"] # the replica and the local files; one volume for each container
volumes:
  node:
  app:
