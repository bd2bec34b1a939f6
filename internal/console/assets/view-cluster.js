import { call, foreignPage, page, quiet } from './api.js';
import { count, plural, size } from './bytes.js';
import { confirm, h, notice, renew, repeat, say, toast } from './dom.js';
import { parse, sum } from './metrics.js';

const hex = (id) => BigInt(id ?? 0).toString(16);

/** What to do about each alarm. */
const alarms = {
  NOSPACE: 'The member refuses puts, because its database has reached the quota, or its disk is nearly full. Delete and compact keys, then disarm the alarm.',
  CORRUPT: 'The data of this member differs from that of the others. Replace the member before you disarm the alarm.',
};

/** Reads the state of a member: of this one with the token, of the others without it. */
async function stateOf(member, own, signal) {
  const read = own ? (path) => page(path, signal) : async (path) => {
    for (const url of member.clientURLs ?? []) {
      const text = await foreignPage(url, path, signal);
      if (text) return text;
    }
    return null;
  };
  const [metrics, variables] = await Promise.all([read('metrics'), read('debug/vars')]);
  if (!metrics) return null;
  const m = parse(metrics);
  return {
    raft: variables && JSON.parse(variables)['raft.status'],
    version: m.get('etcd_server_version')?.[0].labels.server_version,
    leads: sum(m, 'etcd_server_is_leader') > 0,
    applied: sum(m, 'etcd_server_proposals_applied_total'),
    committed: sum(m, 'etcd_server_proposals_committed_total'),
    size: sum(m, 'etcd_mvcc_db_total_size_in_bytes'),
    quota: sum(m, 'etcd_server_quota_backend_bytes'),
    keys: sum(m, 'etcd_debugging_mvcc_keys_total'),
    connected: Object.fromEntries((m.get('etcd_network_active_peers') ?? []).map((s) => [s.labels.Remote, s.value > 0])),
  };
}

/** Returns how many entries a member is behind the leader, or undefined if that is not known. */
function lagOf(id, state, leader) {
  if (leader && id === leader.id) return 0;
  const match = leader?.state.raft?.progress?.[id]?.match;
  if (match) return Math.max(0, leader.state.raft.commit - match); // 0: the leader does not know yet
  return state ? Math.max(0, state.committed - state.applied) : undefined;
}

async function read(signal) {
  const [status, health, listed, alarm] = await Promise.all([
    call('v3/maintenance/status', {}, signal),
    page('health', signal).then((text) => JSON.parse(text)),
    call('v3/cluster/member/list', { linearizable: false }, signal).catch((error) => ({ error })),
    call('v3/maintenance/alarm', { action: 'GET' }, signal).catch((error) => ({ error })), // it needs a leader
  ]);
  if (listed.error && !status.isLearner) throw listed.error;
  const list = listed.error ? { header: status.header, members: [{ ID: status.header.member_id, name: 'This learner', isLearner: true }] } : listed;
  const missing = listed.error ? 'A learner lists neither the other members nor the alarms. Open the console of a voting member.'
    : alarm.error && `The alarms are not known: ${alarm.error.message}`;
  const own = hex(list.header.member_id);
  const members = await Promise.all((list.members ?? []).map(async (m) => {
    const id = hex(m.ID);
    return { id, own: id === own, ...m, state: await stateOf(m, id === own, signal) };
  }));
  const leaderID = status.leader && hex(status.leader);
  const leader = members.find((m) => m.id === leaderID && m.state);
  const self = members.find((m) => m.own);
  for (const m of members) {
    m.leads = m.id === leaderID;
    m.lag = lagOf(m.id, m.state, leader);
    m.reached = m.own || m.state !== null || self?.state?.connected[m.id] === true;
  }
  return { members, self, status, health, missing, alarms: alarm.alarms ?? [], cluster: hex(list.header.cluster_id), revision: status.header.revision };
}

