// A visitor of the console in Chromium. It notes every error of the page, every violation of the
// policy and every request to another origin, and each of them fails the step.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { installed, options, PATIENCE_MS, work } from './servers.mjs';

const WIDE = { width: 1280, height: 800 };
const NARROW = { width: 400, height: 800 };

const browser = await installed('playwright-core').chromium.launch({
  executablePath: process.env.CHROMIUM,
  args: ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'],
});

export const closeBrowser = () => browser.close();
/** @type {string[]} */
export const faults = [];
/** The routes that a page has called with success, previews aside. */
export const called = new Set();

export class Visitor {
  isRefusalExpected = false;

  /** Opens a link in a browser without a session. A console with TLS has a certificate of the test's own authority. */
  static async of(/** @type {string} */ link) {
    const context = await browser.newContext({ viewport: WIDE, ignoreHTTPSErrors: link.startsWith('https:'), permissions: ['clipboard-read', 'clipboard-write'] });
    context.setDefaultTimeout(PATIENCE_MS);
    const visitor = new Visitor(await context.newPage(), new URL(link).origin);
    await context.addInitScript(() => addEventListener('securitypolicyviolation', (it) => console.error(`violation of ${it.violatedDirective}`)));
    await visitor.page.goto(link);
    await visitor.page.locator('main').waitFor();
    return visitor;
  }

  /**
   * @param {import('playwright-core').Page} page
   * @param {string} origin
   */
  constructor(page, origin) {
    this.page = page;
    this.origin = origin;
    this.dialog = page.getByRole('dialog');
    page.on('pageerror', (error) => faults.push(error.stack));
    page.on('dialog', (it) => faults.push(`a script has opened ${it.message()}`));
    page.on('request', (it) => new URL(it.url()).origin !== origin && faults.push(`a request to ${it.url()}`));
    page.on('response', (it) => it.ok() && !it.request().postData()?.includes('"preview":true') && called.add(it.url().split('/api/')[1]));
    page.on('console', (it) => {
      // Chromium logs each answer that is not a success.
      const isExpected = this.isRefusalExpected && it.text().startsWith('Failed to load resource') && it.location().url.includes('/api/');
      if (it.type() === 'error' && !isExpected) faults.push(`${it.text()} at ${it.location().url}`);
    });
  }

  /** Runs steps in which the API may refuse, and leaves their page. */
  async refused(/** @type {() => Promise<void>} */ steps) {
    this.isRefusalExpected = true;
    try {
      await steps();
      await this.open('nowhere');
    } finally {
      this.isRefusalExpected = false;
    }
  }

  async open(/** @type {string} */ place) {
    await this.page.evaluate((hash) => new Promise((done) => {
      if (location.hash === hash) done();
      addEventListener('hashchange', () => setTimeout(done), { once: true });
      location.hash = hash;
    }), `#/${place}`);
  }

  /** Calls the API as the page does. */
  ask(/** @type {string} */ name, /** @type {object} */ request) {
    return this.page.evaluate(async ([name, request]) => (await import('./api.js'))[name](request), [name, request]);
  }

