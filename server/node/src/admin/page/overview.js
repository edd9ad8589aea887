// Shows an overview. Only the notice has an element that can be focused, so the rest may be drawn anew each second.

import { byId, el, fill, facts, table, number, bytes, milliseconds, duration, moment } from './dom.js';
import * as charts from './charts.js';
import * as load from './load.js';

const ELECTIONS_SHOWN = 12;
const SLOW_SHOWN = 10;
const CONDITIONS = {
  serving: ['serving', 'good'],
  notServing: ['not serving', 'bad'],
  synced: ['in sync', 'good'],
  syncing: ['synchronizing', 'fair'],
  away: ['not connected', 'bad'],
  leads: ['leads the ensemble', 'good'],
  unknown: ['see the leader', 'plain'],
};
const CHANGES = { joins: 'joins', leaves: 'leaves', getsVote: 'gets a vote', losesVote: 'loses its vote' };

let last = null;

// Draws the overview that was shown last once more.
export function redraw() {
  if (last) show(last);
}

export function show(o) {
  last = o;
  const s = o.status;
  const name = o.name ?? 'Quorate';
  const health = o.health ? healthText(o.health) : null;
  byId('title').textContent = name;
  byId('subtitle').textContent = s.role === 'standalone'
    ? `Standalone server · Quorate ${s.version}`
    : `Server ${s.serverId}${o.zone ? ` in ${o.zone}` : ''} · ${s.role} · Quorate ${s.version}`;
  document.title = `${name} · ${health ?? s.role}`;
  ensemble(o);
  load.show(o.load);
  elections(o);
  disk(o);
  clients(o);
  limits(o);
}

const MOODS = { healthy: 'main', available: 'main', degraded: 'bad', unavailable: 'bad' };

function healthText(health) {
  return health.synced === null ? health.state : `${health.state}, ${health.synced} of ${health.voters}`;
}

// What a change from one overview to the next is worth saying aloud.
export function news(before, o) {
  const s = o.status;
  if (!before || before.status.instanceId !== s.instanceId) return '';
  if (before.status.leader !== s.leader) {
    return s.leader === null ? 'There is no leader.' : `Server ${s.leader} is the leader.`;
  }
  if (before.status.serving !== s.serving) return s.serving ? 'This server serves clients again.' : 'This server serves no clients.';
  if (before.status.config.version !== s.config.version) return `The members changed: config ${s.config.version} is in force.`;
  return '';
}

function ensemble(o) {
  const s = o.status;
  const alone = s.role === 'standalone';
  notice(o);
  fill(byId('facts'), ...facts([
    ['Health', o.health ? healthText(o.health) : null, MOODS[o.health?.state]],
    ['Leader', alone ? null : s.leader === null ? 'none' : `server ${s.leader}`, s.leader === null ? 'bad' : 'main'],
    ['This server', s.serving ? s.role : `${s.role}, ${s.phase}`, s.serving ? 'main' : 'bad'],
    ['In this role for', duration(o.roleMs)],
    ['Epoch', alone ? null : String(s.epoch)],
    ['Config version', alone ? null : `${s.config.version}${s.config.proposed ? ', a change is in progress' : ''}`],
    ['Committed zxid', s.zxidCommitted],
    ['Applied zxid', s.zxidApplied],
    ['History state', s.history === 'whole' ? null : `${s.history}: this server does not vote while a voter is absent`, 'bad'],
    ['Blocked', s.blocker?.message ?? s.election?.problem ?? null, 'bad'],
    ['Full', s.capacity.exhausted && `${s.capacity.exhausted}: writes that grow the data are refused`, 'bad'],
    ['Znodes', number(s.nodes)],
    ['Sessions', number(s.sessions)],
    ['Connections here', number(s.connections)],
    ['Watches here', number(s.watches)],
    ['Requests waiting here', number(s.outstanding)],
    ['Up for', duration(s.uptimeMs)],
  ]));
  topology(o.members);
}

function notice(o) {
  const parts = noticeParts(o);
  const text = parts.map((part) => part.textContent ?? part).join('');
  const line = byId('notice');
  line.hidden = parts.length === 0;
  line.classList.toggle('alarm', o.status.leader === null);
  // An unchanged link is left in place, so that it keeps the focus.
  if (line.textContent !== text) fill(line, ...parts);
}

