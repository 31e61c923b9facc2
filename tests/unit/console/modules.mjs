// Tests of the console's modules that need no browser: node tests/unit/console/modules.mjs
import assert from 'node:assert/strict';
import { Digits, parse, ResultReader, stringify } from '../../../src/api/console/web/json.mjs';
import { ticks } from '../../../src/api/console/web/chart.mjs';
import { typedLiteral, withLineEnds } from '../../../src/api/console/web/field.mjs';
import { deleteSql, insertSql, updateSql } from '../../../src/api/console/web/edit.mjs';
import { health } from '../../../src/api/console/web/health.mjs';
import { events, remember, running, series } from '../../../src/api/console/web/activity.mjs';
import { condition, literal, name, selected, statementAt, statements, tokens } from '../../../src/api/console/web/sql.mjs';

const tests = {
  exactIntegers() {
    const text = '{"a":[9223372036854775807,-9007199254740993,1.2345678901234567,"9223372036854775807 \\" 12345678901234567",5]}';
    const { a } = parse(text);
    assert.deepEqual(a, [9223372036854775807n, -9007199254740993n, 1.2345678901234567, '9223372036854775807 " 12345678901234567', 5]);
    assert.equal(stringify({ a: [a[0], a[3], null, true, new Digits('5.0')] }),
      '{"a":[9223372036854775807,"9223372036854775807 \\" 12345678901234567",null,true,5.0]}');
  },

  anAnswerIsReadInAnyPieces() {
    const answer = {
      results: [
        { columns: ['a', 'b]'], types: ['integer', 'text'], values: [[1, 'x],[\\"'], [2, '{"values":[['], [3, [1, 2]]], time: 0.5 },
        { rows_affected: 3 },
        { columns: ['n'], types: ['integer'] },
        { columns: ['n'], types: ['integer'], values: [[1], [2]], error: 'late' },
      ],
      time: 1,
    };
    const text = JSON.stringify(answer);
    for (const size of [1, 2, 3, 7, 50, text.length]) {
      const seen = [];
      const reader = new ResultReader({ begin: (n, head) => { seen[n] = { head, rows: [] }; }, rows: (n, rows) => seen[n].rows.push(...rows) });
      for (let i = 0; i < text.length; i += size) reader.feed(text.slice(i, i + size));
      const rest = reader.end();
      assert.deepEqual(seen[0].rows, answer.results[0].values, `pieces of ${size}`);
      assert.deepEqual(seen[0].head.columns, ['a', 'b]']);
      assert.deepEqual(seen[3].rows, [[1], [2]]);
      assert.equal(rest.results.length, 4);
      assert.equal(rest.results[1].rows_affected, 3);
      assert.equal(rest.results[3].error, 'late');
      assert.deepEqual(rest.results[0].values, []);
      assert.equal(rest.time, 1);
    }
  },

  statementsAreDivided() {
    const trigger = 'CREATE TRIGGER t AFTER INSERT ON a BEGIN UPDATE a SET n = CASE WHEN 1 THEN 2 ELSE 3 END; SELECT 1; END';
    const found = statements(`SELECT ';' -- a; b\n;;${trigger}; /* ; */ with x as (select 1) delete from a where i=:i;\n WITH x AS (SELECT 1) SELECT * FROM x `);
    assert.deepEqual(found.map((each) => each.reads), [true, false, false, true]);
    assert.equal(found[1].text, trigger);
    assert.deepEqual(found[2].variables, [':i']);
    assert.deepEqual(statements('SELECT ?, ?, ?').map((each) => each.variables), [['?1', '?2', '?3']]);
    assert.deepEqual(statements('PRAGMA foreign_keys; PRAGMA foreign_keys=1; EXPLAIN DELETE FROM a; VALUES(1)').map((each) => each.reads), [true, false, true, true]);
    assert.deepEqual(statements(' ; -- nothing\n'), []);
    assert.deepEqual(statements("SELECT 'open").map((each) => each.text), ["SELECT 'open"]);
  },

  triggersStayWhole() {
    for (const trigger of ['CREATE TRIGGER g AFTER INSERT ON a BEGIN SELECT new.end; DELETE FROM a; END', 'CREATE TRIGGER g AFTER INSERT ON a SELECT 1; DELETE FROM a; END',
      '\ufeffEXPLAIN QUERY PLAN CREATE TEMP TRIGGER g AFTER INSERT ON a BEGIN SELECT 1; DELETE FROM a; END']) {
      assert.deepEqual(statements(`${trigger}; SELECT 1`).map((each) => each.text), [trigger.replace('\ufeff', ''), 'SELECT 1']);
    }
  },

  meaningOfStatements() {
    const of = (key, text) => statements(text).map((each) => each[key]);
    assert.deepEqual(of('unfiltered', `/* WHERE */ delete from a -- WHERE x\n; UPDATE a SET x = (SELECT 1 WHERE 1), "where" = 'WHERE';
      WITH replace(n) AS (SELECT 1 WHERE 1), b AS (SELECT 2) DELETE FROM a`), [true, true, true]);
    assert.deepEqual(of('unfiltered', `DELETE FROM a WHERE x; INSERT INTO a VALUES(1) ON CONFLICT DO UPDATE SET x = 1; EXPLAIN DELETE FROM a;
      CREATE TRIGGER g AFTER DELETE ON a BEGIN DELETE FROM b; END`), [false, false, false, false]);
    assert.deepEqual(of('control', 'begin immediate transaction; END; ROLLBACK; ROLLBACK TO a; ROLLBACK TRANSACTION TO a; BEGIN DELETE FROM a'),
      ['BEGIN', 'COMMIT', 'ROLLBACK', undefined, undefined, undefined]);
    assert.deepEqual(of('mode', 'BEGIN TRANSACTION; begin immediate; BEGIN EXCLUSIVE; begin concurrent transaction; END'),
      ['deferred', 'write', 'exclusive', 'concurrent', undefined]);
    assert.deepEqual(of('setting', 'PRAGMA main."foreign_keys"(0); PRAGMA foreign_keys; PRAGMA user_version = 1'), ['foreign_keys', undefined, undefined]);
    assert.deepEqual(of('setting', 'PRAGMA reverse_unordered_selects = 1'), ['reverse_unordered_selects']);
    assert.deepEqual(of('changesRows', 'REPLACE INTO a VALUES(1); DROP TABLE a; WITH x AS (SELECT 1) SELECT replace(1, 2, 3)'), [true, false, false]);
  },

  selectionAndCaret() {
    const text = 'SELECT 1;   \nDELETE FROM a\nWHERE x; -- DROP TABLE a';
    const partial = (part) => selected(text, text.indexOf(part), text.indexOf(part) + part.length).map((each) => each.partial);
    assert.deepEqual([partial('SELECT 1;   \nDELETE FROM a'), partial('\nDELETE FROM a\nWHERE x'), partial('DROP TABLE a')], [[false, true], [false], [true]]);
    assert.deepEqual([12, 13, 27, text.length].map((caret) => statementAt(text, caret).first), ['SELECT', 'DELETE', 'DELETE', 'DELETE']);
  },

  tokensKeepTheText() {
    for (const text of ["SELECT x'00', \"a\"\"b\", [c], `d`, 1.5e3, 0xff, .5 /* open", "'a''b' || ? || :x || @y $z", '\u{1F600} é']) {
      assert.equal(tokens(text).map((each) => each.text).join(''), text);
    }
  },

  valuesAndNames() {
    assert.equal(name('a'), 'a');
    assert.equal(name('order'), '"order"');
    assert.equal(name('a"b'), '"a""b"');
    assert.equal(literal("it's"), "'it''s'");
    assert.equal(literal([0, 255]), "x'00ff'");
    assert.equal(literal('a\0b'), "CAST(x'610062' AS TEXT)");
    assert.equal(literal(-5n), '-5');
  },

  filters() {
    assert.equal(condition('n', 'INTEGER', '5'), 'n = 5');
    assert.equal(condition('n', 'TEXT', '5'), "n LIKE '%5%' ESCAPE '\\'");
    assert.equal(condition('n', 'TEXT', "100%'"), "n LIKE '%100\\%''%' ESCAPE '\\'");
    assert.equal(condition('n', 'TEXT', '= x'), "n = 'x'");
    assert.equal(condition('n', 'TEXT', '=007'), "n = '007'");
    assert.equal(condition('n', 'REAL', '>=1.5'), 'n >= 1.5');
    assert.equal(condition('n', 'REAL', '!null'), 'n IS NOT NULL');
    assert.equal(condition('n', 'REAL', ' '), '');
  },

  onlyConditionsDecideTheLevel() {
    const nodes = [{ reachable: true }, { reachable: true }, { reachable: true, behind: 7 }];
    const slow = { name: 'cpu_slow', node: '2', severity: 'warning', cause: 'it is late', remedy: 'Wait.' };
    assert.deepEqual(health([], nodes), { level: 'good', short: '2 of 3 nodes', title: '2 of 3 nodes are up to date', notes: [] });
    assert.deepEqual(health([slow], nodes), { level: 'warn', short: 'CPU slow', title: '2 of 3 nodes are up to date, with 1 warning',
      notes: [{ level: 'warn', node: '2', label: 'CPU slow', heading: 'CPU slow: node 2', text: 'it is late. Wait.' }] });
    const { level, notes } = health([{ ...slow, name: 'no_leader', node: '', severity: 'critical' }, slow], nodes);
    assert.deepEqual([level, notes[0].heading], ['bad', 'No leader']);
  },

  reportsOfMembersAreMerged() {
    const event = (age, kind, text) => ({ age_ms: age, kind, text });
    const report = (...list) => ({ samples: { age_ms: [30000, 0], duration_ms: [5000, 30000], writes: [7, 9] }, events: list, jobs: ['backup'] });
    const first = remember(new Map(), {
      a: report(event(90000, 'leader', 'L'), event(60000, 'condition', 'C'), event(55000, 'condition', 'C')),
      b: report(event(59000, 'condition', 'C'), event(20000, 'leader', 'L'), event(1000, 'condition', 'C')), removed: report(),
    }, ['a', 'b', 'removed'], 100000);
    const known = remember(first, { b: first.get('b').report }, ['a', 'b', 'new'], 100000);
    assert.deepEqual([...known].map(([id, each]) => [id, each.report.jobs]), [['a', []], ['b', ['backup']]]);
    assert.deepEqual(events(known).map(({ at, text }) => `${at} ${text}`), ['99000 C', '45000 C', '40000 C', '10000 L']);
    assert.deepEqual(series(known, (field) => field('writes'))[0], { name: 'a', points: [[70000, 7], [100000, null]] });
  },

  aForwardedRequestIsListedOnce() {
    const nodes = { a: { requests: [{ age: 2, state: 'forwarded' }, { age: 0.01, state: 'running' }] }, b: { requests: [{ age: 1, state: 'running' }] } };
    assert.deepEqual(running(nodes, 'b', Number).map((each) => each.node), ['b']);
    assert.deepEqual(running(nodes, 'c', Number).map((each) => each.node), ['a', 'b']);
  },

  anAxisHasFewTicks() {
    assert.deepEqual(ticks(0, 10), [0, 5, 10]);
    assert.equal(ticks(0, Number.MAX_VALUE).length, 4);
    assert.ok(ticks(-Number.MAX_VALUE, Number.MAX_VALUE).length <= 5);
  },

  rowsAsStatements() {
    const table = { name: 'order', key: ['id'], columns: [{ name: 'id' }, { name: 'a' }, { name: 'made', generated: true }] };
    const column = (type) => ({ type });
    assert.equal(updateSql(table, [5n], [{ column: 'a', old: "x'y", sql: '2' }]), 'UPDATE "order" SET a = 2 WHERE id = 5 AND a IS \'x\'\'y\'');
    assert.equal(deleteSql(table, [[1], [2]], [[1, 'x', 0], [2, null, 0]]), 'DELETE FROM "order" WHERE id = 1 AND (a) IS (\'x\')\n  OR id = 2 AND (a) IS (NULL)');
    assert.equal(deleteSql({ name: 't', key: ['a', 'b'], columns: [{ name: 'a' }, { name: 'b' }] }, [[1, 'x']], [[1, 'x']]), "DELETE FROM t WHERE a = 1 AND b = 'x'");
    assert.equal(insertSql(table, []), 'INSERT INTO "order" DEFAULT VALUES');
    assert.deepEqual([['5', 'INTEGER'], ['5', 'TEXT'], ['5x', 'REAL'], ['1e3', 'REAL']].map(([text, type]) => typedLiteral(text, column(type))), ['5', "'5'", "'5x'", '1e3']);
    assert.deepEqual([typedLiteral('5', column(''), 'text'), typedLiteral('5', column(''), 4)], ["'5'", '5']);
  },

  anEditedTextKeepsItsLineEnds() {
    const old = 'a\r\nb\nc\rd';
    assert.deepEqual(['a\nb\nc\nd', 'A\nb\nc\nD', 'a\nnew\nb\nc\nd', 'a\nc\nd', 'a\nb\nc\nd\ne'].map((typed) => withLineEnds(typed, old)),
      [old, 'A\r\nb\nc\rD', 'a\r\nnew\nb\nc\rd', 'a\r\nc\rd', 'a\r\nb\nc\rd\re']);
    assert.equal(withLineEnds('x\ny', 'x'), 'x\ny');
  },
};

for (const [title, test] of Object.entries(tests)) {
  test();
  console.log(`ok ${title}`);
}
