"""What /db/import makes of files as people save them (import.md)."""
import gzip
import json
import pathlib
import urllib.parse

import pytest

from harness import until

TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, first_name TEXT, amount REAL)"
CLEAN = "id,first_name,amount\n1,Müller,1.5\n2,Bo,\n3,Cy,100\n"
ROWS = [[1, "Müller", 1.5], [2, "Bo", None], [3, "Cy", 100.0]]
OBJECTS = [dict(zip(("id", "first_name", "amount"), row, strict=True)) for row in ROWS]
LINES = "".join(json.dumps(o, ensure_ascii=False) + "\n" for o in OBJECTS)

# (name, content, options)
SAME_ROWS = [
    ("clean", CLEAN, {}),
    ("Excel, CSV UTF-8", "\ufeff" + CLEAN.replace("\n", "\r\n"), {}),
    ("Excel in Germany", "id;first_name;amount\r\n1;Müller;1,5\r\n2;Bo;\r\n3;Cy;100\r\n".encode("cp1252"), {"encoding": "windows-1252", "decimal": "comma"}),
    ("Excel, Unicode text", CLEAN.replace(",", "\t").replace("\n", "\r\n").encode("utf-16"), {"name": "x.txt"}),
    ("Excel, a title and unused cells", "Customers,,,\n,,,\n" + CLEAN.replace("\n", ",\n") + ",,,\n,,,\n", {}),
    ("Excel, sep", "sep=;\r\n" + CLEAN.replace(",", ";"), {}),
    ("LibreOffice, all text quoted", '"id","first_name","amount"\n1,"Müller",1.5\n2,"Bo",\n3,"Cy",100\n', {}),
    ("all quoted", '"id","first_name","amount"\n"1","Müller","1.5"\n"","",""\n"2","Bo",""\n"3","Cy","100"\n', {}),
    ("big endian", ("\ufeff" + CLEAN).encode("utf-16-be"), {"encoding": "windows-1252"}),
    ("old Mac", CLEAN.replace("\n", "\r"), {}),
    ("no last line end", CLEAN.rstrip(), {}),
    ("tabs", CLEAN.replace(",", "\t"), {"name": "X.TSV"}),
    ("bars", CLEAN.replace(",", "|"), {}),
    ("spaces after commas", CLEAN.replace(",", ", "), {}),
    ("padded header", CLEAN.replace("id,first_name,amount", " ID , First_Name ,AMOUNT "), {}),
    ("empty lines", "\n\n" + CLEAN.replace("\n", "\n \n\n"), {}),
    ("a title", 'The "best" customers, 2026\n\n' + CLEAN.replace(",", ";"), {}),
    ("comments", "# exported today\n# by hand\n" + CLEAN, {}),
    ("a stated header", "Exported,today\n" + CLEAN, {"header": 2}),
    ("no header", CLEAN.partition("\n")[2], {"columns": "id, first_name,amount"}),
    ("other names", "a,b,c,d\n1,Müller,x,1.5\n2,Bo,y,\n3,Cy,z,100\n", {"columns": "id,first_name,,amount", "header": 1}),
    ("a word for NULL", CLEAN.replace("Bo,", "Bo,n/a"), {"null": "n/a"}),
    ("gzip", gzip.compress(CLEAN.encode()), {"name": "x.csv.gz"}),
    ("gzip in two members", gzip.compress(CLEAN.encode()[:25]) + gzip.compress(CLEAN.encode()[25:]), {}),
    ("JSON array", json.dumps(OBJECTS, indent=2), {}),
    ("JSON lines", "\ufeff" + LINES.replace("\n", "\r\n\r\n"), {}),
    ("JSON lines with a member less", LINES.replace(', "amount": null', ""), {}),
    ("JSON in Windows-1252", gzip.compress(LINES.encode("cp1252")), {"encoding": "CP1252"}),
]

