// The configs of a topic, a broker or a group.

import * as api from '../api.js';
import { action, change, dialogs } from '../lib/change.js';
import { bytes, millis, words } from '../lib/format.js';
import { html } from '../lib/html.js';
import { useLoad } from '../lib/load.js';
import { badge, empty, faint, loaded } from '../lib/parts.js';
import { param } from '../lib/place.js';
import { refusals } from '../lib/refusals.js';
import { pagedTable, searchBar } from '../lib/table.js';

/** @param {api.Config} config */
function shown({ name, value, isSecret }) {
  if (value === null) return faint(isSecret ? 'hidden' : 'not set');
  const format = /^\d{4,15}$/.test(value) && (name.endsWith('.ms') ? millis : name.endsWith('.bytes') && bytes);
  return html`${value}${format && html` ${faint(format(Number(value)))}`}`;
}

/** What somebody has chosen comes before hundreds of defaults. */
const rank = (/** @type {api.Config} */ it) => (it.isOwn ? 0 : it.source === 'DEFAULT_CONFIG' ? 2 : 1);

const STATIC = { why: 'for configs that cannot change while the broker runs', how: "Set them in the broker's config file, and restart it." };

/** @param {api.Config} config */
const rowActions = ({ name, isOwn, isReadOnly }) => html`
  ${isOwn && !isReadOnly && action('reset-config', 'Reset', { of: name, kind: 'quiet', area: 'configs' })}
  ${action('set-config', 'Edit', { of: name, kind: 'quiet', area: 'configs', refusal: isReadOnly ? STATIC : undefined })}`;

/** @param {api.Resource} props */
export function Configs({ resource, name }) {
  const load = useLoad(api.configs, { resource, name }, true);
  /** @param {api.Config} [config] */
  const set = (config) => change(api.alterConfigs, {
    title: config ? `Set ${config.name}` : 'Set a config',
    verb: 'Set',
    fields: [
      { name: 'key', label: 'Name', value: config?.name, when: () => !config },
      {
        name: 'value', label: 'Value', value: config?.value ?? '', hint: config?.doc?.replace(/<\/?[a-z][^>]*>/g, ''),
        type: config?.isSecret ? 'password' : config?.value?.includes('\n') ? 'area' : 'text',
        // A secret's field starts empty, and sending it so would erase the secret.
        isOptional: !config?.isSecret,
      },
    ],
    request: ({ key, value }) => ({ resource, name, changes: { [key.trim()]: value } }),
  });
  const reset = (/** @type {string} */ key) =>
    change(api.alterConfigs, { title: `Reset ${key}`, verb: 'Reset', request: () => ({ resource, name, changes: { [key]: null } }) });
  return html`
    ${searchBar('Search configs', action('set-config', 'Set a config', { area: 'configs' }))}
    ${refusals('configs')}
    ${loaded(load, ({ rows }) => {
      const found = rows.filter((it) => it.name.includes(param('search').trim().toLowerCase())).sort((a, b) => rank(a) - rank(b));
      return html`
        ${found.length === 0 ? empty(rows.length === 0 ? 'No config overrides' : 'Nothing matches') : pagedTable('Configs', found, [
          ['Name', (it) => (it.isOwn ? html`<strong>${it.name}</strong>` : it.name), 'mono wrap'],
          ['Value', shown, 'mono main'],
          ['Source', (it) => (it.isOwn ? badge('Set here', 'ok') : faint(words(it.source).replace(/ config$/, ''))), 'wide'],
          ['Default', (it) => it.default !== it.value && it.default, 'mono wrap wide'],
          ['Actions', rowActions, 'end'],
        ])}
        ${dialogs({ 'set-config': (of) => set(rows.find((it) => it.name === of)), 'reset-config': reset })}`;
    })}`;
}
