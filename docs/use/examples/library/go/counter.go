// A replicated service: POST /NAME raises a counter, and GET /NAME reads it (docs/use/library.md).
// usage: counter PORT DIRECTORY [flags of rqlited]
package main

// #cgo LDFLAGS: -lrqlite-node
// #include <rqlite_node.h>
import "C"

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/mattn/go-sqlite3"
)

func must(err error) {
	if err != nil && err != http.ErrServerClosed {
		log.Fatal(err)
	}
}

func check(code C.int) {
	if code != C.RQLITE_NODE_OK {
		log.Fatal(C.GoString(C.rqlite_node_error()))
	}
}

func handler(db *sql.DB, query string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var n int64
		var failure sqlite3.Error
		rows, err := db.Query(query, r.PathValue("name"))
		if err == nil {
			for rows.Next() { // a write is on a quorum after its last row
				must(rows.Scan(&n))
			}
			err = rows.Err()
		}
		if err == nil {
			fmt.Fprintln(w, n)
		} else if errors.As(err, &failure) && failure.ExtendedCode == sqlite3.ErrIoErrFsync {
			http.Error(w, "the outcome is unknown", http.StatusGatewayTimeout)
		} else {
			http.Error(w, "nothing was changed", http.StatusServiceUnavailable)
		}
	}
}

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: counter PORT DIRECTORY [flags of rqlited]")
	}
	runtime.LockOSThread() // rqlite_node_error belongs to the thread
	var node C.rqlite_node
	options := make([]*C.char, len(os.Args[3:])+1)
	for i, flag := range os.Args[3:] {
		options[i] = C.CString(flag)
	}
	check(C.rqlite_node_open(C.CString(os.Args[2]), &options[0], nil, &node))
	check(C.rqlite_node_wait_ready(node, 60000))

	loader, err := new(sqlite3.SQLiteDriver).Open(":memory:")
	must(err)
	must(loader.(*sqlite3.SQLiteConn).LoadExtension("librqlite-node.so.1", "rqlite_node_sqlite_init"))
	must(loader.Close())
	db, err := sql.Open("sqlite3", "file:default?vfs=rqlite-node&_txlock=immediate&_busy_timeout=30000")
	must(err)
	_, err = db.Exec("CREATE TABLE IF NOT EXISTS counters(name TEXT PRIMARY KEY, n INTEGER)")
	must(err)

	http.Handle("GET /{name}", handler(db, "SELECT n FROM counters WHERE name = ?"))
	http.Handle("POST /{name}", handler(db,
		"INSERT INTO counters VALUES(?, 1) ON CONFLICT DO UPDATE SET n = n + 1 RETURNING n"))
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	server := http.Server{Addr: "127.0.0.1:" + os.Args[1]}
	go func() { must(server.ListenAndServe()) }()
	<-stop

	must(server.Shutdown(context.Background()))
	must(db.Close())
	check(C.rqlite_node_close(node))
}
