import { call, codes, quiet, refresh, session } from './api.js';
import { plural, prefixEnd, prefixRange, read, show } from './bytes.js';
import { Detail } from './detail.js';
import { empty, h, notice } from './dom.js';
import { Level } from './levels.js';
import { merge, rightsOf } from './rights.js';
import { address, go } from './router.js';
import { Tree } from './tree.js';

/** Returns what the top of the tree has: all keys, or the ranges that the user may read. */
async function top(signal) {
  await refresh();
  if (!session.enabled) return Level.below('');
  const { root, permissions } = await rightsOf(session.name, signal);
  const ranges = merge(permissions.filter((p) => p.reads));
  if (root || ranges.some((r) => r.start <= '\0' && r.end === null)) return Level.below('');
  return ranges.map(({ start, end }) => {
    if (end === start + '\0') return { key: start };
    if (end === prefixEnd(start)) return { folder: start, label: show(start) };
    const base = start.slice(0, start.lastIndexOf('/') + 1);
    const level = new Level({ base: end !== null && end <= prefixEnd(base) ? base : '', start, end: end ?? '\0' });
    return { folder: start, label: `${show(start)} … ${end === null ? '' : show(end)}`, level };
  });
}

export function mount(root, signal) {
  const found = h('p', { class: 'quiet found', role: 'status' });
  const prefix = h('input', { id: 'search', type: 'search', placeholder: 'Prefix, such as app/', 'aria-label': 'Show keys with this prefix', 'aria-keyshortcuts': '/', autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  const tree = new Tree({ signal, select: (key) => go('keys', { key }) });
  tree.failed = (error) => found.replaceChildren(notice('bad', error.message));
  const box = h('div', { class: 'panel tree-box' }, tree.element);
  const detail = new Detail(h('section', { class: 'panel detail', 'aria-label': 'Key' }), { signal, changed: () => load() });
  const fresh = h('a', { class: 'button', href: address('keys', { new: '' }) }, 'New key');
  let turn = 0;

  const load = async () => {
    const mine = ++turn;
    const wanted = read(prefix.value);
    fresh.href = address('keys', { new: wanted });
    try {
      const source = wanted ? Level.matching(wanted) : await top(signal);
      if (mine !== turn) return;
      const entries = await tree.fill(source);
      if (mine !== turn) return;
      box.querySelector('.empty')?.remove();
      tree.element.hidden = entries === 0;
      if (entries === 0) {
        box.append(wanted ? empty('No key has this prefix.') : source instanceof Level ? empty('There are no keys yet.', h('a', { href: address('keys', { new: '' }) }, 'Create the first one')) : empty('You may read no keys.', 'Your roles have no permission to read.'));
      }
      found.replaceChildren();
      if (source instanceof Level) {
        const { count } = await call('v3/kv/range', { ...prefixRange(wanted), count_only: true }, signal);
        if (mine === turn && entries) found.replaceChildren(plural(count, 'key'));
      }
    } catch (error) {
      if (!quiet(error, signal) && mine === turn) found.replaceChildren(notice('bad', error.code === codes.denied ? 'You may not read all keys with this prefix.' : error.message));
    }
  };
  let wait;
  prefix.addEventListener('input', () => { clearTimeout(wait); wait = setTimeout(load, 200); });

  root.append(h('h1', { class: 'unseen' }, 'Keys'), h('div', { class: 'keys' },
    h('section', { class: 'side', 'aria-label': 'Tree of keys' },
      h('form', { class: 'row', role: 'search', onsubmit: (e) => { e.preventDefault(); clearTimeout(wait); load(); } }, prefix, fresh),
      found, box),
    detail.element));
  load();

  return {
    /** Shows the key in the address. */
    update({ key, new: name }) {
      root.lastElementChild.classList.toggle('one', key !== undefined || name !== undefined);
      tree.mark(key);
      if (name !== undefined) detail.create(name);
      else if (key !== undefined) detail.show(key);
      else detail.clear();
    },
  };
}
