// One level of the tree of keys, read page by page. The member knows no folders. So a page is read
// with ranges of a few keys each, and the next range begins behind the folder that the last key is in.

import { call } from './api.js';
import { fromBase64, prefixEnd, range } from './bytes.js';

/** Keys in one range if the last answer had one folder only. */
const few = 8;

/** Returns the folder of a key below base, or undefined if the key is in base itself. */
function folderOf(key, base) {
  const slash = key.indexOf('/', base.length + 1); // a slash at the beginning belongs to the name
  return slash < 0 ? undefined : key.slice(0, slash + 1);
}

export class Level {
  /** The keys from start to end, which all begin with base. Their names are split after base. */
  constructor({ base, start, end }) {
    Object.assign(this, { base, next: start, end, done: false });
  }

  static below(prefix) { return new Level({ base: prefix, start: prefix, end: prefixEnd(prefix) }); }

  /** All keys with a prefix, in the folder that the prefix ends in. */
  static matching(prefix) { return new Level({ base: prefix.slice(0, prefix.lastIndexOf('/') + 1), start: prefix, end: prefixEnd(prefix) }); }

  /** Returns the next entries: {key}, or {folder} with the prefix of its keys. After an error, the next call returns the same page. */
  async page(size, signal) {
    const start = this.next;
    try {
      return await this.#read(size, signal);
    } catch (error) {
      this.next = start;
      throw error;
    }
  }

  async #read(size, signal) {
    const entries = [];
    let limit = size;
    while (entries.length < size && !this.done) {
      const { kvs = [], more } = await call('v3/kv/range', { ...range(this.next, this.end), limit, keys_only: true }, signal);
      const before = entries.length;
      for (const kv of kvs) {
        const key = fromBase64(kv.key);
        if (key < this.next) continue; // in the last folder
        if (entries.length === size) return entries;
        const folder = folderOf(key, this.base);
        entries.push(folder === undefined ? { key } : { folder });
        this.next = folder === undefined ? key + '\0' : prefixEnd(folder);
      }
      this.done = !more || this.next === '\0' || (this.end !== '\0' && this.next >= this.end);
      limit = entries.length - before > 1 ? size : few;
    }
    return entries;
  }
}

/** Transactions may have 128 operations by default. */
const mostOperations = 100;

/** Returns the number of keys of each prefix, or null if the member does not count them. */
export async function countKeys(prefixes, signal) {
  const counts = [];
  for (let i = 0; i < prefixes.length; i += mostOperations) {
    const success = prefixes.slice(i, i + mostOperations).map((p) => ({ request_range: { ...range(p, prefixEnd(p)), count_only: true } }));
    const { responses } = await call('v3/kv/txn', { success }, signal);
    counts.push(...responses.map((r) => r.response_range.count ?? '0'));
  }
  return counts;
}