function noticeParts(o) {
  const s = o.status;
  if (s.role === 'standalone' || s.role === 'leader') return [];
  if (s.leader === null) return [`There is no leader. This server has been looking for one for ${duration(o.roleMs)}.`];
  const leader = o.members.find((member) => member.leads);
  const name = `the page of server ${s.leader}`;
  // A browser cannot resolve the name of a pod: its user forwards the pod's port instead.
  const page = leader?.page ? el('a', { href: leader.page, text: `${name} (${leader.page})` })
    : leader?.pod ? `${name} (${leader.pod})`
      : leader?.admin ? el('a', { href: `${location.protocol}//${leader.admin}/ui`, text: `${name} (${leader.admin})` })
        : name;
  return ['Only the leader knows which members are in sync: see ', page, '.'];
}

function topology(members) {
  const zones = new Map();
  for (const member of members) {
    const zone = member.zone ?? '';
    if (!zones.has(zone)) zones.set(zone, []);
    zones.get(zone).push(member);
  }
  const names = [...zones.keys()].sort((a, b) => (a === '') - (b === '') || a.localeCompare(b));
  const title = (zone) => zone === '' ? (names.length > 1 ? 'Unknown zone' : 'Members') : `Zone ${zone}`;
  fill(byId('zones'), ...names.map((zone) => el('section', { class: 'zone' },
    el('h3', { text: title(zone) }), el('ul', {}, ...zones.get(zone).map(card)))));
}

function card(member) {
  const [condition, mood] = CONDITIONS[member.leads && member.condition === 'unknown' ? 'leads' : member.condition];
  const role = member.leads ? 'leader' : member.voter ? 'voter' : member.inConfig ? 'observer' : 'observer, not a member';
  const sync = member.synchronization;
  const level = member.lag === 0 && member.lagMs === 0;
  const lag = member.lag === null ? null : level ? 'none' : `${number(member.lag)} transactions, ${milliseconds(member.lagMs)}`;
  return el('li', { class: member.leads ? 'member leads' : 'member', 'data-server': member.id },
    el('p', { class: 'name' },
      el('strong', { text: `Server ${member.id}` }),
      el('span', { class: 'role', text: role }),
      member.here ? el('span', { class: 'role', text: 'this server' }) : null,
      member.change ? el('span', { class: 'role change', text: CHANGES[member.change] }) : null),
    el('p', { class: `condition ${mood}` }, el('span', { text: condition }), lag === null ? null : ` · lag: ${lag}`),
    sync === null ? null : el('p', { class: 'muted', text: `synchronized by ${syncText(sync)}` }),
    el('p', { class: 'muted', text: member.client ?? member.host ?? 'unknown address' }));
}

function syncText(sync) {
  if (sync.how === 'TRUNC') return 'TRUNC';
  return sync.how === 'SNAP' ? `SNAP, ${number(sync.bytes)} bytes` : `${sync.how}, ${number(sync.txns)} transactions`;
}

// What each voter says in the election that is under way.
function votes(election) {
  if (!election) {
    fill(byId('votes'));
    return;
  }
  const said = (v) => v.role === null || v.role === 'looking'
    ? v.votesFor === null ? null : `server ${v.votesFor}`
    : v.role === 'leader' ? 'leads' : `follows ${v.votesFor}`;
  const rows = election.voters.map((v) => [`server ${v.serverId}`, said(v), v.round, v.epoch, v.zxid,
    v.unreachableMs === null ? 'yes' : el('span', { class: 'bad', text: `no, for ${duration(v.unreachableMs)}` })]);
  const caption = `Round ${election.round}: no leader for ${duration(election.lookingMs)}`;
  fill(byId('votes'), table(caption, ['Voter', 'Votes for', 'Round', 'Epoch', 'Zxid', 'Reachable'], rows));
}

