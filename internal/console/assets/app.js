// The frame of the page: navigation, login, and the state of the connection.

import { events, login, logout, refresh, session } from './api.js';
import { confirm, h } from './dom.js';
import { address, draft, route } from './router.js';
import * as cluster from './view-cluster.js';
import * as keys from './view-keys.js';
import * as leases from './view-leases.js';
import * as metrics from './view-metrics.js';
import * as users from './view-users.js';
import * as watch from './view-watch.js';

/** The views in the order of the navigation. A digit opens each. */
const views = {
  cluster: { name: 'Cluster', mount: cluster.mount },
  keys: { name: 'Keys', mount: keys.mount },
  watch: { name: 'Watch', mount: watch.mount },
  leases: { name: 'Leases', mount: leases.mount },
  users: { name: 'Users', mount: users.mount },
  metrics: { name: 'Metrics', mount: metrics.mount },
};

const main = document.getElementById('main');
const banner = document.getElementById('banner');
const account = document.querySelector('.account');
const links = Object.entries(views).map(([id, { name }], i) => h('a', { href: address(id), 'aria-keyshortcuts': i + 1 }, name));
document.querySelector('nav').append(...links);

let open; // {id, hash, user, controller, view}

const discard = () => confirm('Discard your changes?', 'The value that you have edited is not saved.', 'Discard');

/** Removes the view, with its draft. */
function close() {
  open?.controller.abort();
  open = undefined;
  draft.unsaved = false;
  main.replaceChildren();
}

/** Logs out. The page is cleared before any request, because the member may not answer. */
async function leave() {
  if (draft.unsaved && !(await discard())) return;
  close();
  logout();
  drawAccount();
}

/** Shows the view of the address. With again the present view begins anew. */
async function navigate(again = false) {
  if (open && draft.unsaved && location.hash !== open.hash) {
    const wanted = location.hash;
    history.replaceState(null, '', open.hash);
    if (!(await discard())) return;
    draft.unsaved = false;
    location.hash = wanted;
    return;
  }
  const { view: wanted, parameters } = route(location.hash);
  const id = views[wanted] ? wanted : 'cluster';
  if (again || open?.id !== id) {
    open?.controller.abort();
    const controller = new AbortController();
    main.replaceChildren();
    main.className = id;
    open = { id, user: session.name, controller, view: views[id].mount(main, controller.signal) };
    document.title = `${views[id].name} – etcd console`;
    Object.keys(views).forEach((other, i) => (other === id ? links[i].setAttribute('aria-current', 'page') : links[i].removeAttribute('aria-current')));
  }
  open.hash = location.hash;
  open.view?.update?.(parameters);
}

const secure = location.protocol === 'https:';
const warning = 'This page came without TLS. Everyone on the way can read the password, the token and all values.';

function drawAccount() {
  account.replaceChildren(...[
    !secure && h('span', { class: 'badge warn', title: warning, tabindex: '0', 'aria-label': `No TLS. ${warning}` }, 'No TLS'),
    session.token && h('span', { class: 'user' }, session.name),
    session.token && h('button', { type: 'button', onclick: leave }, 'Log out'),
    h('button', { type: 'button', class: 'help', 'aria-label': 'Keyboard shortcuts', 'aria-keyshortcuts': '?', onclick: help }, '?'),
  ].filter(Boolean));
}

