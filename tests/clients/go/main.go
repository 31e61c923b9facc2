// gorqlite as an application uses it. Started by test_libraries.py, which sets the addresses of the nodes in RQ_TOLD.
package main

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"time"

	"github.com/rqlite/gorqlite"
)

var calls int

// check ends the program if got is not want. Each call of the library is followed by one.
func check(what string, err error, got, want any) {
	calls++
	if err != nil || fmt.Sprintf("%#v", got) != fmt.Sprintf("%#v", want) {
		fmt.Printf("FAIL %s: error %v, got %#v, want %#v\n", what, err, got, want)
		os.Exit(1)
	}
}

func main() {
	var clusterInfo struct {
		Leader    int
		Followers []int
		Guarded   int
		User      string
		Password  string
	}
	check("RQ_TOLD", json.Unmarshal([]byte(os.Getenv("RQ_TOLD")), &clusterInfo), nil, nil)

	db, err := gorqlite.Open(fmt.Sprintf("http://localhost:%d/", clusterInfo.Followers[0]))
	check("open", err, db != nil, true)
	leader, err := db.Leader()
	check("leader", err, leader, fmt.Sprintf("localhost:%d", clusterInfo.Leader))
	peers, err := db.Peers()
	check("peers", err, len(peers), 3)

	_, err = db.WriteOne("CREATE TABLE pets(id INTEGER PRIMARY KEY, name TEXT, kg REAL, born TIMESTAMP, photo BLOB)")
	check("create", err, nil, nil)
	born := time.Date(2026, 2, 3, 4, 5, 6, 0, time.UTC)
	written, err := db.WriteOneParameterized(gorqlite.ParameterizedStatement{
		Query: "INSERT INTO pets(name, kg, born, photo) VALUES(?, ?, ?, ?)", Arguments: []any{"rex", 12.5, born, "x'00ff'"}})
	check("insert", err, [2]int64{written.LastInsertID, written.RowsAffected}, [2]int64{1, 1})
	results, err := db.Write([]string{"INSERT INTO pets(name) VALUES('tom')", "UPDATE pets SET kg=4 WHERE name='tom'"})
	check("several", err, results[0].LastInsertID+results[1].RowsAffected, int64(3))

	rows, err := db.QueryOneParameterized(gorqlite.ParameterizedStatement{
		Query: "SELECT id, name, kg, born, photo FROM pets WHERE id=?", Arguments: []any{1}})
	check("query", err, rows.Next(), true)
	var id int64
	var name string
	var kg float64
	var at time.Time
	var photo string // gorqlite neither encodes nor decodes bytes (tests/upstream/gorqlite_bytes.sh)
	check("scan", rows.Scan(&id, &name, &kg, &at, &photo), []any{id, name, kg, at.Equal(born), photo},
		[]any{int64(1), "rex", 12.5, true, "AP8="})

	for _, name := range []string{"none", "weak", "linearizable", "strong"} {
		level, err := gorqlite.ParseConsistencyLevel(name)
		check(name, err, db.SetConsistencyLevel(level), nil)
		rows, err = db.QueryOne("SELECT count(*) FROM pets")
		check("rows", err, rows.Next(), true)
		check("count", rows.Scan(&id), id, int64(2))
	}
	_, err = db.Write([]string{"INSERT INTO pets(id) VALUES(8)", "INSERT INTO pets(id) VALUES(1)"})
	check("a transaction that fails", nil, err != nil, true)
	rows, _ = db.QueryOne("SELECT count(*) FROM pets")
	rows.Next()
	check("rolled back", rows.Scan(&id), id, int64(2))
	rows, err = db.QueryOne("PRAGMA table_info(pets)")
	check("table_info", err, rows.NumRows(), int64(5))
	_, err = db.QueryOne("SELECT * FROM nowhere")
	check("no such table", nil, err != nil, true)

	known, err := gorqlite.Open(fmt.Sprintf("http://%s@localhost:%d/", url.UserPassword(clusterInfo.User, clusterInfo.Password), clusterInfo.Guarded))
	check("open with credentials", err, known != nil, true)
	_, err = known.WriteOne("CREATE TABLE secret(n)")
	check("write with credentials", err, nil, nil)
	fmt.Printf("1 tests, 0 failed, %d calls of gorqlite\n", calls)
}
