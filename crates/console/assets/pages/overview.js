// The first page: what is wrong, in sentences, and then what the cluster is doing.

import * as api from '../api.js';
import { chart, trend } from '../lib/chart.js';
import { bytes, compact, count, counted, lagAge, lagRange, rate, words } from '../lib/format.js';
import { html } from '../lib/html.js';
import { icon } from '../lib/icons.js';
import { useLoad } from '../lib/load.js';
import { empty, faint, figures, heading, link, loaded, note, section, withCommands } from '../lib/parts.js';
import { linkTo } from '../lib/place.js';
import { table } from '../lib/table.js';
import { noTopics, topicSize } from './topics.js';

/** @typedef {Awaited<ReturnType<typeof api.overview>>} Answer */

const isDenied = (/** @type {api.Check} */ it) => it.notChecked.length > 0 && it.notChecked.every((why) => why.startsWith('this user lacks'));

/** @param {Answer} answer */
function diagnosis({ checks, status, stale, isPartial }) {
  const findings = checks.flatMap((it) => it.findings);
  const problems = findings.filter((it) => it.severity === 'problem');
  const warnings = findings.filter((it) => it.severity !== 'problem');
  /** @type {[api.Status, string]} */
  let [tone, verdict] = ['ok', 'The cluster is healthy'];
  if (status === 'unknown') [tone, verdict] = ['unknown', isPartial ? 'Checking the cluster…' : 'No problem found, but some checks could not run'];
  if (warnings.length > 0) [tone, verdict] = ['warning', `The cluster is running, with ${counted(warnings.length, 'warning')}`];
  const both = `${counted(problems.length, 'problem')}${warnings.length > 0 ? ` and ${counted(warnings.length, 'warning')}` : ''}`;
  if (problems.length > 0) [tone, verdict] = ['problem', `${both} ${findings.length === 1 ? 'needs' : 'need'} attention`];
  if (stale) [tone, verdict] = ['problem', 'The state of the cluster is unknown'];
  const links = (/** @type {api.Finding} */ it) => it.links.map((to) => html` <a class="chip" href=${linkTo(to)}>${to.page === 'broker' ? `Broker ${to.name}` : to.name || words(to.page)}</a>`);
  const denied = checks.filter(isDenied);
  return html`
    <section class="diagnosis">
      <h2 class=${tone}><span class="seal">${icon(tone)}</span>${verdict}</h2>
      ${[...problems, ...warnings].map((it) => note(it.severity, it.message, html`${withCommands(it.advice, it.commands)}${links(it)}`))}
      <ul class="checks">
        ${checks.filter((it) => it.status !== 'n/a' && !isDenied(it) && !(stale && it.status === 'ok') && (it.findings.length === 0 || it.notChecked.length > 0)).map((it) => html`
          <li class=${it.status}>${icon(it.status)}<span><strong>${words(it.name)}</strong> ${faint([it.summary, ...it.notChecked].filter(Boolean).join(' '))}</span></li>`)}
      </ul>
      ${denied.length > 0 && html`
        <details><summary>Not checked with your permissions: ${denied.map((it) => it.name).join(', ')}</summary>
          ${denied.map((it) => html`<p class="faint">${words(it.name)}: ${it.notChecked.join('; ')}</p>`)}
        </details>`}
    </section>`;
}

/** @param {Answer} answer */
const activity = ({ history, busiest, furthestBehind, groups }) => html`
  ${chart({ label: 'Records per second', times: history.times, values: history.rates, format: compact })}
  <div class="columns">
    ${section('Busiest topics', table('Busiest topics', busiest, [
      ['Topic', (it) => link('topics', it.name), 'main'],
      ['Size', topicSize, 'number wide'],
      ['Records/s', (it) => trend(rate(it.rate), it.trend), 'number'],
    ]))}
    ${section('Groups furthest behind', furthestBehind.length === 0
      ? empty(groups === 0 ? 'No consumer groups yet' : 'No group is behind')
      : table('Groups furthest behind', furthestBehind, [
        ['Group', (it) => link('groups', it.name), 'main'],
        ['Behind', lagAge, 'number wide'],
        ['Lag', (it) => trend(lagRange(it), it.trend), 'number'],
      ]))}
  </div>`;

export function Overview() {
  const load = useLoad(api.overview, {});
  return html`
    ${heading('Overview', load.data?.clusterId && faint(html`Cluster <code>${load.data.clusterId}</code>`))}
    ${loaded(load, (it) => html`
      ${diagnosis({ ...it, stale: load.problem ?? it.stale })}
      ${figures([
        ['Records per second', rate(it.rate)], ['Brokers', count(it.brokers)], ['Topics', count(it.topics)],
        ['Partitions', count(it.partitions), it.internalPartitions > 0 && `and ${count(it.internalPartitions)} internal`], ['Groups', count(it.groups)], ['On disk', bytes(it.bytes)],
      ])}
      ${it.topics === 0 ? noTopics() : activity(it)}`)}`;
}
