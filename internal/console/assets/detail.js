// One key: its value, the editor, and its history.

import { call, codes, quiet } from './api.js';
import { range, read, show, size, toBase64 } from './bytes.js';
import { view as difference } from './diff.js';
import { confirm, empty, h, notice, renew, repeat, toast } from './dom.js';
import { History, decode, readKey } from './history.js';
import { address, draft, go } from './router.js';
import { bestForm, comparable, comparables, editable, forms, readOnly } from './value.js';

/** Values above this size are shown in part. */
const mostShown = 256 << 10;

const leaseName = (id) => id.toString(16);

/** Writes a value if the key is still at revision modified (0: does not exist). Returns what is there otherwise. */
async function put(key, value, modified) {
  const compare = [{ key: toBase64(key), target: 'MOD', result: 'EQUAL', mod_revision: String(modified) }];
  const write = { key: toBase64(key), value: toBase64(value), ignore_lease: modified > 0 };
  const answer = await call('v3/kv/txn', { compare, success: [{ request_put: write }], failure: [{ request_range: { key: toBase64(key) } }] });
  if (answer.succeeded) return { saved: true };
  const kv = answer.responses?.[0]?.response_range?.kvs?.[0];
  return { saved: false, current: kv && decode(kv) };
}

async function remove(key, modified) {
  const compare = [{ key: toBase64(key), target: 'MOD', result: 'EQUAL', mod_revision: String(modified) }];
  return (await call('v3/kv/txn', { compare, success: [{ request_delete_range: { key: toBase64(key) } }] })).succeeded === true;
}

/** Returns buttons of which one is pressed. options is a list of [id, name, disabled]. */
function choice(label, options, chosen, choose) {
  const buttons = options.map(([id, name, disabled]) => h('button', { type: 'button', id: `choose-${id}`, disabled: Boolean(disabled), 'aria-pressed': String(id === chosen), onclick: () => choose(id) }, name));
  return h('div', { class: 'choice', role: 'group', 'aria-label': label }, buttons);
}

const formChoice = (raw, chosen, choose) => choice('Form of the value', Object.entries(forms).map(([id, form]) => [id, form.name, form.show(raw) === null]), chosen, choose);

/** Shows a value as text. */
function valueView(raw, form) {
  if (raw === '') return empty('The value is empty.');
  const part = raw.slice(0, mostShown);
  const cut = part.length < raw.length;
  const { view = forms[form].show } = forms[form];
  const text = cut && form !== 'hex' ? forms[form].show(raw).slice(0, mostShown) : view(part);
  return [
    cut && notice('info', `These are the first ${size(mostShown)} of ${size(raw.length)}.`),
    h('pre', { class: `value ${form}`, tabindex: '0', 'aria-label': 'Value' }, text),
  ];
}

/**
 * Edits a value. save(raw) stores it; the editor closes when it returns true. The text can change its
 * form while it is edited.
 */
function editor({ raw, original, form, save, cancel }) {
  let current = form;
  const problem = h('p', { class: 'problem', role: 'alert' });
  const text = h('textarea', { class: 'value', spellcheck: 'false', autocapitalize: 'off', autocomplete: 'off', 'aria-label': 'Value', value: editable(form, raw) ?? '', oninput: () => { draft.unsaved = true; problem.textContent = ''; } });
  const parsed = () => forms[current].parse(text.value, original ?? '');
  const forChoice = h('div');
  const attempt = (work) => {
    try {
      return work();
    } catch (error) {
      problem.textContent = error.message;
      text.focus();
      return undefined;
    }
  };
  const choose = () => renew(forChoice, choice('Form of the value', Object.entries(forms).map(([id, f]) => [id, f.name]), current, (next) => attempt(() => {
    const now = parsed();
    const shown = now === '' ? '' : editable(next, now);
    const why = shown === null ? `The text cannot be shown as ${forms[next].name}.` : readOnly(next, now);
    if (why) throw new Error(why);
    text.value = shown;
    current = next;
    choose();
  })));
  choose();
  const saving = h('button', { type: 'submit', class: 'primary', 'aria-keyshortcuts': 'Control+Enter' }, 'Save');
  const submit = async (event) => {
    event?.preventDefault();
    const value = attempt(parsed);
    if (value === undefined || saving.disabled) return;
    saving.disabled = true;
    try {
      if (await save(value)) draft.unsaved = false;
    } catch (error) {
      problem.textContent = error.message;
    } finally {
      saving.disabled = false;
    }
  };
  text.addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) submit(event);
  });
  const element = h('form', { class: 'editor', onsubmit: submit }, forChoice, text, problem,
    h('div', { class: 'row' }, saving, h('button', { type: 'button', onclick: () => { draft.unsaved = false; cancel(); } }, 'Cancel'), h('span', { class: 'quiet wide' }, 'Ctrl+Enter saves')));
  return { element, focus: () => text.focus() };
}

