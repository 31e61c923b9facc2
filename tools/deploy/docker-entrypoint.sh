#!/bin/sh
# Entry point of the container: rqlited with addresses that other containers can reach.
#
#   run           rqlited with the values of the environment, or the defaults below
#   -flag …       the same, with these flags; one that is given takes the place of its default
#   anything else is run unchanged
#
#   HTTP_ADDR HTTP_ADV_ADDR RAFT_ADDR RAFT_ADV_ADDR NODE_ID DATA_DIR ENABLE_FK START_DELAY
#   SQLITE_EXTENSIONS CUSTOM_SQLITE_EXTENSIONS_PATH
set -eu

fail() {
    echo "$1" >&2
    exit 1
}

case "${1:-run}" in
run) [ $# -eq 0 ] || shift ;;
-*) ;;
*) exec "$@" ;;
esac

# given <flag>: does the command line contain it, as -flag or -flag=value?
given() {
    flag=$1
    shift
    for argument in "$@"; do
        case "$argument" in "$flag" | "$flag"=*) return 0 ;; esac
    done
    return 1
}

for name in SQLITE_EXTENSIONS CUSTOM_SQLITE_EXTENSIONS_PATH; do
    eval "value=\${$name:-}"
    [ -n "$value" ] || continue
    ! given -extensions-path "$@" || fail "Setting both -extensions-path and $name is not allowed"
done
extensions=
for name in $(echo "${SQLITE_EXTENSIONS:-}" | tr , ' '); do
    [ -f "/opt/extensions/$name.zip" ] || fail "SQLite extension $name does not exist"
    extensions=$extensions,/opt/extensions/$name.zip
done
extensions=$extensions${CUSTOM_SQLITE_EXTENSIONS_PATH:+,$CUSTOM_SQLITE_EXTENSIONS_PATH}

host=$(hostname)
full=$(hostname -f 2>/dev/null || echo "$host")
data=${DATA_DIR:-/rqlite/file/data}

# Behind what was given, then turned round: defaults first.
default() {
    flag=$1 value=$2
    shift 2
    given "$flag" "$@" || printf '%s\n' "$flag=$value"
}
defaults=$(
    default -http-addr "${HTTP_ADDR:-0.0.0.0:4001}" "$@"
    default -http-adv-addr "${HTTP_ADV_ADDR:-$full:4001}" "$@"
    default -raft-addr "${RAFT_ADDR:-0.0.0.0:4002}" "$@"
    default -raft-adv-addr "${RAFT_ADV_ADDR:-$full:4002}" "$@"
    default -node-id "${NODE_ID:-$host}" "$@"
    [ -z "${ENABLE_FK:-}" ] || given -fk "$@" || echo -fk
    [ -z "$extensions" ] || default -extensions-path "${extensions#,}" "$@"
)

# In Kubernetes the name of a new pod resolves only after a delay.
delay=${START_DELAY:-${KUBERNETES_SERVICE_HOST:+5}}
[ -z "$delay" ] || sleep "$delay"

IFS='
'
set -f
# shellcheck disable=SC2086 # one default per line
exec rqlited $defaults "$@" "$data"
