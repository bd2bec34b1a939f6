import { call, codes, quiet, refresh, session } from './api.js';
import { fromText, prefixEnd, read, show } from './bytes.js';
import { empty, h, notice, table } from './dom.js';
import { covers, interval, permissionsOf, rightsOf, touching } from './rights.js';

/** Returns the range of a permission as text. */
function rangeText({ key, rangeEnd }) {
  if (rangeEnd === '') return [h('code', {}, show(key))];
  if (rangeEnd === '\0') return key <= '\0' ? ['all keys'] : ['all keys from ', h('code', {}, show(key)), ' on'];
  if (rangeEnd === prefixEnd(key)) return ['all keys with the prefix ', h('code', {}, show(key))];
  return ['keys from ', h('code', {}, show(key)), ' to before ', h('code', {}, show(rangeEnd))];
}

/** Returns the name of a user or role with its invisible characters as escapes. */
const named = (name) => show(fromText(name));

const verbs = (p) => (p.reads && p.writes ? 'read and write' : p.reads ? 'read' : 'write');

function rolesOf(permissions) {
  const names = [...new Set(permissions.map((p) => named(p.role)))];
  return `the role${names.length > 1 ? 's' : ''} ${names.join(', ')}`;
}

/** Answers whether a user may do something with a range. */
function verdict(user, rights, verb, wanted, what) {
  const able = rights.permissions.filter((p) => p[verb]);
  const allowed = rights.root || covers(able, wanted);
  const part = touching(able, wanted);
  const name = verb === 'reads' ? 'read' : 'write';
  return h('li', { class: allowed ? 'yes' : 'no' }, h('strong', {}, allowed ? 'Yes: ' : 'No: '), `${named(user)} ${allowed ? 'may' : 'may not'} ${name} ${what}.`,
    h('span', { class: 'quiet' }, rights.root ? ' By the role root.'
      : allowed ? ` By ${rolesOf(part)}.`
        : part.length ? ` Only a part of it, by ${rolesOf(part)}.` : ''));
}

function question(users) {
  const answer = h('ul', { class: 'verdicts' });
  const user = h('select', { id: 'who' }, users.map((name) => h('option', { value: name }, named(name))));
  const key = h('input', { id: 'search', required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', placeholder: 'app/a', 'aria-keyshortcuts': '/' });
  const scope = h('select', {}, h('option', { value: 'key' }, 'this key'), h('option', { value: 'prefix' }, 'all keys with this prefix'), h('option', { value: 'range' }, 'the keys up to …'));
  const end = h('input', { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false' });
  const endField = h('label', { class: 'field', hidden: true }, 'End, not included', end);
  scope.addEventListener('change', () => { endField.hidden = scope.value !== 'range'; });
  return h('section', { class: 'panel padded' }, h('h2', {}, 'What may a user do?'),
    h('form', { class: 'fields', onsubmit: async (event) => {
      event.preventDefault();
      try {
        const start = read(key.value);
        const until = { key: '', prefix: prefixEnd(start), range: read(end.value) || '\0' }[scope.value];
        if (until > '\0' && until <= start) throw new Error('The end must come after the key.');
        const what = { key: show(start), prefix: `all keys with the prefix ${show(start)}`, range: `all keys from ${show(start)} to ${end.value ? `before ${end.value}` : 'the last'}` }[scope.value];
        const name = user.value; // another user may be selected during the request
        const rights = await rightsOf(name);
        answer.replaceChildren(...['reads', 'writes'].map((verb) => verdict(name, rights, verb, interval(start, until), what)));
      } catch (error) {
        answer.replaceChildren(h('li', {}, error.message));
      }
    } }, h('label', { class: 'field' }, 'User', user), h('label', { class: 'field grow' }, 'Key', key), h('label', { class: 'field' }, 'Scope', scope), endField, h('button', { type: 'submit', class: 'primary' }, 'Check')),
    h('div', { role: 'status' }, answer));
}

/** Users and roles whose rows are shown. Each needs a call. */
const most = 200;

const part = (names) => names.length > most && h('span', { class: 'quiet' }, ` the first ${most} of ${names.length}`);

/** Returns the names of all users, or of the one who has logged in. */
async function names(signal) {
  try {
    const [{ users = [] }, { roles = [] }] = await Promise.all([call('v3/auth/user/list', {}, signal), call('v3/auth/role/list', {}, signal)]);
    return { users, roles };
  } catch (error) {
    if (error.code !== codes.denied) throw error;
    const { roles = [] } = await call('v3/auth/user/get', { name: session.name }, signal);
    return { users: [session.name], roles, limited: true };
  }
}

export function mount(root, signal) {
  const body = h('div', { class: 'stack' });
  root.append(h('h1', {}, 'Users and roles'), body);
  (async () => {
    try {
      await refresh();
      const { users, roles, limited } = await names(signal);
      const granted = new Map(await Promise.all(users.slice(0, most).map(async (name) => [name, (await call('v3/auth/user/get', { name }, signal)).roles ?? []])));
      const permissions = new Map(await Promise.all(roles.slice(0, most).map(async (role) => [role, role === 'root' ? null : await permissionsOf(role, signal)])));
      body.replaceChildren(...[
        session.enabled === false && notice('warn', 'Authentication is off: everyone who reaches this member may do everything, whatever the table says.'),
        limited && notice('info', 'You see yourself and your roles. The role root sees all.'),
        users.length > 0 && question(users),
        h('section', { class: 'panel' }, h('h2', {}, 'Users', part(users)), users.length === 0 ? empty('There are no users.', h('code', {}, 'etcdctl user add root'), ' adds the first one.')
          : table('Users', ['User', 'Roles'], [...granted.keys()].map((name) => [named(name), granted.get(name).length ? h('span', { class: 'row' }, granted.get(name).map((r) => h('span', { class: 'badge' }, named(r)))) : h('span', { class: 'quiet' }, 'none')]))),
        h('section', { class: 'panel' }, h('h2', {}, 'Roles', part(roles)), roles.length === 0 ? empty('There are no roles.')
          : table('Roles', ['Role', 'Permissions'], [...permissions.keys()].map((role) => {
            const all = permissions.get(role);
            return [named(role), all === null ? 'everything' : all.length === 0 ? h('span', { class: 'quiet' }, 'none') : h('ul', { class: 'plain' }, all.map((p) => h('li', {}, `${verbs(p)} `, rangeText(p))))];
          }))),
      ].filter(Boolean));
    } catch (error) {
      if (!quiet(error, signal)) body.replaceChildren(notice('bad', error.message));
    }
  })();
}
