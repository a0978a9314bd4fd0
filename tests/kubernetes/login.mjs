// Logs in to the console at $CONSOLE as admin with $PASSWORD, in Chromium, and opens three pages.

import assert from 'node:assert/strict';
import { closeBrowser, faults, Visitor } from '../browser/visitor.mjs';

const visitor = await Visitor.of(`${process.env.CONSOLE}/#/topics`);
visitor.isRefusalExpected = true;
for (const Password of ['wrong', process.env.PASSWORD]) {
  await visitor.fill({ User: 'admin', Password });
  await visitor.click('Log in');
  if (Password === 'wrong') await visitor.page.getByRole('alert').waitFor();
}
await visitor.row('shop-orders').waitFor();
await visitor.open('connectors');
await visitor.row('c2').waitFor();
await visitor.open('schemas');
await visitor.row('s2').waitFor();

await closeBrowser();
assert.deepEqual(faults, []);
