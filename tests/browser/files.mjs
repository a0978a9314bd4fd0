// Checks the page's files without a browser: the vendored ones, their size, and what ours must not contain.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';

const MAX_BYTES = 300_000;
const assets = new URL('../../crates/console/assets/', import.meta.url);
const read = (/** @type {string} */ name) => readFileSync(new URL(name, assets));

const listed = String(read('vendor/list.txt')).trim().split('\n').filter((it) => !it.startsWith('#')).map((it) => it.split(/ +/));
const { devDependencies: typed } = JSON.parse(String(read('../../../.ci/package.json')));
assert.deepEqual(readdirSync(new URL('vendor', assets)).sort(), ['list.txt', ...listed.map((it) => it[4])].sort());
for (const [name, version, , , file, sum] of listed) {
  assert.equal(createHash('sha256').update(read(`vendor/${file}`)).digest('hex'), sum, `${file} is not as npm has it`);
  assert.equal(typed[name], version, `tsc checks the page against another version of ${name}`);
  assert.ok(listed.some((it) => it[4] === `LICENSE-${name}`), `${name} has no licence`);
}

const served = readdirSync(assets, { recursive: true }).filter((it) => /\.(html|m?js|css|svg)$/.test(it));
// As in the console's build.rs, our scripts are served without their JSDoc.
const asServed = (/** @type {string} */ name) => (/^(?!vendor).*\.js$/.test(name) ? String(read(name)).replace(/\/\*\*.*?\*\//gs, (it) => it.replace(/./g, '')) : read(name));
const bytes = served.reduce((sum, it) => sum + Buffer.byteLength(asServed(it)), 0);
assert.ok(bytes < MAX_BYTES, `the page has ${bytes} bytes`);

const own = served.filter((it) => !it.startsWith('vendor')).map((it) => [it, String(read(it)).replace('http://www.w3.org/2000/svg', '')]);
for (const [name, text] of own) {
  assert.equal(/\w:\/\/|["'(]\/\/|innerHTML|outerHTML|insertAdjacentHTML|\bstyle=|\beval\(/i.exec(text)?.[0], undefined, name);
  if (name !== 'api.js') assert.equal(/JSON\.parse|\bfetch\(/.exec(text)?.[0], undefined, `only api.js asks and parses, and not ${name}`);
}

const pages = own.filter(([name]) => name !== 'api.js').map(([, text]) => text).join('');
for (const [, name] of String(read('api.js')).matchAll(/^export const (\w+)/gm)) {
  assert.ok(new RegExp(`\\bapi\\.${name}\\b`).test(pages), `no page uses api.${name}`);
}
console.log(`ok   the page's ${served.length} files have ${bytes} bytes`);
