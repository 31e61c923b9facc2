// goose and golang-migrate through libsql-client-go, including the failures that docs/reference/clients.md describes.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"strings"
	"testing/fstest"
	"time"

	"github.com/golang-migrate/migrate/v4"
	"github.com/golang-migrate/migrate/v4/database/sqlite3"
	"github.com/golang-migrate/migrate/v4/source/iofs"
	"github.com/pressly/goose/v3"
	_ "github.com/tursodatabase/libsql-client-go/libsql"
)

func passes(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	passes(err)
	return value
}

func fails(err error, text string) {
	if err == nil || !strings.Contains(err.Error(), text) {
		log.Panicf("%v instead of %q", err, text)
	}
}

// Returns a transaction that creates a table with one row.
func transaction(table string) string {
	return fmt.Sprintf("BEGIN;\nCREATE TABLE %s(v);\nINSERT INTO %[1]s VALUES(1);\nCOMMIT;\n", table)
}

func readRow(db *sql.DB, table string) error {
	return db.QueryRow("SELECT v FROM " + table).Scan(new(int))
}

func runGoose(http, socket *sql.DB) {
	const own = "-- +goose NO TRANSACTION\n"
	files := fstest.MapFS{}
	set := func(version int, text string) {
		files[fmt.Sprintf("%d_step.sql", version)] = &fstest.MapFile{Data: []byte("-- +goose Up\n" + text)}
	}
	provide := func(db *sql.DB) error {
		_, err := must(goose.NewProvider(goose.DialectTurso, db, files)).Up(context.Background())
		return err
	}
	goose.SetBaseFS(files)
	passes(goose.SetDialect("turso"))

	set(1, "CREATE TABLE plain(v);\nINSERT INTO plain VALUES(1);\n")
	passes(goose.Up(http, "."))
	passes(goose.Status(http, "."))

	// The driver closes its stream whenever the connection is taken from the pool.
	set(2, own+transaction("pooled"))
	fails(goose.Up(http, "."), "no transaction is active")
	set(2, own+"-- +goose StatementBegin\n"+transaction("block")+"-- +goose StatementEnd\n")
	passes(goose.Up(http, "."))
	set(3, own+transaction("provided"))
	passes(provide(http))
	set(4, own+transaction("socket"))
	passes(goose.Up(socket, "."))

	// Over a WebSocket the driver returns timestamps as strings.
	fails(goose.Status(socket, "."), "type string into type *time.Time")
	fails(provide(socket), "already exists")

	for _, table := range []string{"plain", "pooled", "block", "provided", "socket"} {
		passes(readRow(http, table))
	}
}

func runMigrate(db *sql.DB) {
	files := fstest.MapFS{
		"1_plain.up.sql": {Data: []byte("CREATE TABLE wrapped(v); INSERT INTO wrapped VALUES(1);")},
		"2_own.up.sql":   {Data: []byte(transaction("own"))},
	}
	open := func(config sqlite3.Config) *migrate.Migrate {
		return must(migrate.NewWithInstance("iofs", must(iofs.New(files, ".")), "libsql", must(sqlite3.WithInstance(db, &config))))
	}
	err := open(sqlite3.Config{}).Up()
	fails(err, "within a transaction")
	fails(err, "no transaction is active")
	fails(readRow(db, "own"), "no such table")

	unwrapped := open(sqlite3.Config{NoTxWrap: true})
	passes(unwrapped.Force(1))
	passes(unwrapped.Up())
	passes(readRow(db, "wrapped"))
	passes(readRow(db, "own"))
}

func main() {
	url := os.Getenv("DATABASE_URL")
	db := must(sql.Open("libsql", url))
	runGoose(db, must(sql.Open("libsql", strings.Replace(url, "http", "ws", 1))))
	runMigrate(db)

	fmt.Println("kill the leader")
	must(fmt.Scanln(new(string)))
	for attempt := 1; ; attempt++ {
		if err := readRow(db, "own"); err == nil || attempt == 100 {
			passes(err)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}