/** Shows both values of a conflict. */
function conflict({ mine, current, overwrite, discard, back }) {
  return h('section', { class: 'conflict', 'aria-label': 'Conflict' },
    notice('bad', current
      ? `Nothing was saved: the key has changed since you opened it. It is at revision ${current.modified} now.`
      : 'Nothing was saved: the key was deleted since you opened it.'),
    h('div', { class: 'both' },
      h('figure', {}, h('figcaption', {}, 'Your value'), h('pre', { class: 'value', tabindex: '0' }, comparable(mine))),
      h('figure', {}, h('figcaption', {}, current ? `Stored value, revision ${current.modified}` : 'Stored value'), current ? h('pre', { class: 'value', tabindex: '0' }, comparable(current.value)) : empty('The key does not exist.'))),
    current && [h('h3', {}, 'From the stored value to yours'), difference(...comparables(current.value, mine))],
    h('div', { class: 'row' },
      h('button', { type: 'button', class: 'danger', onclick: overwrite }, 'Replace the stored value'),
      h('button', { type: 'button', onclick: back }, 'Edit mine'),
      h('button', { type: 'button', onclick: discard }, 'Discard mine')));
}

/** Shows keys in an element. changed is called after a key was created or deleted. */
export class Detail {
  constructor(element, { signal, changed }) {
    Object.assign(this, { element, outer: signal, changed });
  }

  /** Ends the work for the last key. Returns the signal for the next. */
  begin() {
    this.controller?.abort();
    this.controller = new AbortController();
    draft.unsaved = false;
    return AbortSignal.any([this.outer, this.controller.signal]);
  }

  put(...content) { this.element.replaceChildren(...[content].flat(Infinity).filter(Boolean)); }

  clear() {
    this.begin();
    this.key = undefined;
    this.put(empty('No key is selected.', 'Select a key to see its value and its history.'));
  }

  async show(key, tab = 'value') {
    const signal = this.begin();
    if (key !== this.key) this.form = undefined;
    this.key = key;
    this.element.ariaBusy = 'true';
    try {
      const { kv, revision } = await readKey(key, 0, signal);
      this.present(kv, revision, tab, signal);
      if (document.activeElement === document.body) this.element.querySelector('h2').focus(); // the tree is hidden on a phone
      if (kv) this.follow(kv, signal);
    } catch (error) {
      if (!quiet(error, signal)) this.put(this.head(), notice('bad', error.code === codes.denied ? 'You may not read this key.' : error.message));
    } finally {
      this.element.ariaBusy = 'false';
    }
  }

  head() {
    return [
      h('a', { class: 'back', href: address('keys') }, '‹ All keys'),
      h('h2', { class: 'key', tabindex: '-1' }, show(this.key)),
    ];
  }

