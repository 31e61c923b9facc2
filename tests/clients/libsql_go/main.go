// libsql-client-go through database/sql, at the leader and at a follower. Started by test_libraries.py, which sets the addresses in RQ_TOLD.
package main

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"strings"
	"time"

	_ "github.com/tursodatabase/libsql-client-go/libsql"
)

func want(holds bool, what ...any) {
	if !holds {
		panic(fmt.Sprint(what...))
	}
}

func check(err error) { want(err == nil, err) }

func must[T any](value T, err error) T {
	check(err)
	return value
}

type reader interface {
	QueryRow(string, ...any) *sql.Row
}

func wantRows(on reader, count int) {
	var found int
	check(on.QueryRow("SELECT count(*) FROM t").Scan(&found))
	want(found == count, "rows: ", found)
}

// Returns a transaction that has inserted a row.
func begin(db *sql.DB) *sql.Tx {
	tx := must(db.Begin())
	must(tx.Exec("INSERT INTO t(i) VALUES(1)"))
	wantRows(tx, 1)
	wantRows(db, 0)
	return tx
}

func migrations(db *sql.DB) {
	tx := must(db.Begin())
	must(tx.Exec("DROP TABLE IF EXISTS t; CREATE TABLE t(i INTEGER UNIQUE, r REAL, s TEXT, b BLOB)"))
	must(tx.Exec("ALTER TABLE t ADD d DATETIME"))
	check(tx.Commit())
}

func values(db *sql.DB) {
	text, blob, date := "it's 漢字 😀", []byte{0, 1, 254, 255}, time.Date(2024, 2, 29, 1, 2, 3, 0, time.UTC)
	for _, given := range []int64{math.MinInt64, math.MaxInt64} {
		var (
			i    int64
			r    float64
			s    string
			b    []byte
			d    time.Time
			null any
		)
		must(db.Exec("INSERT INTO t VALUES(?,?,?,?,?)", given, 2.5, text, blob, date))
		check(db.QueryRow("SELECT *, ? FROM t WHERE i = ?", nil, given).Scan(&i, &r, &s, &b, &d, &null))
		want(i == given && r == 2.5 && s == text && bytes.Equal(b, blob) && d.Equal(date) && null == nil, i, r, s, b, d, null)
	}
}

func batch(db *sql.DB) {
	_, err := db.Exec("BEGIN; INSERT INTO t(i) VALUES(1); INSERT INTO t(i) VALUES(1); COMMIT")
	want(err != nil && strings.Contains(err.Error(), "UNIQUE"), err)
	wantRows(db, 0)
}

func commit(db *sql.DB) {
	check(begin(db).Commit())
	wantRows(db, 1)
}

func rollback(db *sql.DB) {
	check(begin(db).Rollback())
	wantRows(db, 0)
}

// The second write waits until the node rolls the idle transaction back.
func idleWriter(db *sql.DB) {
	tx := begin(db)
	must(db.Exec("INSERT INTO t(i) VALUES(2)"))
	err := tx.Commit()
	want(err != nil && strings.Contains(err.Error(), "-tx-lock-idle"), err)
	wantRows(db, 1)
	check(must(db.Begin()).Rollback()) // the connection is back in the pool, without a ROLLBACK
}

func droppedConnection(db *sql.DB) {
	tx := begin(db)
	_, err := tx.Exec("INSERT INTO t(s) VALUES('drop_connection')")
	want(err != nil && tx.Commit() != nil, "no error")
	wantRows(db, 0)
}

func longPause(db *sql.DB) {
	tx := begin(db)
	time.Sleep(12 * time.Second)
	check(tx.Commit())
	wantRows(db, 1)
}

// passes reports the failure of a test, so that the others still run.
func passes(db *sql.DB, number int, test func(*sql.DB)) (ok bool) {
	defer func() {
		if !ok {
			fmt.Printf("FAIL test %d: %v\n", number+1, recover())
		}
	}()
	test(db)
	return true
}

func main() {
	var cluster struct{ Proxies map[string]int }
	check(json.Unmarshal([]byte(os.Getenv("RQ_TOLD")), &cluster))
	count, passed := 0, 0
	for _, port := range cluster.Proxies {
		db := must(sql.Open("libsql", fmt.Sprintf("http://127.0.0.1:%d", port)))
		for i, test := range []func(*sql.DB){migrations, values, batch, commit, rollback, idleWriter, droppedConnection, longPause} {
			if passes(db, i, test) {
				passed++
			}
			must(db.Exec("DELETE FROM t"))
			count++
		}
	}
	fmt.Printf("%d of %d calls of a test case passed\n", passed, count)
	want(passed == count, "a test has failed")
}
