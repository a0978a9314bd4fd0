// The steps for the columns of records, and for buttons that are disabled.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { columnsOf } from '../../crates/console/assets/lib/selection.js';
import { clientOf, LARGEST, MARKUP } from './data.mjs';
import { eventually, LINK, serve, ui, work } from './servers.mjs';
import { Visitor } from './visitor.mjs';

const ODD_NAME = 'a.b, "c" | \\(d) \u202e';
const sale = (status, total) => `{"id":${LARGEST},"status":"${status}","total":${total},"items":[{"n":1},{"n":2}],${JSON.stringify(ODD_NAME)}:${JSON.stringify(`=${MARKUP}`)}}`;

/** @type {import('./cluster.mjs').Steps} */
export const columnSteps = {
  async columns({ visitor, page, client }) {
    for (const [selection, names] of [
      ['.a, .b.c', ['a', 'b.c']], ['{id, "a, b": .x, $key}', ['id', 'a, b', 'key']], ['.items[] | {n, m: .m}', ['n', 'm']], ['.a, .b | length', ['a, .b | length']],
      ['if .a then 1, 2 else 3 end, .end', ['if .a then 1, 2 else 3 end', 'end']], ['"\\(.a, ")"), x", .b', ['"\\(.a, ")"), x"', 'b']], ['{a: .x}, {a: .y}', ['a', '{a: .y}']],
      ['(.a, ', ['(.a,']], ['.a | .b, .c', ['a | .b', 'a | .c']], ['{a: .x | length, if}', ['a', 'if']],
    ]) {
      const columns = columnsOf(selection);
      assert.deepEqual(columns.map((it) => it.name), names);
      assert.deepEqual(columnsOf(columns.map((it) => it.source).join(', ')), columns, `${selection} changes when it is written back`);
    }

    await client.create('sales');
    await client.send('sales', [
      { key: '{"shop":7}', value: sale('failed', '812.50'), headers: { 'trace-id': 'abc' } }, { key: 'b', value: sale('paid', 5) }, { key: 'c', value: null },
    ]);
    await eventually('the console lists the topic', async () => (await visitor.ask('topics', { search: 'sales' })).total > 0);
    const heads = page.locator('.records th.chosen');
    const shows = (...texts) => eventually(`the first row has ${texts}`, async () => String(await page.locator('.records tbody tr:first-child td.chosen').allInnerTexts()) === String(texts));
    const field = (name) => page.locator('.record').getByRole('button', { name, exact: true });

    await visitor.open(`topics/sales?from=oldest&by=where&q=${encodeURIComponent('.status == "failed" and .total > 800')}`);
    await shows('failed', '812.50');
    await visitor.look('columns-of-a-search');

    await visitor.open('topics/sales?from=oldest&at=0-0');
    await field('"id"').focus();
    for (const key of ['Enter', 'ArrowDown', 'Space']) await page.keyboard.press(key);
    await shows(LARGEST, 'failed');
    await field('"n"').last().click();
    await field('"shop"').click();
    await field('trace-id').click();
    await field('"status"').click();
    await shows(LARGEST, '2', '7', 'abc');
    assert.equal(await page.getByLabel('Columns').inputValue(), '.id, .items[1].n, ($key | fromjson).shop, $headers."trace-id"');
    await visitor.look('columns-picked');

    await visitor.fill({ Columns: '{id, double: (.total * 2)}' });
    await visitor.click('Show');
    await shows(LARGEST, '1625');
    await page.locator('.record samp[role=button]', { hasText: 'a.b' }).click();
    await heads.nth(2).waitFor();
    await visitor.click('Remove the column double');
    await page.reload();
    await page.locator('.records td.chosen', { hasText: '=<' }).first().waitFor();
    assert.equal(await heads.count(), 2);

    const [header, first] = readFileSync(await visitor.exported('CSV', 'columns-export'), 'utf8').split('\r\n');
    assert.match(header, /,key,"id",".*a\.b/);
    assert.ok(first.includes(`,${LARGEST},"'=<`), first);

    await visitor.open('topics/sales?from=live&select=.status');
    await visitor.sees('Waiting for records', 'Export is disabled in this view');
    await client.send('sales', [{ value: sale('new', 1) }]);
    await shows('new');

    await visitor.refused(async () => {
      await visitor.open('topics/sales?select=status');
      await visitor.sees('did you mean');
    });
  },

  async 'disabled actions'() {
    const { address, printed, child } = await serve(['--with', 'connect,ui']);
    const [visitor, client] = [await Visitor.of(await printed(LINK)), await clientOf(address)];
    await visitor.open('connectors');
    await visitor.sees('Create connector is disabled because', '--override ui.allow.connectors=true');
    await visitor.look('connectors-locked');
    await visitor.close();

    const connect = ['--connect', await printed(/^connect ready on (\S+)\s/m)];
    const reader = await Visitor.of(await ui(address, ...connect, '--read-only'));
    await reader.open('connectors');
    await reader.sees('restart ottla ui without --read-only', 'restart ottla ui with --allow-connectors');
    await reader.close();

    await client.create('lines');
    await client.send('lines', [{ value: 'a line' }]);
    const writer = await Visitor.of(await ui(address, ...connect, '--allow-connectors'));
    const file = join(work, 'lines.txt');
    await writer.open('connectors');
    await writer.change('Create connector', { fields: { Name: 'lines', Config: `connector.class=FileStreamSink\ntopics=lines\nfile=${file}` }, command: /connect/ });
    const advice = await writer.page.locator('.suggestion code').innerText();
    assert.equal(await writer.page.locator('.refusal').count(), 0);
    await writer.look('connector-advice');

    await writer.click('Edit config');
    const before = await writer.dialog.getByLabel('Config', { exact: true }).inputValue();
    await writer.click('Cancel');
    await writer.change('Edit config', { fields: { Config: `${before}\n${advice}` }, command: /connect/ });
    await eventually('the sink writes the line', () => readFileSync(file, 'utf8') === 'a line\n');
    await writer.close();
    child.kill();
  },
};
