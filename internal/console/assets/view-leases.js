import { call, codes, quiet } from './api.js';
import { fromBase64, plural, show } from './bytes.js';
import { confirm, empty, h, notice, renew, repeat, say, table, toast } from './dom.js';
import { address } from './router.js';

const pageSize = 50;
const fewKeys = 5;

const hex = (id) => BigInt(id).toString(16);

/** Returns the ID that hex or etcdctl has written, or undefined if the text is no ID. */
function parseID(text) {
  const [, minus, digits] = /^(-?)([0-9a-f]{1,16})$/i.exec(text) ?? [];
  return digits && String(BigInt.asIntN(64, BigInt(`0x${digits}`) * (minus ? -1n : 1n)));
}

/** Returns seconds as text: 1 d 2 h, 3 min 4 s. */
function duration(seconds) {
  const s = Math.max(0, Math.round(seconds));
  const parts = [[Math.floor(s / 86400), 'd'], [Math.floor(s / 3600) % 24, 'h'], [Math.floor(s / 60) % 60, 'min'], [s % 60, 's']];
  const first = parts.findIndex(([n]) => n > 0);
  return first < 0 ? '0 s' : parts.slice(first, first + 2).filter(([n]) => n > 0).map(([n, unit]) => `${n} ${unit}`).join(' ');
}

/** Reads a lease. Without the permission for its keys it has none. */
async function readLease(id, signal) {
  const ask = (keys) => call('v3/lease/timetolive', { ID: id, keys }, signal);
  const answer = await ask(true).catch((error) => {
    if (error.code !== codes.denied) throw error;
    return ask(false).then((a) => ({ ...a, hidden: true }));
  });
  return { id, ttl: Number(answer.TTL ?? 0), granted: Number(answer.grantedTTL ?? 0), keys: answer.hidden ? null : (answer.keys ?? []).map(fromBase64), read: Date.now() };
}

/** Returns the IDs of all leases, or only that of the address. One lease needs no permission for the keys of others. */
async function listLeases(only, signal) {
  if (only) return [parseID(only)].filter(Boolean);
  const { leases = [] } = await call('v3/lease/leases', {}, signal);
  return leases.map((l) => l.ID);
}

/** Asks whether to revoke a lease. If it gains keys while the dialog is open, the question is repeated once. */
async function confirmRevocation(lease, signal) {
  const effect = ({ keys }) => (keys === null ? 'This deletes its keys.' : `This deletes ${plural(keys.length, 'key')}.`);
  if (!(await confirm('Revoke this lease?', `Lease ${hex(lease.id)}. ${effect(lease)}`, 'Revoke'))) return false;
  const now = await readLease(lease.id, signal);
  if (!lease.keys || (now.keys && new Set(lease.keys).isSupersetOf(new Set(now.keys)))) return true;
  return confirm('Revoke this lease?', `Lease ${hex(lease.id)} has gained keys, and may gain more. ${effect(now)}`, 'Revoke');
}

export function mount(root, signal) {
  const status = h('div', { role: 'status' });
  const box = h('div', { class: 'panel' });
  const foot = h('div', { class: 'row' });
  root.append(h('h1', {}, 'Leases'), status, box, foot);
  let most = pageSize;
  let only; // a lease in the address
  let clocks = [];
  const opened = new Set(); // leases with all keys

  const keysOf = (lease) => {
    if (lease.keys === null) return h('span', { class: 'quiet' }, 'You may not read all keys of this lease.');
    if (lease.keys.length === 0) return h('span', { class: 'quiet' }, 'none');
    const all = opened.has(lease.id);
    const some = all ? lease.keys : lease.keys.slice(0, fewKeys);
    return h('ul', { class: 'plain' }, some.map((key) => h('li', {}, h('a', { class: 'key', href: address('keys', { key }) }, show(key)))),
      !all && lease.keys.length > fewKeys && h('li', {}, h('button', { type: 'button', class: 'link', id: `more-${hex(lease.id)}`, onclick: () => { opened.add(lease.id); draw(); } }, `${plural(lease.keys.length - fewKeys, 'more key')}`)));
  };

  const revoke = async (lease) => {
    try {
      if (!(await confirmRevocation(lease, signal))) return;
      await call('v3/lease/revoke', { ID: lease.id });
      toast('Revoked.');
      draw();
    } catch (error) {
      toast(error.message);
    }
  };

  let turn = 0;
  const draw = async () => {
    const mine = ++turn;
    try {
      const ids = await listLeases(only, signal);
      const read = (await Promise.all(ids.slice(0, most).map((id) => readLease(id, signal)))).filter((l) => l.ttl >= 0);
      if (mine !== turn) return;
      say(status, only ? h('p', {}, `Lease ${only} only. `, h('a', { href: address('leases') }, 'Show all leases')) : ids.length > 0 && h('p', { class: 'quiet' }, plural(ids.length, 'lease')));
      clocks = read.map((lease) => ({ lease, element: h('span') }));
      renew(box, read.length === 0
        ? empty(only ? 'This lease has ended.' : 'There are no leases.', !only && 'A lease deletes its keys when its time is over. Clients grant them.')
        : table('Leases', ['Lease', 'Time left', 'Keys', 'Action'], read.map((lease, i) => [
          h('code', {}, hex(lease.id)),
          h('span', {}, clocks[i].element, h('span', { class: 'quiet' }, ` of ${duration(lease.granted)}`)),
          keysOf(lease),
          h('button', { type: 'button', id: `revoke-${hex(lease.id)}`, 'aria-label': `Revoke ${hex(lease.id)}`, onclick: () => revoke(lease) }, 'Revoke'),
        ])));
      foot.replaceChildren(...(ids.length > most ? [h('button', { type: 'button', onclick: () => { most += pageSize; draw(); } }, 'Show more leases')] : []));
      tick();
    } catch (error) {
      if (quiet(error, signal) || mine !== turn) return;
      box.replaceChildren();
      say(status, notice('bad', error.code === codes.denied ? 'You may not see leases: that needs the permission to read all of their keys.' : error.message));
    }
  };
  const tick = () => clocks.forEach(({ lease, element }) => { element.textContent = duration(lease.ttl - (Date.now() - lease.read) / 1000); });
  const timer = setInterval(tick, 1000);
  signal.addEventListener('abort', () => clearInterval(timer));
  repeat(5000, signal, draw);
  return { update({ id }) { if (id !== only) { only = id; draw(); } } };
}
