// See increment.py.
import readline from 'node:readline'
import { DatabaseSync } from 'node:sqlite'

let outcome = 'fail'
try {
  const db = new DatabaseSync(process.argv[2], { timeout: 60000 })
  for await (const line of readline.createInterface({ input: process.stdin })) {
    outcome = 'fail'
    db.exec('BEGIN IMMEDIATE')
    const { n } = db.prepare('SELECT n + 1 AS n FROM counter').get()
    db.prepare('UPDATE counter SET n = ?').run(n)
    db.prepare('INSERT INTO increments VALUES(?, ?)').run(line, n)
    outcome = 'unknown'
    db.exec('COMMIT')
    console.log(`ok ${n}`)
  }
} catch (error) {
  console.log(outcome, error.message)
}
