// Shows the recent load: request rates, latencies, and the busiest paths and client addresses.

import { byId, el, fill, facts, table, number, bytes, milliseconds, duration } from './dom.js';

const rate = (perSecond) => number(perSecond < 10 ? Math.round(perSecond * 10) / 10 : Math.round(perSecond));

const note = (text) => el('p', { class: 'muted', text });

function latencyFacts(name, { perSecond, p50Ms, p99Ms }) {
  const latency = p50Ms === null ? '–' : `${milliseconds(p50Ms)} / ${milliseconds(p99Ms)}`;
  return [[`${name} per second`, rate(perSecond), 'main'], [`${name}: median / p99`, latency]];
}

function paths(list) {
  if (list.length === 0) return note('No successful read or write was counted for a top-level path.');
  const cells = ({ perSecond, bytesPerSecond }) => [rate(perSecond), bytes(Math.round(bytesPerSecond))];
  const rows = list.map((p) => [p.path, ...cells(p.reads), ...cells(p.writes)]);
  return table('Busiest top-level paths: reads on this server, writes on all', ['Path', 'Reads/s', 'Bytes read/s', 'Writes/s', 'Bytes written/s'], rows);
}

function clients(list) {
  if (list.length === 0) return note('This server answered no request.');
  return table('Busiest clients of this server', ['Address', 'Requests/s'], list.map((c) => [c.address, rate(c.perSecond)]));
}

export function show(load) {
  if (load.windowMs === 0) {
    forget();
    byId('load-window').textContent = 'Measuring…';
    return;
  }
  byId('load-window').textContent = `This server, in the last ${duration(load.windowMs)}`;
  fill(byId('load-facts'), ...facts([
    ...latencyFacts('Reads', load.reads), ...latencyFacts('Writes', load.writes), ...latencyFacts('Flushes', load.flushes)]));
  fill(byId('load-paths'), paths(load.paths), load.hasUntrackedPaths
    ? el('p', { class: 'fair', text: 'Only 1,000 top-level paths are tracked, and others were used too. The busiest may be missing.' })
    : null);
  fill(byId('load-clients'), clients(load.clients));
}

export function forget() {
  for (const id of ['load-window', 'load-facts', 'load-paths', 'load-clients']) fill(byId(id));
}
