// The editor for SQL, with results that arrive while a query runs.

import { h } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import * as api from '../api.js';
import { change, dialogs } from '../lib/change.js';
import { endless } from '../lib/endless.js';
import { html, submitted, withValue } from '../lib/html.js';
import { useLoad, useWork } from '../lib/load.js';
import { badge, empty, failure, faint, heading, loaded, section, state, toggle } from '../lib/parts.js';
import { go, hereWith, param } from '../lib/place.js';
import { emit, session } from '../lib/state.js';
import { table } from '../lib/table.js';
import { download } from './export.js';
import { blamed, joined, results } from './result.js';

const EXAMPLE = "CREATE STREAM orders (id BIGINT, total DOUBLE) WITH (kafka_topic='orders', value_format='JSON');";

/** @param {{suggest: (statement: string) => void}} props */
function Catalog({ suggest }) {
  const quoted = (/** @type {string} */ name) => (/^[A-Z_][A-Z\d_]*$/.test(name) ? name : `\`${name.replaceAll('`', '``')}\``);
  /** @type {(name: string, statement: string) => import('../lib/html.js').View} */
  const suggestion = (name, statement) => html`<button class="quiet name" title=${statement} onClick=${() => suggest(statement)}>${name}</button>`;
  return loaded(useLoad(api.sqlCatalog, {}), ({ sources, queries }) => html`
    <div class="columns">
      ${section('Streams and tables', sources.length === 0
        ? empty('No streams or tables yet', 'SELECT can read any topic directly. Persistent queries need a stream.', html`<button onClick=${() => suggest(EXAMPLE)}>Show an example</button>`)
        : table('Streams and tables', sources, [
          ['Name', (it) => suggestion(it.name, `SELECT * FROM ${quoted(it.name)} EMIT CHANGES;`), 'main'],
          ['Type', (it) => faint(it.type.toLowerCase())],
          ['Topic', (it) => it.topic, 'wrap wide'],
          ['Format', (it) => it.format, 'wide'],
        ]))}
      ${section('Running queries', queries.length === 0
        ? empty('No queries are running', 'CREATE TABLE … AS SELECT starts a persistent query.')
        : table('Running queries', queries, [
          ['Query', (it) => suggestion(it.id, `EXPLAIN ${it.id};`), 'main'],
          ['State', (it) => html`${state(it.state)} ${it.dropsRecords && badge('Drops records', 'warning')}`],
        ]))}
    </div>`);
}

const withoutServer = () => empty(
  'SELECT reads any topic, and SHOW TOPICS lists them',
  "Streams, tables and persistent queries need a SQL server: run 'ottla serve --with all', or start 'ottla ui' with --sql URL.");

/** @type {(sql: string, signal: AbortSignal) => Promise<void>} Runs the query again, because the page shortens its result. */
async function exportCsv(sql, signal) {
  const events = /** @type {api.SqlEvent[]} */ ([]);
  await api.sqlQuery({ sql, asCsv: true }, (event) => events.push(event), signal);
  download(new Blob(events.map((it) => it.csv ?? ''), { type: 'text/csv' }), 'result.csv');
  const outcome = events.at(-1)?.isCut ? 'result.csv ends at the export limit. Use ottla sql --output csv to get all rows.' : 'The result is saved as result.csv.';
  emit('notice', [outcome, ...events.flatMap((it) => it.warnings).slice(-1)].join(' '));
}

function Editor() {
  const [sql, setSql] = useState(param('sql'));
  // The place of a mistake refers to this text, however the user edits it afterwards.
  const [sent, setSent] = useState('');
  const [result, setResult] = useState(/** @type {import('./result.js').Result|null} */ (null));
  const [canExport, setCanExport] = useState(false);
  const work = useWork();
  const fromStart = param('from') !== 'now';
  const run = () => work.start(async (signal) => {
    setResult(null);
    setSent(sql);
    const { isChange, isEndless, ...kind } = await api.sqlKind({ sql }, signal);
    setCanExport(kind.canExport);
    // A change may hold a password, so only a query goes into the address.
    if (isChange) return go(hereWith({ sql: null, do: 'execute' }));
    go(hereWith({ sql }), true);
    const query = (/** @type {AbortSignal} */ signal) => api.sqlQuery({ sql, fromStart }, (event) => setResult((before) => joined(before, event, isEndless)), signal);
    await (isEndless ? endless(signal, query) : query(signal));
  });
  const onKey = (/** @type {KeyboardEvent} */ event) => event.key === 'Enter' && (event.ctrlKey || event.metaKey) && sql.trim() && run();
  // Typing must not draw a thousand rows again.
  const shown = useMemo(() => result && results(result, work.isRunning), [result, work.isRunning]);
  return html`
    <form class="editor" onSubmit=${submitted(run)}>
      <textarea aria-label="SQL" rows="6" spellcheck=${false} placeholder="SELECT * FROM orders LIMIT 100;" required
        value=${sql} onInput=${withValue(setSql)} onKeyDown=${onKey} />
      <footer>
        ${session.services.sql && toggle('Read topics from the beginning', fromStart, (isOn) => go(hereWith({ from: isOn ? null : 'now' }), true))}
        <span class="spacer"></span>
        ${canExport && result?.isLast && html`<button type="button" disabled=${work.isRunning} onClick=${() => work.start((signal) => exportCsv(sent, signal))}>Export CSV</button>`}
        ${work.isRunning && html`<button type="button" onClick=${work.stop}>Stop</button>`}
        <kbd class="wide">Ctrl Enter</kbd><button class="primary">Run</button>
      </footer>
    </form>
    ${failure(work.problem)}
    ${work.problem?.place && blamed(sent, work.problem.place)}
    ${shown}
    ${session.services.sql ? h(Catalog, { suggest: setSql }) : withoutServer()}
    ${sql && dialogs({ execute: () => change(api.sqlExecute, { title: 'Run the statements', verb: 'Run', request: () => ({ sql, fromStart }) }) })}`;
}

export const Sql = () => html`${heading('SQL')}${h(Editor, {})}`;