# (content, options, parts of the error). They hold for a new table too.
REFUSED = [
    ("", {}, ["empty"]),
    ("", {"name": "x.json"}, ["empty"]),
    (CLEAN.encode("cp1252"), {}, ["line 2", "--encoding"]),
    ("id,Größe\n".encode("cp1252"), {}, ["line 1", "--encoding"]),
    (LINES.encode("cp1252"), {}, ["line 1", "--encoding"]),
    (CLEAN.encode("cp1252") + b"4,\x81,1\n", {"encoding": "windows-1252"}, ["line 5", "invalid"]),
    (CLEAN.encode("utf-16")[:-1], {}, ["line 4", "invalid"]),
    (CLEAN.replace("ü", "u").encode("utf-16-le"), {}, ["UTF-16"]),
    (CLEAN, {"encoding": "klingon"}, ["klingon"]),
    (CLEAN, {"encoding": "ascii//IGNORE"}, ["encoding"]),
    (b"PK\x03\x04" + bytes(100), {}, ["spreadsheet", "CSV"]),
    (gzip.compress(CLEAN.encode())[:-4], {}, ["incomplete"]),
    (CLEAN + '4,"Big" Joe,5\n', {}, ["line 5", "quote"]),
    (CLEAN + '4,"Big Joe,5\n5,Al,6\n', {}, ["line 5", "not closed"]),
    ('id\tfirst_name\tamount\n1\t"Big\t1\n2\tBo\t2\n3\tCy"\t3\n', {}, ["line 2", "--quotes off"]),
    (CLEAN + "4,Al\n", {}, ["line 5", "2 fields"]),
    (CLEAN + "4,Al,1,50\n", {}, ["line 5", "4 fields"]),
    (CLEAN + CLEAN, {}, ["line 5", "names of the columns"]),
    (CLEAN, {"columns": "id,first_name,amount"}, ["line 1", "--header 1"]),
    (CLEAN + '4,Al,"1,50"\n', {}, ["line 5", "amount", "1,50", "--decimal"]),
    (CLEAN + "4,Al,n/a\n", {}, ["line 5", "amount", "--null"]),
    (CLEAN + "Total,,101.5\n", {}, ["line 5", "Total"]),
    ("```json\n" + LINES + "```\n", {}, ["line 1", "array of objects"]),
    ("id;first_name;amount\n1;Al;1.234\n2;Bo;999\n", {}, ["line 2", "1.234", "--decimal"]),
    (("\ufeff" + CLEAN) * 2, {}, ["line 5", "names of the columns"]),
    ("1,Ann,5\n2,Bob,6\n", {}, ["line 1", "--columns"]),
    ("id,first_name\n1,1/2/2026\n2,13/2/2026\n", {"dates": "mdy"}, ["line 3", "order"]),
    (LINES, {"dates": "dmy"}, ["only to CSV"]),
    ("id,amount", {}, ["--data-binary"]),
    ("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n", {}, [".restore"]),
    ("id,ID\n1,2\n", {}, ["line 1", "two columns"]),
    ("id,,amount\n1,x,2\n", {}, ["line 2", "field 2"]),
    (json.dumps(OBJECTS)[:-1], {}, ["incomplete"]),
    (LINES + '{"id":4,"first_name":"Al}\n{"id":5}\n', {}, ["line 4", "JSON"]),
    ('{"id":1,"id":2}', {}, ["line 1", "two values"]),
    ("[[1,2]]", {}, ["array of objects"]),
    (CLEAN, {"after": 4, "create": "false"}, []),
    (CLEAN, {"seperator": ";"}, ["seperator"]),
]


def send(node, content, table="t", headers=(), **options):
    body = content if isinstance(content, bytes) else content.encode()
    return node.request("POST", "/db/import?" + urllib.parse.urlencode({"table": table, **options}), body, 120, headers=headers)


def stored(node, table="t"):
    return node.request("POST", "/db/query?exact_values", [f"SELECT * FROM {table}"]).rows()


def reset(node, definition=None):
    node.execute("DROP TABLE IF EXISTS t")
    if definition:
        node.execute(definition)


def imported(node, definition, content, **options):
    reset(node, definition)
    response = send(node, content, **options, **({} if definition else {"create": ""}))
    assert response.status == 200, response.json()
    return stored(node)


def refusal(node, definition, content, **options):
    reset(node, definition)
    response = send(node, content, **({} if definition else {"create": ""}) | options)
    assert response.status == 400, (content, response.json())
    assert (stored(node) if definition else node.rows("SELECT name FROM sqlite_schema")) == []
    return response.json()["error"]


@pytest.mark.parametrize("definition", [TABLE, None], ids=["existing", "new"])
def test_ordinary_forms_give_the_rows_of_a_clean_file(cluster, definition):
    node = cluster.start()
    for name, content, options in SAME_ROWS:
        assert imported(node, definition, content, **options) == ROWS, name
        assert node.rows("SELECT lower(name), type FROM pragma_table_info('t')") == [["id", "INTEGER"], ["first_name", "TEXT"], ["amount", "REAL"]], name


@pytest.mark.parametrize("definition", [TABLE, None], ids=["existing", "new"])
def test_a_refusal_names_the_place_and_changes_nothing(cluster, definition):
    node = cluster.start()
    for content, options, parts in REFUSED:
        error = refusal(node, definition, content, **options)
        assert [part for part in parts if part not in error] == [], (content, error)