/** Asks for a name and a password. An open editor stays behind the dialog. */
function askLogin() {
  if (document.getElementById('login')) return;
  const name = h('input', { autocomplete: 'username', autocapitalize: 'off', spellcheck: 'false', required: true, value: session.name });
  const password = h('input', { type: 'password', autocomplete: 'current-password' });
  const problem = h('p', { class: 'problem', role: 'alert' });
  const button = h('button', { type: 'submit', class: 'primary' }, 'Log in');
  const dialog = h('dialog', { id: 'login', 'aria-labelledby': 'login-title', oncancel: (e) => e.preventDefault(), onclose: () => dialog.remove() },
    h('form', { onsubmit: async (event) => {
      event.preventDefault();
      button.disabled = true;
      problem.textContent = '';
      try {
        await login(name.value, password.value);
        dialog.close();
      } catch (error) {
        problem.textContent = /authentication failed|user name not found/.test(error.message) ? 'The name or the password is wrong.' : error.message;
        password.select();
      } finally {
        button.disabled = false;
      }
    } },
    h('h2', { id: 'login-title' }, 'Log in'),
    !secure && h('p', { class: 'notice warn' }, warning),
    h('label', { class: 'field' }, 'User', name), h('label', { class: 'field' }, 'Password', password), problem, h('div', { class: 'row end' }, button)));
  document.body.append(dialog);
  dialog.showModal();
  (session.name ? password : name).focus();
}

const shortcuts = [['1 – 6', 'open a view'], ['/', 'go to the search field'], ['e', 'edit the selected key'], ['Ctrl+Enter', 'save'], ['Arrows', 'move in the tree, open and close folders'], ['?', 'show this list']];
const off = 'etcd-console-shortcuts-off';

function help() {
  if (document.querySelector('dialog[open]')) return;
  const box = h('input', { type: 'checkbox', checked: !localStorage.getItem(off), onchange: () => (box.checked ? localStorage.removeItem(off) : localStorage.setItem(off, '1')) });
  const dialog = h('dialog', { 'aria-labelledby': 'help-title', onclose: () => dialog.remove() },
    h('h2', { id: 'help-title' }, 'Keyboard shortcuts'),
    h('dl', { class: 'shortcuts' }, shortcuts.map(([key, what]) => h('div', {}, h('dt', {}, h('kbd', {}, key)), h('dd', {}, what)))),
    h('label', { class: 'row' }, box, 'Single keys are shortcuts'),
    h('div', { class: 'row end' }, h('button', { type: 'button', class: 'primary', onclick: () => dialog.close() }, 'Close')));
  document.body.append(dialog);
  dialog.showModal();
}

document.addEventListener('keydown', (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented || localStorage.getItem(off) || document.querySelector('dialog[open]')) return;
  if (event.target.matches('input, textarea, select')) return;
  const view = Object.keys(views)[Number(event.key) - 1];
  if (view) location.hash = address(view);
  else if (event.key === '?') help();
  else if (event.key === '/') document.getElementById('search')?.focus();
  else if (event.key === 'e') document.getElementById('edit')?.click();
  else return;
  event.preventDefault();
});

let probing = false;

/** Shows that the member is away, and begins the view again when it is back. */
async function away() {
  if (probing) return;
  probing = true;
  banner.replaceChildren(h('p', {}, 'The member does not answer. Trying again …'));
  for (let pause = 500; ; pause = Math.min(2 * pause, 5000)) {
    await new Promise((resolve) => setTimeout(resolve, pause));
    if (await refresh().then(() => true, () => false)) break;
  }
  probing = false;
  banner.replaceChildren();
  begin(true);
}

/** Shows the view, or the login if the cluster checks permissions. resumed is true after a lost connection. */
async function begin(resumed = false) {
  try {
    await refresh();
  } catch {
    away();
    return;
  }
  drawAccount();
  const stays = draft.unsaved || (open?.view?.resumes && open.user === session.name);
  if (session.enabled && !session.token) {
    if (!(resumed && stays)) close(); // a token that ends during an outage discards neither a draft nor events
    askLogin();
  } else if (!stays) navigate(true);
}

events.addEventListener('away', away);
events.addEventListener('login', askLogin);
events.addEventListener('changed', () => begin());
addEventListener('hashchange', () => { if (open) navigate(); });
addEventListener('beforeunload', (event) => { if (draft.unsaved) event.preventDefault(); });
document.querySelector('.skip').addEventListener('click', (event) => { event.preventDefault(); main.focus(); });
drawAccount();
begin();