function elections(o) {
  votes(o.status.election);
  fill(byId('election-chart'), ...charts.elections(o.elections, o.atMs));
  if (o.elections.length === 0) {
    fill(byId('election-table'), el('p', { class: 'muted', text: 'None since this server started.' }));
    return;
  }
  const rows = o.elections.slice(0, ELECTIONS_SHOWN).map((e) => [
    moment(e.atMs), `${duration(o.atMs - e.atMs)} ago`, `server ${e.leader}`, charts.causeName(e.cause), milliseconds(e.tookMs), e.round]);
  const caption = `The last ${rows.length} of ${o.elections.length} elections in which this server took part`;
  fill(byId('election-table'), table(caption, ['When', 'Ago', 'Leader', 'Cause', 'Took', 'Round'], rows));
}

function disk(o) {
  const f = o.fsync;
  fill(byId('fsync-facts'), ...facts([
    ['Flushes', number(f.count)],
    ['Median', milliseconds(f.p50Ms)],
    ['99 % under', milliseconds(f.p99Ms)],
    ['99.9 % under', milliseconds(f.p999Ms)],
    ['Slowest', milliseconds(f.maxMs)],
    [`Over ${milliseconds(f.slowMs)}`, number(f.slowCount), f.slowCount > 0 ? 'bad' : ''],
  ]));
  fill(byId('fsync-chart'), ...charts.fsyncs(f.minutes, o.atMs, f.slowMs));
  const rows = f.slow.slice(0, SLOW_SHOWN).map((s) => [moment(s.atMs), `${duration(o.atMs - s.atMs)} ago`, milliseconds(s.tookMs)]);
  const none = el('p', { class: 'muted', text: `No flush of the transaction log took ${milliseconds(f.slowMs)} or longer.` });
  fill(byId('fsync-table'), rows.length === 0 ? none : table('The last slow flushes of the transaction log', ['When', 'Ago', 'Took'], rows));
}

function clients(o) {
  if (o.topClients === null) {
    fill(byId('client-table'), el('p', { class: 'muted', text: 'Only an administrator sees the connections.' }));
    return;
  }
  const list = o.topClients[byId('order').value];
  if (list.length === 0) {
    fill(byId('client-table'), el('p', { class: 'muted', text: 'No client is connected to this server.' }));
    return;
  }
  const heads = ['Client', 'Session', 'Requests/s', 'Packets in', 'Packets out', 'Waiting', 'Last', 'Mean', 'Longest'];
  const rows = list.map((t) => [t.secure ? `${t.address} (TLS)` : t.address, t.session, number(t.requestsPerSecond), number(t.received),
    number(t.sent), number(t.outstanding), t.lastOperation, milliseconds(t.avgLatencyMs), milliseconds(t.maxLatencyMs)]);
  const caption = `${rows.length} of ${number(o.status.connections)} connections`;
  fill(byId('client-table'), table(caption, heads, rows));
}

function usage(term, u) {
  if (u === null || u.limitBytes === null) return [term, u && bytes(u.usedBytes)];
  return [term, `${bytes(u.usedBytes)} of ${bytes(u.limitBytes)}`, u.usedBytes > 0.95 * u.limitBytes ? 'bad' : ''];
}

function limits(o) {
  const c = o.status.capacity;
  fill(byId('capacity-facts'), ...facts([
    usage('Data in memory', c.memory),
    usage('Data on disk', c.disk),
    usage('Process memory', c.process),
    ['Transaction log', c.logFull ? 'full' : null, 'bad'],
    ['Files set aside', c.setAsideBytes > 0 ? bytes(c.setAsideBytes) : null],
  ]));
  const rows = o.limits.map((l) => [
    el('span', {}, `${l.what} `, el('code', { text: l.key })),
    l.used === null ? null : number(l.used),
    l.max === null ? 'none' : number(l.max),
    l.reached === null ? null : el('span', { class: l.reached > 0 ? 'bad' : '', text: number(l.reached) })]);
  fill(byId('limit-table'), table('Limits of this server', ['What', 'Used', 'Limit', 'Times reached'], rows));
}

// Forgets what was shown, so that it cannot be found in the page after a log-out.
export function forget() {
  last = null;
  byId('title').textContent = 'Quorate';
  byId('subtitle').textContent = '';
  byId('announcement').textContent = '';
  document.title = 'Quorate';
  load.forget();
  for (const id of ['facts', 'zones', 'votes', 'election-chart', 'election-table', 'fsync-facts', 'fsync-chart', 'fsync-table',
    'client-table', 'capacity-facts', 'limit-table']) fill(byId(id));
}