def test_only_a_table_decides_a_doubtful_layout(cluster):
    node = cluster.start()
    for content, definition, option, rows in [
            ("Name, Vorname;Betrag\nMüller, Hans;7\n", 'CREATE TABLE t("Name, Vorname", Betrag)', {"separator": "semicolon"}, [["Müller, Hans", 7]]),
            ("Customers\nid,name\n1,Al\n2,Bo\n", "CREATE TABLE t(id, name)", {"header": 2}, [[1, "Al"], [2, "Bo"]])]:
        assert f"--{next(iter(option))}" in refusal(node, None, content)
        assert imported(node, None, content, **option) == rows
        assert imported(node, definition, content) == rows
    assert "line 2" in refusal(node, None, "Sales, March\nname,amount\nAl,1\nBo,2\n")
    names = "name\nSmith, John\nDoe, Jane\nRoe, Al\n"
    assert "--separator none" in refusal(node, None, names)
    assert imported(node, None, names, separator="none") == [["Smith, John"], ["Doe, Jane"], ["Roe, Al"]]
    assert imported(node, None, "Name, Vorname;Betrag\nMüller, Hans;1.234,50\n", decimal="comma") == [["Müller, Hans", 1234.5]]
    assert "data" not in refusal(node, None, json.dumps({"data": OBJECTS}))


def test_quotes_in_tsv(cluster):
    node = cluster.start()
    assert imported(node, None, 'a\tb\n1\t"Big Joe\n2\t5" nail\n3\t"x"\n') == [[1, '"Big Joe'], [2, '5" nail'], [3, '"x"']]
    assert imported(node, None, 'a\tb\n1\t"say ""x"""\n2\t"p\tq\nr"\n') == [[1, 'say "x"'], [2, "p\tq\nr"]]
    assert imported(node, None, 'a\tb\n1\t"\u2035p\tq\nr"\n') == [[1, "p\tq\nr"]]


def test_values_follow_the_type_of_their_column(cluster):
    node = cluster.start()
    typed = "CREATE TABLE t(i INTEGER, x TEXT, b BLOB, d DATE, ok BOOLEAN, u, twice AS (2 * i))"
    content = ("i,x,b,d,ok,u,twice\n9,x'00ff',x'00ff',2026-03-04,TRUE,007,0\n,,,,,,0\n"
               "\"\",\"NULL\",\"\",1600000000,false,\"5\",0\n 100 ,NULL,NULL,NULL,2,5.0,0\n")
    assert imported(node, typed, content) == [[9, "x'00ff'", [0, 255], "2026-03-04", 1, "007", 18], [None, "", None, None, None, None, None],
                                              [None, "NULL", "", 1600000000, 0, "5", None], [100, None, None, None, 2, 5.0, 200]]
    assert node.rows("SELECT max(i), avg(i) FROM t") == [[100, 54.5]]
    assert "--dates" in refusal(node, typed, "d\n4/3/2026\n")
    assert [row[3] for row in imported(node, typed, "d\n4/3/2026\n31.12.2026 8:05\n", dates="dmy")] == ["2026-03-04", "2026-12-31 08:05"]
    assert "line 3" in refusal(node, typed, "d\n4/3/2026\n31/12/2026\n", dates="mdy")
    assert "digits" in refusal(node, typed, "i\n12345678901234567891\n")
    assert imported(node, typed, "i\nabout 5\n", keep_text="")[0][0] == "about 5"
    assert imported(node, None, "f,g\n'=1+1,\u2035=1+1\n") == [["'=1+1", "=1+1"]]
    assert imported(node, None, '"2026"\n""\n"12"\n') == [[""], ["12"]]
    assert imported(node, None, "f\n\u2035=1+1\n", raw="") == [["\u2035=1+1"]]
    assert imported(node, None, '{"a":{"$blob":"AP8="},"b":{"k": [1, " <"]},"c":1}\n{"c":"1"}') == [[[0, 255], '{"k":[1," <"]}', 1], [None, None, "1"]]