  present(kv, revision, tab, signal) {
    const body = h('div', { class: 'body' });
    const status = h('div', { role: 'status' });
    const bar = h('div', { class: 'row' });
    // Writes use this.shown: this.key changes before the next key is drawn, and while a dialog or a request waits.
    Object.assign(this, { body, status, bar, shown: { key: this.key, signal } });
    const tabs = () => choice('Part', [['value', 'Value'], ['history', 'History']], tab, (next) => {
      tab = next;
      fill();
    });
    const fill = () => {
      renew(bar, tabs(), h('span', { class: 'spring' }),
        h('a', { class: 'button', href: address('watch', { key: this.key }) }, 'Watch'),
        kv ? [h('button', { type: 'button', id: 'edit', 'aria-keyshortcuts': 'e', onclick: () => this.edit(kv) }, 'Edit'), h('button', { type: 'button', onclick: () => this.remove(kv) }, 'Delete')] : []);
      if (tab === 'history') this.history(revision, signal);
      else this.value(kv);
    };
    this.put(this.head(), kv && h('dl', { class: 'facts' },
      h('div', {}, h('dt', {}, 'Revision'), h('dd', {}, kv.modified)),
      h('div', {}, h('dt', {}, 'Version'), h('dd', {}, kv.version)),
      h('div', {}, h('dt', {}, 'Created at'), h('dd', {}, kv.created)),
      h('div', {}, h('dt', {}, 'Size'), h('dd', {}, size(kv.value.length))),
      kv.lease !== 0n && h('div', {}, h('dt', {}, 'Lease'), h('dd', {}, h('a', { href: address('leases', { id: leaseName(kv.lease) }) }, leaseName(kv.lease))))),
    bar, status, body);
    fill();
  }

  value(kv) {
    if (!kv) {
      this.body.replaceChildren(empty('This key does not exist.', h('a', { href: address('keys', { new: this.key }) }, 'Create it'), ', or look at its history.'));
      return;
    }
    if (!this.form || forms[this.form].show(kv.value) === null) this.form = bestForm(kv.value);
    renew(this.body, kv.value !== '' && formChoice(kv.value, this.form, (form) => { this.form = form; this.value(kv); }), valueView(kv.value, this.form));
  }

  /** Shows newer versions as they come. An open editor stays, and what the user is reading. */
  follow(kv, signal) {
    let seen = kv.modified;
    repeat(3000, signal, async () => {
      const { kvs } = await call('v3/kv/range', { ...range(this.key), keys_only: true }, signal).catch(() => ({ kvs: [{ mod_revision: seen }] }));
      const now = Number(kvs?.[0]?.mod_revision ?? 0);
      if (now === seen || signal.aborted) return;
      seen = now;
      if (this.body.querySelector('.conflict')) return;
      if (this.body.querySelector('.editor')) this.status.replaceChildren(notice('info', 'The key has changed since you opened it. If you save, you will see both values.'));
      else if (this.element.contains(document.activeElement) || !getSelection().isCollapsed || this.body.querySelector('.history')) {
        this.status.replaceChildren(notice('info', 'There is a newer version. ', h('button', { type: 'button', class: 'link', onclick: () => this.show(this.key) }, 'Show it')));
      } else this.show(this.key);
    });
  }

  edit(kv, raw = kv.value) {
    let form = forms[this.form]?.show(raw) == null || readOnly(this.form, raw) ? bestForm(raw) : this.form;
    if (readOnly(form, raw)) form = 'hex';
    const { element, focus } = editor({
      raw, form, original: kv.value,
      save: (value) => this.save(kv, value),
      cancel: () => this.show(this.key),
    });
    this.bar.replaceChildren(); // a draft is saved or discarded first
    this.body.replaceChildren(element);
    focus();
  }

  /** Stores a value over the version kv. Returns true if it is saved and its key is still selected. After a conflict, back reopens the editor. */
  async save(kv, value, back) {
    const { key, signal } = this.shown;
    const { saved, current } = await put(key, value, kv?.modified ?? 0);
    if (saved && !kv?.modified) this.changed(key);
    if (signal.aborted) {
      toast(saved ? `Saved ${show(key)}.` : `Nothing was saved: ${show(key)} has changed.`);
      return false;
    }
    if (saved) {
      toast('Saved.');
      draft.unsaved = false;
      this.show(this.key);
      this.element.querySelector('h2')?.focus();
      return true;
    }
    draft.unsaved = true;
    const next = current ?? { value: '', modified: 0 };
    this.status.replaceChildren();
    this.body.replaceChildren(conflict({
      mine: value, current,
      overwrite: () => this.save(current, value).catch((error) => toast(error.message)),
      discard: () => this.show(this.key),
      back: back ?? (() => this.edit(next, value)),
    }));
    return false;
  }

  async remove(kv) {
    const { key, signal } = this.shown;
    if (!(await confirm('Delete this key?', show(key), 'Delete'))) return;
    try {
      if (await remove(key, kv.modified)) {
        toast('Deleted.');
        this.changed(key);
      } else toast('Nothing was deleted: the key has changed. Look at its new value first.');
    } catch (error) {
      toast(error.message);
    }
    if (!signal.aborted) this.show(key);
  }

