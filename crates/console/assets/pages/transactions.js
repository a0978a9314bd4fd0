// The open transactions, and the partitions that each holds back.

import * as api from '../api.js';
import { change, dialogs, rowAction, whole } from '../lib/change.js';
import { counted, millis } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { empty, faint, heading, link, loaded, note, state } from '../lib/parts.js';
import { pagedTable } from '../lib/table.js';

const SHOWN_PARTITIONS = 10;

/** @param {api.Transaction} transaction */
const held = ({ partitions, isHanging }) => html`
  ${partitions.slice(0, SHOWN_PARTITIONS).map((it) => html`
    <div>
      ${link('topics', it.topic)} ${faint(`partition ${it.partition}, from offset ${it.start}${it.heldBack === null ? '' : `: ${counted(it.heldBack, 'record')}`}`)}
      ${isHanging && rowAction('abort-hanging', 'Abort', `${it.topic}:${it.partition}:${it.start}`)}
    </div>`)}
  ${partitions.length > SHOWN_PARTITIONS && faint(`and ${partitions.length - SHOWN_PARTITIONS} more`)}`;

/** @type {(request: () => Parameters<typeof api.abortTransaction>[0]) => import('../lib/html.js').View} */
const abort = (request) => change(api.abortTransaction, { title: 'Abort the transaction', verb: 'Abort', isDangerous: true, request });

export function Transactions() {
  const load = useLoad(api.transactions, {});
  return html`
    ${heading(html`Open transactions <small>${load.data?.rows.length}</small>`)}
    ${loaded(load, ({ rows, gaps }) => html`
      ${rows.some((it) => it.isHanging) && note('problem', 'A hanging transaction never times out.', 'Until it is aborted, consumers with read_committed cannot read past it.')}
      ${rows.length === 0
        ? empty(gaps.length > 0 ? 'No open transaction was found' : 'No transaction is open', 'Open transactions appear here. They block read_committed consumers.')
        : pagedTable('Transactions', rows, [
          ['Transactional id', (it) => it.id ?? faint('unknown'), 'mono wrap'],
          ['State', (it) => state(it.isHanging ? 'Hanging' : it.state)],
          ['Open for', (it) => millis(it.ageMs), 'number'],
          ['Timeout', (it) => millis(it.timeoutMs), 'number wide'],
          ['Producer id', (it) => it.producerId, 'number mono wide'],
          ['Blocked partitions', held, 'main'],
          ['Actions', (it) => !it.isHanging && it.id !== null && rowAction('abort', 'Abort', it.id), 'end'],
        ])}`)}
    ${dialogs({
      abort: (id) => abort(() => ({ id })),
      'abort-hanging': (of) => abort(() => {
        const [topic, partition = '', start = ''] = of.split(':');
        return { topic, partition: whole(partition), start };
      }),
    })}`;
}
