// drivers — the line that connects each driver to a database. It needs no browser; docs/use/choose.md has the same lines, and tests run them.

const quoted = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
const inUrl = (word) => encodeURIComponent(word).replaceAll("'", '%27');

// origins   of the nodes, such as http://node1:4001; a client that takes one address gets the first
// database  its name; null: the default one of the user
// file      the name of that database on a mount, without .db
// user      its name; '': the cluster needs no credentials
// Returns {url, commands: {way: command}, drivers: [{language, driver, way, line}]}. PASSWORD stands for that of the user.
export function connection({ origins, database, user, file: stem = database ?? 'default' }) {
  const path = database ? `/databases/${database}` : '';
  const { protocol, host, hostname, port } = new URL(origins[0]);
  const url = `${origins[0]}${path}`;
  const withUser = user ? `${protocol}//${inUrl(user)}:PASSWORD@${host}` : origins[0];
  const login = user ? `RQLITE_USER=${quoted(`${user}:PASSWORD`)} ` : '';
  const token = JSON.stringify(`${user}:PASSWORD`);
  const file = `/data/${stem}.db`;
  const libsql = database ? `${url}/` : url; // its clients resolve their paths relative to the URL
  const commands = {
    shell: `rqlite ${user ? `-u ${quoted(user)} ` : ''}${database ? `-D ${database} ` : ''}${quoted(origins.join(','))}`,
    curl: `curl ${user ? `-u ${quoted(user)} ` : ''}${quoted(`${url}/db/query`)} -d '["SELECT 1"]'`,
    run: `${login}rqlite run --db ${quoted(`app.db=${origins.map((each) => each + path).join(',')}`)} -- PROGRAM`,
    mount: `${login}rqlite mount --url ${quoted(origins.join(','))} /data -- PROGRAM`,
  };
  const pyrqlite = [`host="${hostname}"`, `port=${port || (protocol === 'https:' ? 443 : 80)}`, protocol === 'https:' && 'scheme="https"',
    user && `user=${JSON.stringify(user)}, password="PASSWORD"`].filter(Boolean).join(', ');
  const rows = [
    ['Python', 'sqlite3', 'run', 'db = sqlite3.connect("app.db", timeout=30)'],
    ['Python', 'libsql', 'libSQL', `db = libsql.connect("${url}"${user ? `, auth_token=${token}` : ''})`],
    ['Python', 'apsw', 'mount', `db = apsw.Connection("${file}"); db.setbusytimeout(30000)`],
    !database && ['Python', 'pyrqlite', 'HTTP', `db = pyrqlite.dbapi2.connect(${pyrqlite})`], // it cannot name a database
    ['PHP', 'PDO', 'run', "$db = new PDO('sqlite:app.db');"],
    ['Ruby', 'sqlite3', 'mount', `db = SQLite3::Database.new('${file}'); db.busy_timeout = 30000`],
    ['Node.js', '@libsql/client', 'libSQL', `const db = createClient({ url: '${libsql}'${user ? `, authToken: ${token}` : ''} })`],
    ['Node.js', 'better-sqlite3', 'mount', `const db = new Database('${file}', { timeout: 30000 })`],
    ['Node.js', 'node:sqlite', 'mount', `const db = new DatabaseSync('${file}', { timeout: 30000 })`],
    ['Node.js', 'rqlite-js', 'HTTP', `const db = new DataApiClient('${withUser}${path}')`],
    ['Go', 'github.com/tursodatabase/libsql-client-go/libsql', 'libSQL', `db, err := sql.Open("libsql", "${url}${user ? `?authToken=${inUrl(user)}:PASSWORD` : ''}")`],
    ['Go', 'github.com/mattn/go-sqlite3', 'mount', `db, err := sql.Open("sqlite3", "${file}?_txlock=immediate&_busy_timeout=30000")`],
    ['Go', 'modernc.org/sqlite', 'mount', `db, err := sql.Open("sqlite", "${file}?_txlock=immediate&_pragma=busy_timeout(30000)")`],
    !database && ['Go', 'github.com/rqlite/gorqlite/stdlib', 'HTTP', `db, err := sql.Open("rqlite", "${withUser}")`], // nor can this
    ['Rust', 'rusqlite', 'mount', `let db = rusqlite::Connection::open("${file}")?;`],
    ['Java', 'sqlite-jdbc', 'mount', `var db = DriverManager.getConnection("jdbc:sqlite:${file}?busy_timeout=30000&transaction_mode=IMMEDIATE");`],
  ];
  return { url, commands, drivers: rows.filter(Boolean).map(([language, driver, way, line]) => ({ language, driver, way, line })) };
}