  /** Shows the form for a new key. */
  create(prefix) {
    const signal = this.begin();
    this.key = undefined;
    const name = h('input', { id: 'new-key', value: show(prefix), autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', required: true });
    const status = h('div', { role: 'status' });
    const body = h('div', { class: 'body' });
    const bar = h('div');
    const { element, focus } = editor({
      raw: '', form: 'text', original: '',
      save: async (value) => {
        if (!name.value) {
          name.focus();
          throw new Error('The key has no name.');
        }
        if (signal.aborted) return false;
        this.key = read(name.value);
        Object.assign(this, { status, body, bar, shown: { key: this.key, signal } });
        name.readOnly = true; // a conflict is about this name, and only this editor reads the field
        try {
          const saved = await this.save(undefined, value, reopen);
          if (saved) go('keys', { key: this.key });
          return saved;
        } finally {
          name.readOnly = !element.isConnected;
        }
      },
      cancel: () => go('keys'),
    });
    const reopen = () => {
      name.readOnly = false;
      body.replaceChildren(element);
      focus();
    };
    body.append(element);
    this.put(h('a', { class: 'back', href: address('keys') }, '‹ All keys'), h('h2', {}, 'New key'), h('label', { class: 'field' }, 'Key', name), status, body);
    name.focus();
  }

  /** Lists the versions of the key, newest first, each with the difference to the one before. */
  history(revision, signal) {
    const versions = new History(this.key, revision);
    const list = h('ol', { class: 'history' });
    const foot = h('div', { class: 'row' });
    this.body.replaceChildren(list, foot);
    let newer; // the last item of the list waits for the version before it
    const append = ({ kv, deleted }) => {
      const title = deleted ? ['Deleted'] : [kv.version === 1 ? 'Created' : 'Changed', h('span', { class: 'quiet' }, ` ${size(kv.value.length)}`)];
      const content = h('div');
      const draw = () => {
        if (!details.open) return;
        const before = item.before?.kv;
        content.replaceChildren(...[kv ? (before && kv.version > 1 ? difference(...comparables(before.value, kv.value)) : valueView(kv.value, bestForm(kv.value))) : h('p', { class: 'quiet' }, 'The key was deleted in this revision.')].flat().filter(Boolean));
      };
      const item = { kv, before: undefined, draw };
      const details = h('details', { ontoggle: draw }, h('summary', {}, h('span', { class: 'revision' }, `Revision ${kv?.modified ?? deleted}`), ' ', title), content);
      if (newer) {
        newer.before = item;
        newer.draw(); // it may be open already
      }
      newer = item;
      list.append(h('li', {}, details));
    };
    const more = async () => {
      foot.replaceChildren(h('span', { class: 'quiet' }, 'Reading …'));
      try {
        for (let i = 0; i < 21; i++) { // one more than is asked for, to compare with
          const version = await versions.older(signal);
          if (!version) break;
          append(version);
        }
        rest();
      } catch (error) {
        if (!quiet(error, signal)) foot.replaceChildren(notice('bad', error.message), h('button', { type: 'button', onclick: more }, 'Try again'));
      }
    };
    const search = async () => {
      try {
        const found = await versions.search(signal, (at) => foot.replaceChildren(h('span', { class: 'quiet' }, `Searching from revision ${at} …`)));
        if (found) {
          append(found);
          await more();
        } else rest();
      } catch (error) {
        if (!quiet(error, signal)) foot.replaceChildren(notice('bad', error.message));
      }
    };
    const rest = () => {
      const end = versions.compacted > 1 ? `Versions before revision ${versions.compacted} were compacted.` : 'There are no older versions.';
      if (versions.done) foot.replaceChildren(h('span', { class: 'quiet' }, list.children.length ? end : `${end} This key has no history.`));
      else if (newer?.kv && newer.kv.version > 1) foot.replaceChildren(h('button', { type: 'button', onclick: more }, 'Show older versions'));
      else foot.replaceChildren(h('span', { class: 'quiet' }, `The key did not exist at revision ${versions.next}.`), h('button', { type: 'button', onclick: search }, 'Search for a deleted version'));
    };
    more();
  }
}
