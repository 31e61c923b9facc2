// A client of test_repeating.py, which describes the dialogue, and appends the function transact. Argument: URL.
package main

import (
	"bufio"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	_ "github.com/tursodatabase/libsql-client-go/libsql"
)

var lines = bufio.NewScanner(os.Stdin)

func report(event string) {
	fmt.Println(event)
	if !lines.Scan() {
		os.Exit(0)
	}
}

func work(tx *sql.Tx) error {
	var n int
	if err := tx.QueryRow("SELECT n FROM counter").Scan(&n); err != nil {
		return err
	}
	for _, event := range []string{"first", "second"} {
		if _, err := tx.Exec("INSERT INTO seen(n) VALUES(?)", n); err != nil {
			return err
		}
		report(event)
	}
	return nil
}

func main() {
	db, err := sql.Open("libsql", os.Args[1])
	if err != nil {
		panic(err)
	}
	db.SetMaxOpenConns(1)
	report("ready")
	for {
		if err := transact(db, work); err != nil {
			report(fmt.Sprintf("failed: %q", err))
		} else {
			report("committed")
		}
	}
}