  async sees(/** @type {(string|RegExp)[]} */ ...texts) {
    for (const text of texts) await this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  row(/** @type {string} */ text) {
    return this.page.locator('main tbody tr').filter({ hasText: text });
  }

  click(/** @type {string} */ name, within = this.page.locator('body')) {
    return within.getByRole('button', { name, exact: true }).or(within.getByRole('link', { name, exact: true })).last().click();
  }

  async fill(/** @type {Record<string, string>} */ fields, within = this.page.locator('body')) {
    for (const [label, value] of Object.entries(fields)) {
      const field = within.getByLabel(label, { exact: true }).and(this.page.locator('input, select, textarea'));
      const type = await field.evaluate((it) => it.type);
      await (type === 'select-one' ? field.selectOption(value) : type === 'file' ? field.setInputFiles(value) : field.fill(value));
    }
  }

  /**
   * Makes a change through its dialog, which must first show the effect and the command.
   * @param {string} button
   * @param {{fields?: Record<string, string>, command: RegExp, confirm?: string, within?: import('playwright-core').Locator, look?: string}} steps
   */
  async change(button, { fields, command, confirm, within, look }) {
    const { dialog } = this;
    await this.click(button, within);
    if (fields) {
      await this.fill(fields, dialog);
      await this.click('Preview', dialog);
    }
    const failure = async () => assert.deepEqual(await dialog.getByRole('alert').allInnerTexts(), []);
    await dialog.locator('.sentence, [role=alert]').first().waitFor();
    await failure();
    assert.match(await dialog.locator('.command pre').innerText(), command);
    const apply = dialog.locator('footer button').last();
    assert.equal(await apply.isDisabled(), confirm !== undefined, 'only a change that asks for a name is locked');
    if (confirm !== undefined) await dialog.locator('#confirm').fill(confirm);
    if (look) await this.look(look);
    await apply.click();
    await this.page.waitForFunction(() => !document.querySelector('dialog') || document.querySelector('dialog [role=alert]'));
    await failure();
  }

  /** @type {(kind: string, look?: string) => Promise<string>} Saves the records that are shown, and returns the file. */
  async exported(kind, look) {
    await this.click('Export');
    await this.dialog.getByRole('radio', { name: kind, exact: true }).check();
    if (look) await this.look(look);
    const [download] = await Promise.all([this.page.waitForEvent('download'), this.click('Save')]);
    const file = join(work, download.suggestedFilename());
    await download.saveAs(file);
    return file;
  }

  /** Checks the page as it is now, wide and light, and narrow and dark. */
  async look(/** @type {string} */ name) {
    const { page } = this;
    await page.waitForFunction(() => !document.querySelector('[aria-busy=true]'));
    if (!(await page.evaluate(() => 'axe' in globalThis))) await page.evaluate(installed('axe-core').source);
    const obeyed = await page.evaluate(() => /(?![\n\t])[\p{Cc}\u202a-\u202e\u2066-\u2069]/u.exec(document.title + document.body.innerText)?.[0]);
    assert.equal(obeyed, undefined, `${name} shows a control character`);
    assert.equal(await page.locator('main img:not([src="icon.svg"]), dialog img, body script').count(), 0, `${name} has made elements of a text`);
    const unexplained = await page.locator('main button:disabled:not(.pager *, form footer *)').evaluateAll((all) => all
      .filter((it) => !document.getElementById(it.getAttribute('aria-describedby')?.split(' ')[0])?.checkVisibility()).map((it) => it.textContent));
    assert.deepEqual(unexplained, [], `${name} does not say why these are disabled`);
    for (const [size, colorScheme, isChecked] of [[NARROW, 'dark', true], [NARROW, 'light', false], [WIDE, 'dark', false], [WIDE, 'light', true]]) {
      if (!isChecked && !options.screenshots) continue;
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme });
      if (options.screenshots) await page.screenshot({ path: join(options.screenshots, `${name}-${size.width}-${colorScheme}.png`), caret: 'initial' });
      if (!isChecked) continue;
      const findings = await page.evaluate(async (rules) => {
        const { violations } = await globalThis.axe.run({ resultTypes: ['violations'], preload: false, ...rules });
        const serious = violations.filter((it) => it.impact === 'serious' || it.impact === 'critical');
        const overflow = document.documentElement.scrollWidth > innerWidth ? ['the page is wider than the window'] : [];
        return [...overflow, ...serious.map((it) => `${it.id}: ${it.nodes[0].html.slice(0, 200)} ${it.nodes[0].failureSummary}`)];
      }, size === WIDE ? {} : { runOnly: ['color-contrast', 'scrollable-region-focusable', 'link-name', 'button-name', 'link-in-text-block'] });
      faults.push(...findings.map((it) => `${name}, ${size.width} pixels, ${colorScheme}: ${it}`));
    }
  }

  close() {
    return this.page.context().close();
  }
}