def test_no_value_lands_in_another_place_or_form(cluster):
    node = cluster.start()
    assert "Row ID" in refusal(node, TABLE, "Row ID,id\n1,100\n")
    assert "rowid" in refusal(node, TABLE, "rowid,id\n1,100\n")
    assert imported(node, "CREATE TABLE t(row_id INTEGER)", "RowID\n7\n") == [[7]]
    assert imported(node, "CREATE VIRTUAL TABLE t USING fts5(a)", "rowid,a\n7,1.10\n") == [["1.10"]]
    assert node.rows("SELECT rowid FROM t") == [[7]]
    assert "TEXT" in refusal(node, "CREATE TABLE t(zip STRING)", "zip\n007\n")
    assert "--header 3" in refusal(node, "CREATE TABLE t(word)", "apple\npear\nword\nzebra\n")
    assert "--header 3" in refusal(node, "CREATE TABLE t(name, city)", "ann,Rome\nbob,\nname,city\nzoe,Oslo\n")
    for content in '{"zip":"007"}', '{"zip":"12345678901234567890123"}', "zip\n‵007\n":
        assert "TEXT" in refusal(node, "CREATE TABLE t(zip STRING)", content)
    for content in "a;n\nx;1.234\ny;-\n", "a;n\nx;+1.234\ny;1.234,50\n":
        assert "--decimal" in refusal(node, "CREATE TABLE t(a, n)", content)
    for content in '{"id":5,"a":"5"}\n{"id":0.5}', 'id,a\n5,"5"\n0.5,\n':
        assert imported(node, "CREATE VIRTUAL TABLE t USING fts5(id UNINDEXED, a)", content) == [[5, "5"], [0.5, None]]
    assert "records" in refusal(node, None, '{"a":{"0":1,"1":2},"b":{"0":"x","1":"y"}}')
    assert imported(node, None, ",a\n0,x\n") == [[0, "x"]]
    assert send(node, ",a\n0,x\n1,y\n", create="", after=1).json()["imported"] == 2
    reset(node, "CREATE TABLE t(id UNIQUE ON CONFLICT IGNORE)")
    assert send(node, "id\n1\n1\n2\n").json()["ignored"] == 1


def test_a_row_that_fails_is_named_and_takes_all_back(cluster):
    node = cluster.start()
    rows = "".join(f'{i if i != 120000 else 7},"two\nlines"\n' for i in range(130000))
    assert refusal(node, TABLE, "id,first_name\n" + rows) == "line 240002: UNIQUE constraint failed: t.id"
    assert "lines 2 to 3" in refusal(node, "CREATE TABLE t(id UNIQUE ON CONFLICT ROLLBACK)", "id\n1\n1\n")
    mismatch = refusal(node, "CREATE TABLE t(id INTEGER PRIMARY KEY)", '{"id": "abc"}\n{"id": "def"}\n')
    assert mismatch == "one of the lines 1 to 2: datatype mismatch"
    node.execute("PRAGMA foreign_keys=ON")
    assert "FOREIGN KEY" in refusal(node, "CREATE TABLE t(id PRIMARY KEY, p REFERENCES t DEFERRABLE INITIALLY DEFERRED)", "id,p\n1,2\n")
    node.execute("INSERT INTO t VALUES(1, 1)")  # the writer is free


def test_limits_are_refused_untouched(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(a)")
    for content, parts in [(gzip.compress(b'a\n1\n"' + b"x\n" * (17 << 20), 1), ["line 3", "32 MiB"]),
                           (gzip.compress(b"a\n" + b"1\n" * 5_000_001, 1), ["--batch"])]:
        response = send(node, content)
        assert (response.status, [part for part in parts if part not in response.json()["error"]]) == (413, [])
    announced = node.request("POST", "/db/import?table=t", b"a\n" * 100, headers={"Content-Length": str(1 << 30)})
    assert (announced.status, "--batch" in announced.json()["error"]) == (413, True)
    assert stored(node) == []
    until(lambda: not list(pathlib.Path(node.folder).glob("rqlite-load-*")), "the uploads are removed")


def test_a_repeated_request_imports_each_row_once(cluster):
    nodes = cluster.three()
    for number, (definition, options) in enumerate([(None, {"create": ""}), (TABLE, {}), ("CREATE TABLE t(id, first_name, amount)", {"batch": 2})]):
        reset(nodes[0], definition)
        for node in nodes:
            response = send(node, CLEAN, headers={"Idempotency-Key": f"key{number}"}, **options)
            assert (response.status, response.json()["imported"]) == (200, 3), response.json()
        assert stored(nodes[0]) == ROWS
    assert send(nodes[0], "id\n4\n", headers={"Idempotency-Key": "key2"}).json()["imported"] == 1, "another file"
    assert send(nodes[0], "id\n4\n", headers={"Idempotency-Key": "key2"}, columns="amount", header=1).status == 200, "other options"
    assert len(stored(nodes[0])) == 5


def test_a_continued_import_is_recognized_without_create_and_under_another_name(cluster):
    node, key = cluster.start(), {"Idempotency-Key": "key"}
    assert send(node, CLEAN, headers=key, batch=2, create="", name="a.csv").json()["imported"] == 3
    assert send(node, CLEAN, headers=key, batch=2, after=2, name="b.csv").json()["imported"] == 3
    assert stored(node) == ROWS


def test_a_dry_run_shows_what_would_be_imported(cluster):
    node = cluster.start()
    assert send(node, CLEAN, create="", dry_run="").json() == {
        "imported": 0, "rows": 3, "header": 1, "create": 'CREATE TABLE "t" ("id" INTEGER, "first_name" TEXT, "amount" REAL)',
        "columns": ["id", "first_name", "amount"], "sample": ROWS}
    assert node.rows("SELECT name FROM sqlite_schema") == []
