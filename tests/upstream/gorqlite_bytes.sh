#!/bin/sh
# gorqlite stores a []byte argument as base64 text, not as a BLOB, and reads a BLOB as base64 text.
#
# Seen with  github.com/rqlite/gorqlite v0.0.0-20261020015727-7224ce2bd419
# Behaviour  The argument []byte{0, 255} is sent as the JSON string "AP8=", which rqlite's API stores as TEXT of 4 characters.
#            Scan into a []byte copies the characters of the answer, so that a column of BLOBs gives base64 too. Written and read by
#            gorqlite, bytes are therefore not the same afterwards, and there is no error.
#            What works: the argument "x'00ff'", and encoding/base64 after Scan.
# Seen       sent [["INSERT INTO t VALUES(?)","AP8="]], scanned "AP8="
# Workaround docs/reference/clients.md, tests/clients/go/main.go
#
# No rqlite server takes part: an HTTP server in the program prints the request and answers as the API's documentation says.
# Needs go and the Go module proxy. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

cat > main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/rqlite/gorqlite"
)

func main() {
	var sent string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/db/query") {
			fmt.Fprint(w, `{"results":[{"columns":["b"],"types":["blob"],"values":[["AP8="]]}]}`)
			return
		}
		body, _ := io.ReadAll(r.Body)
		sent = strings.TrimSpace(string(body))
		fmt.Fprint(w, `{"results":[{"last_insert_id":1,"rows_affected":1}]}`)
	}))
	db, err := gorqlite.Open(server.URL + "/?disableClusterDiscovery=true")
	if err != nil {
		panic(err)
	}
	_, err = db.WriteOneParameterized(gorqlite.ParameterizedStatement{
		Query: "INSERT INTO t VALUES(?)", Arguments: []any{[]byte{0, 255}}})
	if err != nil {
		panic(err)
	}
	rows, err := db.QueryOne("SELECT b FROM t")
	if err != nil || !rows.Next() {
		panic(err)
	}
	var scanned []byte
	if err = rows.Scan(&scanned); err != nil {
		panic(err)
	}
	fmt.Printf("sent %s, scanned %q\n", sent, scanned)
	if sent != `[["INSERT INTO t VALUES(?)","AP8="]]` || string(scanned) != "AP8=" {
		os.Exit(1)
	}
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/rqlite/gorqlite@latest
go run .