const fact = (name, ...value) => h('div', {}, h('dt', {}, name), h('dd', {}, value));

function card(m) {
  const role = m.leads ? 'Leader' : m.isLearner ? 'Learner' : 'Follower';
  const { state } = m;
  return h('li', { class: 'panel member' },
    h('h3', {}, m.name || 'not started yet', h('span', { class: `badge ${m.reached ? (m.leads ? 'good' : '') : 'bad'}` }, m.reached ? role : 'No connection')),
    m.own && h('p', { class: 'quiet' }, 'This page comes from this member.'),
    h('dl', { class: 'facts tall' },
      fact('Lag', m.lag === undefined ? '–' : m.lag === 0 ? 'none' : plural(m.lag, 'entry').replace('entrys', 'entries')),
      fact('Version', state?.version ?? '–'),
      fact('Database', state ? size(state.size) : '–'),
      fact('ID', h('code', {}, m.id)),
      fact('Clients', (m.clientURLs ?? []).map((url) => h('code', {}, url)))),
    !state && m.reached && h('p', { class: 'quiet' }, 'This browser cannot read the metrics of this member.'));
}

function alarmOf({ memberID, alarm }, members, again) {
  const id = hex(memberID);
  const name = members.find((m) => m.id === id)?.name ?? id;
  return notice('bad', h('strong', {}, `Alarm ${alarm} of ${name}. `), alarms[alarm] ?? '',
    h('div', { class: 'row' }, h('button', { type: 'button', id: `disarm-${alarm}-${id}`, onclick: async () => {
      if (!(await confirm(`Disarm ${alarm}?`, alarms[alarm] ?? '', 'Disarm'))) return;
      await call('v3/maintenance/alarm', { action: 'DEACTIVATE', memberID, alarm }).then(again, (error) => toast(error.message));
    } }, 'Disarm')));
}

export function mount(root, signal) {
  const body = h('div', { class: 'stack' });
  const verdict = h('div', { role: 'status' });
  root.append(h('h1', {}, 'Cluster'), verdict, body);
  let turn = 0;
  const draw = async () => {
    const mine = ++turn;
    try {
      const { members, self, status, health, missing, alarms: raised, cluster, revision } = await read(signal);
      if (mine !== turn) return;
      const lost = members.filter((m) => !m.reached).length;
      const well = health.health === 'true';
      const used = Number(status.dbSizeInUse ?? 0);
      const quota = Number(status.dbSizeQuota ?? self?.state?.quota ?? 0);
      say(verdict, h('div', { class: `panel health ${well ? (lost ? 'warn' : 'good') : 'bad'}` },
        h('strong', {}, well ? (lost ? `The cluster works, but ${plural(lost, 'member')} cannot be reached.` : 'The cluster is healthy.') : 'The cluster does not work.'),
        !well && h('span', {}, ` ${health.reason}`)));
      renew(body,
        missing && notice('info', missing),
        ...raised.map((a) => alarmOf(a, members, draw)),
        h('dl', { class: 'figures' },
          fact('Keys', count(self?.state?.keys)),
          fact('Revision', count(revision)),
          fact('Raft term', count(status.raftTerm)),
          fact('Data in use', size(used), quota > 0 && h('span', { class: 'quiet' }, ` of ${size(quota)}`), quota > 0 && h('meter', { min: 0, max: quota, high: quota * 0.8, value: used, 'aria-label': 'Share of the quota' })),
          fact('Cluster ID', h('code', {}, cluster))),
        h('h2', {}, plural(members.length, 'member')),
        h('ul', { class: 'members' }, members.sort((a, b) => (a.name ?? '').localeCompare(b.name ?? '')).map(card)));
    } catch (error) {
      if (signal.aborted || mine !== turn) return;
      say(verdict, quiet(error, signal) ? [] : notice('bad', error.message)); // the page reports quiet errors elsewhere
      body.replaceChildren();
    }
  };
  repeat(3000, signal, draw);
}
