import { Away, cancellation, codes, stream } from './api.js';
import { fromBase64, plural, prefixRange, range, read, show, toText } from './bytes.js';
import { empty, h, notice } from './dom.js';
import { address, go } from './router.js';

/** Events that stay in the list, and characters that are shown of a value. */
const most = 300;
const shown = 200;

/** Milliseconds between two updates of the list, and before a new attempt. */
const redraw = 250;
const retry = 2000;

function preview(raw) {
  const text = toText(raw.slice(0, 4 * shown)) ?? toText(raw);
  if (text === null) return `${plural(raw.length, 'byte')}, no text`;
  return text.length > shown ? text.slice(0, shown) + ' …' : text;
}

function row({ time, kv, type }) {
  const key = fromBase64(kv.key);
  const deleted = type === 'DELETE';
  return h('li', {},
    h('span', { class: 'time' }, time),
    h('span', { class: `badge ${deleted ? 'bad' : 'good'}` }, deleted ? 'Delete' : 'Put'),
    h('a', { class: 'key', href: address('keys', { key }) }, show(key)),
    h('code', { class: 'preview' }, deleted ? '' : preview(fromBase64(kv.value))),
    h('span', { class: 'quiet revision' }, `revision ${kv.mod_revision}`));
}

export function mount(root, signal) {
  const name = h('input', { id: 'search', autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', placeholder: 'All keys', 'aria-keyshortcuts': '/' });
  const whole = h('select', {}, h('option', { value: 'prefix' }, 'all keys with this prefix'), h('option', { value: 'key' }, 'this key only'));
  const button = h('button', { type: 'submit', class: 'primary' }, 'Watch');
  const status = h('div', { role: 'status' });
  const counter = h('p', { class: 'quiet' });
  const list = h('ol', { class: 'events', 'aria-label': 'Events, newest first' });
  root.append(h('h1', {}, 'Watch'),
    h('form', { class: 'fields', onsubmit: (e) => {
      e.preventDefault();
      if (running) {
        stop();
        status.querySelector('.empty, .warn')?.remove();
      } else {
        const next = { [whole.value]: read(name.value) };
        if (address('watch', next) === location.hash) start(next);
        else go('watch', next);
      }
    } }, h('label', { class: 'field' }, 'Key or prefix', name), h('label', { class: 'field' }, 'Scope', whole), button),
    status, counter, list);

  let running;
  let total = 0;

  function stop() {
    running?.abort();
    running = undefined;
    button.textContent = 'Watch';
    button.classList.add('primary');
    name.disabled = whole.disabled = false;
  }

  async function start({ key, prefix }) {
    stop();
    const own = running = new AbortController();
    const ends = AbortSignal.any([signal, own.signal]);
    button.textContent = 'Stop';
    button.classList.remove('primary');
    name.disabled = whole.disabled = true;
    total = 0;
    const told = key !== undefined ? show(key) : prefix ? `${show(prefix)}…` : 'all keys';
    list.replaceChildren();
    counter.replaceChildren();
    let waiting = [];
    let lost = []; // the notice of compacted events, which stays as long as the list
    const draw = () => {
      if (waiting.length === 0 && !(ends.aborted && total > 0)) return;
      total += waiting.length;
      list.prepend(...waiting.slice(-most).reverse().map(row));
      while (list.children.length > most) list.lastElementChild.remove();
      waiting = [];
      status.querySelector('.empty')?.remove();
      counter.textContent = `${ends.aborted ? 'Stopped watching' : 'Watching'} ${told}: ${plural(total, 'event')}${total > most ? `, the last ${most} are shown` : ''}`;
    };
    const timer = setInterval(draw, redraw);
    ends.addEventListener('abort', () => { clearInterval(timer); draw(); });
    let next = 0; // the revision to go on from after a lost connection
    while (!ends.aborted) {
      try {
        const create = { ...(key !== undefined ? range(key) : prefixRange(prefix)), start_revision: String(next) };
        for await (const r of stream('v3/watch', [{ create_request: create }], ends)) {
          if (r.canceled) {
            if (!Number(r.compact_revision)) throw cancellation(r.cancel_reason || 'The member has ended the watch.');
            next = Number(r.compact_revision);
            lost = [notice('info', `Events before revision ${next} are lost: they were compacted.`)];
            status.replaceChildren(...lost);
            break;
          }
          if (r.created) next ||= Number(r.header.revision) + 1;
          if (r.created) status.replaceChildren(...lost, ...(total > 0 ? [] : [empty(`Watching ${told}.`, 'Changes will appear here.')]));
          const time = new Date().toLocaleTimeString();
          for (const event of r.events ?? []) {
            waiting.push({ time, ...event });
            next = Number(event.kv.mod_revision) + 1; // the header may be ahead of the events
          }
          if (waiting.length > 4 * most) draw();
        }
      } catch (error) {
        if (ends.aborted) return;
        if (error.code === codes.unavailable || error.needsLogin) {
          status.replaceChildren(...lost, notice('warn', `The watch waits: ${error.message}.`));
        } else if (!(error instanceof Away)) {
          status.replaceChildren(...lost, notice('bad', /permission denied/.test(error.message) ? 'You may not read all of these keys.' : error.message));
          stop();
          return;
        }
      }
      await new Promise((resolve) => setTimeout(resolve, retry));
    }
  }

  return {
    resumes: true, // after a lost connection or a new login
    update(parameters) {
      const { key, prefix } = parameters;
      name.value = show(key ?? prefix ?? '');
      whole.value = key !== undefined ? 'key' : 'prefix';
      if (key !== undefined || prefix !== undefined) start(parameters);
      else {
        stop();
        status.replaceChildren(empty('Nothing is watched.', 'Enter a key or a prefix to see its changes as they happen.'));
      }
    },
  };
}
