// Starts members of bin/etcd on ports of 127.0.0.1, and calls their JSON gateway.

import { spawn } from 'node:child_process';
import { mkdtempDisposableSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const program = join(import.meta.dirname, '../../bin/etcd');

/** The blocks of ports that tests share, as in test/member/port.go. A process owns a block while it listens on the first port. */
const lowestPort = 10_000;
const portsOfBlock = 200;
const blocks = 110;
let next = 0; // the next port of this process, until end
let end = 0;

/** Resolves to a server on the port, or to undefined if the port is not free. */
const listen = (port) =>
  new Promise((resolve) => {
    const server = createServer().once('error', () => resolve()).listen(port, '127.0.0.1', () => resolve(server));
  });

/** Returns a free port that no other test uses. */
async function freePort() {
  for (;;) {
    if (next === end) {
      const first = lowestPort + portsOfBlock * Math.floor(Math.random() * blocks);
      const owner = await listen(first);
      if (!owner) continue;
      owner.unref(); // it stays until this process ends
      next = first + 1;
      end = first + portsOfBlock;
    }
    const port = next++;
    const probe = await listen(port);
    if (!probe) continue;
    await new Promise((resolve) => probe.close(resolve));
    return port;
  }
}

/** How long members and pages may take, in milliseconds. They need a small part of it, unless the machine is very busy. */
export const patience = 120_000;

export const base64 = (text) => Buffer.from(text).toString('base64');

export class Member {
  /** Returns a member that has a directory and ports, and is not started. */
  static async #named(name) {
    return Object.assign(new Member(), { name, url: `http://127.0.0.1:${await freePort()}`, secure: `https://127.0.0.1:${await freePort()}`, peer: `http://127.0.0.1:${await freePort()}`, dir: mkdtempDisposableSync(join(tmpdir(), 'console-')) });
  }

  /** Starts this member as one of members. */
  #runAmong(members, state) {
    this.flags = ['--name', this.name, '--data-dir', join(this.dir.path, 'data'), '--unsafe-no-fsync', '--listen-client-urls', `${this.url},${this.secure}`, '--auto-tls', '--advertise-client-urls', this.url,
      '--heartbeat-interval', '200', '--election-timeout', '2000', '--listen-peer-urls', this.peer, '--initial-advertise-peer-urls', this.peer,
      '--initial-cluster', members.map((m) => `${m.name}=${m.peer}`).join(','), '--initial-cluster-state', state, '--log-level', 'error'];
    this.run();
  }

  /** Starts the members of a new cluster, and resolves when all of them serve clients. */
  static async cluster(size) {
    const members = [];
    for (let i = 0; i < size; i++) members.push(await Member.#named(`m${i + 1}`));
    for (const m of members) m.#runAmong(members, 'new');
    await Promise.all(members.map((m) => m.ready()));
    return members;
  }

  /** Adds a learner to the cluster that has only this member, and resolves to it when it serves clients. */
  async addLearner() {
    const learner = await Member.#named('learner');
    await this.call('cluster/member/add', { peerURLs: [learner.peer], isLearner: true });
    learner.#runAmong([this, learner], 'existing');
    await learner.ready();
    return learner;
  }

  static async start() { return (await Member.cluster(1))[0]; }

  run() {
    this.process = spawn(program, this.flags, { stdio: ['ignore', 'ignore', 'inherit'] });
    this.ended = new Promise((resolve) => this.process.once('exit', resolve));
  }

  async ready() {
    for (const until = Date.now() + patience; Date.now() < until; ) {
      if (await fetch(`${this.url}/health`).then((r) => r.ok, () => false)) return;
      await sleep(50);
    }
    throw new Error(`${this.name} is not healthy after ${patience / 1000} seconds`);
  }

  /** Ends the process. Its data stays, so that run starts it again. */
  async kill(signal = 'SIGKILL') {
    this.process.kill(signal);
    await this.ended;
  }

  async stop() {
    await this.kill();
    this.dir.remove();
  }

  async call(path, request = {}, token) {
    const response = await fetch(`${this.url}/v3/${path}`, { method: 'POST', body: JSON.stringify(request), headers: token ? { Authorization: token } : {} });
    const answer = await response.json();
    if (!response.ok) throw new Error(`${path}: ${answer.message}`);
    return answer;
  }

  put(key, value, more) { return this.call('kv/put', { key: base64(key), value: base64(value), ...more }); }

  async get(key) {
    const { kvs } = await this.call('kv/range', { key: base64(key) });
    return kvs && Buffer.from(kvs[0].value ?? '', 'base64').toString();
  }

  /** Puts any number of keys, some in each transaction. */
  async fill(keys) {
    const batches = [];
    for (let i = 0; i < keys.length; i += 128) batches.push(keys.slice(i, i + 128));
    const work = async () => {
      for (let batch; (batch = batches.pop());) await this.call('kv/txn', { success: batch.map((key) => ({ request_put: { key: base64(key), value: 'dg==' } })) });
    };
    await Promise.all(Array.from({ length: 8 }, work));
  }
}
