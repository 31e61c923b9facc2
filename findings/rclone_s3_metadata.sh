#!/bin/sh
# rclone's S3 server accepts a write whose condition is false, and forgets the metadata of objects when it restarts.
#
# Versions   rclone 1.73.3
# Behaviour  A PUT with If-Match and another ETag gets status 200, where Amazon S3 documents 412. A header x-amz-meta-* is
#            returned until the server restarts; the object itself stays.
# Seen       false condition: 200, metadata before a restart: 1, after it: 0
#
# Needs micromamba, curl and python3. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
server=
trap '[ -z "$server" ] || kill "$server"; rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -q -y -p "$folder/env" -c conda-forge rclone=1.73.3 > /dev/null
mkdir -p data/bucket
address=127.0.0.1:$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')

start() {
    env/bin/rclone serve s3 data --addr "$address" 2> log &
    server=$!
    curl -sf --retry 30 --retry-delay 1 --retry-connrefused -o /dev/null "$address"
}
put() { curl -s -X PUT -H 'Content-Type: text/plain' -H 'x-amz-meta-owner: me' -d text -o /dev/null "$@" "$address/bucket/object"; }
metadata() { curl -sfI "$address/bucket/object" > headers && { grep -ci x-amz-meta-owner headers || true; }; }

start
put
seen="false condition: $(put -H 'If-Match: "0"' -w '%{http_code}'), metadata before a restart: $(metadata)"
kill "$server"
wait "$server" || true
start
seen="$seen, after it: $(metadata)"
echo "$seen"
[ "$seen" = "false condition: 200, metadata before a restart: 1, after it: 0" ]
