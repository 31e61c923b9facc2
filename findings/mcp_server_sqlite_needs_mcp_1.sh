#!/bin/sh
# The reference MCP server for SQLite does not start with version 2 of the package mcp, which its requirements allow.
#
# Versions   mcp-server-sqlite 2025.4.25 (the newest release) with mcp 2.4.1
# Behaviour  The server requires mcp>=1.6.0, so pip installs version 2, whose class Server lacks a method that the server calls.
# Seen       AttributeError: 'Server' object has no attribute 'list_resources'
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --no-compile --target . mcp-server-sqlite==2025.4.25 mcp==2.4.1 2>/dev/null

seen=$(PYTHONPATH=. python3 bin/mcp-server-sqlite --db-path t.db </dev/null 2>&1 | tail -n 1)
echo "$seen"
[ "$seen" = "AttributeError: 'Server' object has no attribute 'list_resources'" ]
