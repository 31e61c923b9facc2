// See increment.py.
package main

import (
	"bufio"
	"database/sql"
	"fmt"
	"os"

	_ "modernc.org/sqlite"
)

func check(outcome string, err error) {
	if err != nil {
		fmt.Println(outcome, err)
		os.Exit(0)
	}
}

func main() {
	db, err := sql.Open("sqlite", os.Args[1]+"?_txlock=immediate&_pragma=busy_timeout(60000)")
	check("fail", err)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		tx, err := db.Begin()
		check("fail", err)
		var n int
		check("fail", tx.QueryRow("SELECT n + 1 FROM counter").Scan(&n))
		_, err = tx.Exec("UPDATE counter SET n = ?", n)
		check("fail", err)
		_, err = tx.Exec("INSERT INTO increments VALUES(?, ?)", lines.Text(), n)
		check("fail", err)
		check("unknown", tx.Commit())
		fmt.Println("ok", n)
	}
}
