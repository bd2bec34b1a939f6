// Opens each view in Chromium, as a user does. The members run bin/etcd.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { launch } from './browser.mjs';
import { Member, base64, patience } from './member.mjs';

/** The keys that the tree is opened with. */
const many = Number(process.env.KEYS ?? 20_000);

let browser;
let member;
before(async () => { [browser, member] = await Promise.all([launch(), Member.start()]); });
after(async () => { await browser?.close(); await member?.stop(); });

/** Opens a view in a page of its own, calls work, and fails if the page reports errors. */
async function open(at, view, work, { expected = /^$/, ...options } = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(patience);
  const errors = [];
  page.on('pageerror', (error) => errors.push(error.stack));
  page.on('console', (line) => { if (line.type() === 'error' && !expected.test(line.text())) errors.push(line.text()); });
  try {
    await page.goto(`${at.url}/console/#/${view}`);
    await work(page);
    assert.deepEqual(errors, []);
  } finally {
    await context.close();
  }
}

const sees = (page, text) => page.getByText(text).first().waitFor();
const item = (page, name) => page.getByRole('treeitem', { name, exact: true });
const button = (page, name) => page.getByRole('button', { name, exact: true });
const value = (page) => page.getByLabel('Value', { exact: true });

/** Fills in the dialog of the login, and waits for it to close. */
async function logIn(page, name, password) {
  await page.getByRole('dialog').getByLabel('User').fill(name);
  await page.getByRole('textbox', { name: 'Password' }).fill(password);
  await page.keyboard.press('Enter');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

// The cost of a level must not depend on the number of keys. So the answers are counted, and the time is
// only printed: it depends on what else runs.
test(`a tree of ${many} keys opens page by page`, async () => {
  const big = await Member.start();
  try {
    await big.fill(Array.from({ length: many }, (_, i) => (i % 2 ? `flat/${String(i).padStart(7, '0')}` : `deep/${i % 500}/${i % 7}/${i}`)));
    await open(big, 'leases', async (page) => {
      await sees(page, 'There are no leases.');
      let answers = 0;
      let bytes = 0;
      page.on('response', async (response) => {
        answers++;
        const { length } = await response.body().catch(() => '');
        bytes += length;
      });
      const step = async (what, click, shown) => {
        const began = performance.now();
        await click.click();
        await item(page, shown).waitFor();
        console.log(`${what}: ${Math.round(performance.now() - began)} ms`);
      };
      await step('top', page.getByRole('link', { name: 'Keys' }), 'deep/');
      await step('250 folders', item(page, 'deep/'), '0/');
      await step(`${many / 2} keys in a folder`, item(page, 'flat/'), '0000001');
      await sees(page, `${String(many).replace(/\B(?=(\d{3})+$)/g, ',')} keys`);
      // The folder at the end of the tree reads its next page by itself, the one above it waits for a click.
      await page.getByRole('treeitem', { name: 'More …' }).last().scrollIntoViewIfNeeded();
      await item(page, '0000101').waitFor();
      assert.equal(await item(page, 'deep/').getByRole('treeitem').count(), 20 + 1);
      await page.waitForLoadState('networkidle');
      console.log(`${answers} answers, ${bytes} bytes`);
      assert.ok(answers <= 100 && bytes <= 200_000, `${answers} answers, ${bytes} bytes`);
    });
  } finally {
    await big.stop();
  }
});

// Most of their time these tests wait.
describe('console', { concurrency: 3 }, () => {
  test('cluster: members, the lost one, alarms', async () => {
    const members = await Member.cluster(3);
    try {
      await open(members[0], 'cluster', async (page) => {
        await sees(page, 'The cluster is healthy.');
        await sees(page, '3 members');
        assert.equal(await page.locator('.member').count(), 3);
        await page.locator('.member .badge', { hasText: 'Leader' }).waitFor();
        await page.locator('.member', { hasText: '3.7.1' }).nth(2).waitFor(); // the browser reads the metrics of all
        await members[2].kill();
        await sees(page, 'The cluster works, but 1 member cannot be reached.');
        await page.locator('.member', { hasText: 'm3' }).getByText('No connection').waitFor();
        const { header } = await members[0].call('maintenance/status');
        await members[0].call('maintenance/alarm', { action: 'ACTIVATE', memberID: header.member_id, alarm: 'NOSPACE' });
        await sees(page, 'Alarm NOSPACE of m1.');
        await sees(page, 'The cluster does not work.');
        await button(page, 'Disarm').click();
        await page.getByRole('dialog').getByRole('button', { name: 'Disarm' }).click();
        await sees(page, 'The cluster works, but');
        await members[1].kill();
        await sees(page, 'The cluster does not work.');
        await sees(page, 'The alarms are not known');
        assert.equal(await page.locator('.member').count(), 3);
        await page.route('**/v3/maintenance/status', (route) => route.fulfill({ status: 503, json: { code: 14, message: 'out of order' } }));
        await sees(page, 'out of order');
        assert.equal(await page.locator('.health').count(), 0, 'no verdict of an earlier time stays');
        await page.unroute('**/v3/maintenance/status');
        await sees(page, 'The cluster does not work.');
        await members[0].kill();
        await page.locator('.health').waitFor({ state: 'detached' });
      }, { expected: /ERR_|50[34]/ });
    } finally {
      for (const m of members) await m.stop();
    }
  });

  test('cluster: a learner shows itself', async () => {
    const voter = await Member.start();
    const learner = await voter.addLearner();
    try {
      await open(learner, 'cluster', async (page) => {
        await sees(page, 'Open the console of a voting member.');
        await page.locator('.member .badge', { hasText: 'Learner' }).waitFor();
      }, { expected: /status of [45]0/ });
    } finally {
      await Promise.all([voter.stop(), learner.stop()]);
    }
  });

  test('a new key gets another name after a conflict', async () => {
    await member.put('taken', 'theirs');
    await open(member, 'keys?new=taken', async (page) => {
      const name = page.locator('#new-key');
      await value(page).fill('mine');
      await button(page, 'Save').click();
      await button(page, 'Edit mine').waitFor();
      assert.equal(await name.isEditable(), false);
      await button(page, 'Edit mine').click();
      await name.fill('not taken');
      await button(page, 'Save').click();
      await page.getByRole('heading', { name: 'not taken' }).waitFor();
      assert.deepEqual([await member.get('taken'), await member.get('not taken')], ['theirs', 'mine']);
    });
  });

  test('JSON keeps its layout', async () => {
    for (const [i, [before, after]] of [
      ['{\r\n    "a": [1, 2]\r\n}\r\n', '{\r\n    "a": [7, 2]\r\n}\r\n'],
      ['{"a":[1,2]}\n', '{"a":[7,2]}\n'],
      ['{"a": [2, 3]}\n', '{"a": [2, 3]}\n'],
    ].entries()) {
      await member.put(`layout${i}`, before);
      await open(member, `keys?key=layout${i}`, async (page) => {
        await button(page, 'Edit').click();
        await value(page).fill((await value(page).inputValue()).replace('1', '7'));
        await button(page, 'Save').click();
        await sees(page, 'Saved.');
        assert.equal(await member.get(`layout${i}`), after);
      });
    }
  });

  test('names are text, whatever they have', async () => {
    const names = ['<img src=x onerror=alert(1)>', 'x\u202egnp.exe', Buffer.from([0x62, 0xff, 0x00]), 'a//b', 'a/', '/top/x'];
    for (const name of names) await member.put(name, '<script>alert(1)</script>');
    await open(member, 'keys', async (page) => {
      await item(page, '<img src=x onerror=alert(1)>').click();
      await page.locator('pre', { hasText: '<script>alert(1)</script>' }).waitFor();
      await item(page, 'x\\xe2\\x80\\xaegnp.exe').waitFor();
      await item(page, 'b\\xff\\x00').click();
      await page.getByRole('heading', { name: 'b\\xff\\x00' }).waitFor();
      await page.reload(); // the address has the bytes
      await page.getByRole('heading', { name: 'b\\xff\\x00' }).waitFor();
      await item(page, '/top/').waitFor();
      await item(page, 'a/').click();
      await item(page, '/b').waitFor();
      await item(page, 'a/ (itself)').waitFor();
      assert.equal(await page.locator('main img, main script').count(), 0);
    });
  });

  test('the keyboard moves in the tree', async () => {
    for (const key of ['kb/one/x', 'kb/one/y', 'kb/two']) await member.put(key, key);
    await open(member, 'keys', async (page) => {
      const focused = () => page.evaluate(() => document.activeElement.getAttribute('aria-label'));
      await item(page, 'kb/').waitFor();
      await page.keyboard.press('/');
      await page.keyboard.type('kb/');
      await item(page, 'one/').waitFor();
      await sees(page, '3 keys');
      await page.keyboard.press('Tab');
      await page.keyboard.press('Tab');
      assert.equal(await focused(), 'one/');
      await page.keyboard.press('ArrowRight');
      await item(page, 'x').waitFor();
      await page.keyboard.press('ArrowRight');
      assert.equal(await focused(), 'x');
      await page.keyboard.press('End');
      assert.equal(await focused(), 'two');
      await page.keyboard.press('Enter');
      await page.getByRole('heading', { name: 'kb/two' }).waitFor();
      await page.keyboard.press('Home');
      await page.keyboard.press('ArrowLeft');
      assert.equal(await item(page, 'one/').getAttribute('aria-expanded'), 'false');
      await page.keyboard.press('e');
      await page.locator('textarea').fill('edited');
      await page.keyboard.press('Control+Enter');
      await sees(page, 'Saved.');
      assert.equal(await member.get('kb/two'), 'edited');
    });
  });

  test('a value has several forms, and a change is saved if there was no other', async () => {
    await member.put('cas', '{"id":12345678901234567890,"list":[1]}');
    await open(member, 'keys?key=cas', async (page) => {
      assert.equal(await value(page).textContent(), '{\n  "id": 12345678901234567890,\n  "list": [\n    1\n  ]\n}');
      await button(page, 'YAML').press('Enter');
      assert.equal(await page.evaluate(() => document.activeElement.textContent), 'YAML');
      assert.equal(await value(page).textContent(), 'id: 12345678901234567890\nlist:\n  - 1');
      await button(page, 'Hex').click();
      assert.match(await value(page).textContent(), /^00000000 {2}7b 22 69/);
      await button(page, 'JSON').click();
      await button(page, 'Edit').click();
      await value(page).fill('{"n":');
      await button(page, 'Save').click();
      await sees(page, 'Line 1, column 6: a value is missing.');
      await value(page).fill('{\n  "n": 2\n}');
      await button(page, 'Save').click();
      await sees(page, 'Saved.');
      assert.equal(await member.get('cas'), '{"n":2}');
      await button(page, 'Edit').click();
      await value(page).fill('{"n": 3}');
      await member.put('cas', '{"n":4}');
      await button(page, 'Save').click();
      await sees(page, 'Nothing was saved: the key has changed');
      const conflict = page.getByRole('region', { name: 'Conflict' });
      assert.deepEqual(await conflict.locator('pre').allTextContents(), ['{\n  "n": 3\n}', '{\n  "n": 4\n}']);
      assert.equal(await member.get('cas'), '{"n":4}');
      await button(page, 'Replace the stored value').click();
      await conflict.waitFor({ state: 'detached' }); // it shows both values
      await page.locator('pre', { hasText: '"n": 3' }).waitFor();
      assert.equal(await member.get('cas'), '{"n":3}');
      await button(page, 'Edit').click();
      await value(page).fill('unsaved');
      await page.getByRole('link', { name: 'Leases' }).click();
      await sees(page, 'Discard your changes?');
      await page.getByRole('dialog').getByRole('button', { name: 'Cancel' }).click();
      assert.equal(await value(page).inputValue(), 'unsaved');
    });
  });

  test('a change affects its own key after another one is selected', async () => {
    await member.fill(['twin/a', 'twin/b']); // at one revision
    await open(member, 'keys?key=twin/a', async (page) => {
      const select = (key) => page.evaluate((hash) => { location.hash = hash; }, `#/keys?key=${key}`);
      const agree = (name) => page.getByRole('dialog').getByRole('button', { name }).click();
      await button(page, 'Delete').click();
      await select('twin/b');
      await page.locator('h2.key', { hasText: 'twin/b' }).waitFor();
      await agree('Delete');
      await sees(page, 'Deleted.');
      assert.deepEqual([await member.get('twin/a'), await member.get('twin/b')], [undefined, 'v']);

      let release;
      const released = new Promise((resolve) => { release = resolve; });
      await page.route('**/v3/kv/txn', (route) => released.then(() => route.continue()));
      await button(page, 'Edit').click();
      await value(page).fill('mine');
      await member.put('twin/b', 'theirs');
      await button(page, 'Save').click();
      await select('twin/a');
      await agree('Discard');
      await sees(page, 'This key does not exist.');
      release();
      await sees(page, 'Nothing was saved');
      assert.equal(await page.getByRole('region', { name: 'Conflict' }).count(), 0);
    });
  });

  test('a page of the tree is complete after a failed read', async () => {
    await member.fill(['retry/a/1', 'retry/a/2', 'retry/b/1']);
    await open(member, 'leases', async (page) => {
      let ranges = 0;
      await page.route('**/v3/kv/range', (route) => (++ranges === 2 ? route.fulfill({ status: 429, json: { code: 8, message: 'busy' } }) : route.continue()));
      const pages = await page.evaluate(async () => {
        const level = (await import('./levels.js')).Level.below('retry/');
        return [await level.page(2).catch(() => 'failed'), await level.page(2)];
      });
      assert.deepEqual(pages, ['failed', [{ folder: 'retry/a/' }, { folder: 'retry/b/' }]]);
    }, { expected: /429/ });
  });

  test('keys are created and deleted, and keep their lease', async () => {
    await open(member, 'keys?new=made/', async (page) => {
      await page.getByLabel('Key', { exact: true }).last().fill('made/\\x01 new');
      await value(page).fill('hello');
      await button(page, 'Save').click();
      await page.getByRole('heading', { name: 'made/\\x01 new' }).waitFor();
      assert.equal(await member.get('made/\x01 new'), 'hello');
      await button(page, 'Delete').click();
      await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
      await sees(page, 'This key does not exist.');
      assert.equal(await member.get('made/\x01 new'), undefined);
      const { ID } = await member.call('lease/grant', { TTL: '600' });
      await member.put('leased', 'a', { lease: ID });
      await page.goto(`${member.url}/console/#/keys?key=leased`);
      await page.getByRole('heading', { name: 'leased' }).waitFor();
      await button(page, 'Edit').click();
      await value(page).fill('b');
      await button(page, 'Save').click();
      await page.locator('pre', { hasText: 'b' }).waitFor();
      const { kvs } = await member.call('kv/range', { key: base64('leased') });
      assert.equal(kvs[0].lease, ID);
      await member.call('lease/revoke', { ID });
    });
  });

  test('a key links to its lease, also if the ID is negative', async () => {
    await member.call('lease/grant', { ID: '-255', TTL: '600' });
    await member.put('negative', 'a', { lease: '-255' });
    await open(member, 'keys?key=negative', async (page) => {
      await page.getByRole('link', { name: '-ff' }).click();
      await button(page, 'Revoke -ff').waitFor();
    });
    await open(member, 'leases?id=-00000000000000ff', (page) => button(page, 'Revoke -ff').waitFor()); // as etcdctl writes it
    await member.call('lease/revoke', { ID: '-255' });
  });

  test('the history goes back over deletions to the compaction', async () => {
    const versions = ['one', 'two', 'three'];
    const revisions = [];
    for (const v of versions) revisions.push((await member.put('past', v)).header.revision);
    await member.call('kv/deleterange', { key: base64('past') });
    await member.fill(Array.from({ length: 300 }, (_, i) => `noise/${i}`));
    let newest;
    for (let i = 0; i < 30; i++) newest = Number((await member.put('past', `line\nnumber ${i}`)).header.revision);
    await member.call('kv/compaction', { revision: revisions[1] });
    await open(member, 'keys?key=past', async (page) => {
      // The newest version is opened before the one before it has arrived.
      let release;
      const held = new Promise((resolve) => { release = resolve; });
      await page.route('**/v3/kv/range', async (route) => {
        const revision = Number(route.request().postDataJSON().revision ?? 0);
        if (revision > 0 && revision < newest) await held;
        await route.continue();
      });
      await button(page, 'History').click();
      const rows = page.locator('.history summary');
      await rows.first().click();
      await page.locator('.history pre', { hasText: 'number 29' }).waitFor();
      release();
      await page.locator('.diff .added', { hasText: 'number 29' }).waitFor();
      await page.locator('.diff .removed', { hasText: 'number 28' }).waitFor();
      await button(page, 'Show older versions').waitFor();
      assert.equal(await rows.count(), 21);
      await button(page, 'Show older versions').click();
      await button(page, 'Search for a deleted version').click();
      await sees(page, `Versions before revision ${revisions[1]} were compacted.`);
      assert.equal(await rows.count(), 30 + 1 + 2);
      assert.match(await rows.nth(30).textContent(), /Deleted/);
      await rows.last().click();
      await page.locator('.history pre', { hasText: 'two' }).waitFor();
    });
  });

  test('watch: changes arrive, and the watch goes on after a restart', async () => {
    const own = await Member.start();
    try {
      await open(own, 'watch', async (page) => {
        await page.getByLabel('Key or prefix').fill('w/');
        await button(page, 'Watch').click();
        await sees(page, 'Changes will appear here.');
        await own.put('w/a', 'first');
        await own.put('other', 'hidden');
        await page.locator('.events li', { hasText: 'first' }).waitFor();
        await own.kill();
        await sees(page, 'The member does not answer.');
        own.run();
        await own.ready();
        await own.call('kv/deleterange', { key: base64('w/a') });
        await page.locator('.events li', { hasText: 'Delete' }).waitFor();
        assert.equal(await page.locator('.events li').count(), 2);
        await own.kill();
        await sees(page, 'The member does not answer.');
        await page.route('**/v3/watch', (route) => route.abort());
        own.run();
        await own.ready();
        await own.put('w/b', 'lost');
        const { header } = await own.put('w/b', 'kept');
        await own.call('kv/compaction', { revision: header.revision });
        await page.unroute('**/v3/watch');
        await page.locator('.events li', { hasText: 'kept' }).waitFor();
        await sees(page, 'are lost: they were compacted.');
        await page.getByText('The member does not answer.').waitFor({ state: 'detached' });
        await button(page, 'Stop').click();
      }, { expected: /ERR_/ });
    } finally {
      await own.stop();
    }
  });

  test('watch: no event is lost over a stop and a new login', async () => {
    const own = await Member.start();
    try {
      await own.call('auth/user/add', { name: 'root', password: 'secret' });
      await own.call('auth/role/add', { name: 'root' });
      await own.call('auth/user/grant', { user: 'root', role: 'root' });
      await own.call('auth/enable');
      const asRoot = async (path, request) => own.call(path, request, (await own.call('auth/authenticate', { name: 'root', password: 'secret' })).token);
      const put = (text) => asRoot('kv/put', { key: base64('w'), value: base64(text) });
      await open(own, 'watch?key=w', async (page) => {
        await logIn(page, 'root', 'secret');
        await sees(page, 'Changes will appear here.');
        await put('before');
        await sees(page, 'Watching w: 1 event');
        await own.kill('SIGTERM'); // it ends the stream with an error, and the simple token
        own.run();
        await own.ready();
        await put('meanwhile');
        await logIn(page, 'root', 'secret');
        await sees(page, 'Watching w: 2 events');
        await button(page, 'Stop').click();
        await sees(page, 'Stopped watching w: 2 events');
        await asRoot('auth/user/changepw', { name: 'root', password: 'secret' });
        await button(page, 'Watch').click();
        await logIn(page, 'root', 'secret');
        await sees(page, 'Changes will appear here.');

        // Without an answer, the page must not claim that authentication is off. Later it must notice that it is.
        await page.route('**/v3/auth/status', (route) => route.fulfill({ status: 503, json: { code: 14, message: 'no leader' } }));
        await page.goto(`${own.url}/console/#/users`);
        await page.reload();
        await sees(page, 'What may a user do?');
        assert.equal(await page.getByText('Authentication is off').count(), 0);
        await page.unroute('**/v3/auth/status');
        await page.getByRole('link', { name: 'Leases' }).click();
        await asRoot('auth/disable');
        await page.getByRole('link', { name: 'Users' }).click();
        await sees(page, 'Authentication is off');
      }, { expected: /ERR_|status of (400|401|503)/ });
    } finally {
      await own.stop();
    }
  });

  test('with TLS there is no warning, and streams work over HTTP/2', async () => {
    await open({ url: member.secure }, 'watch?prefix=tls/', async (page) => {
      await sees(page, 'Changes will appear here.');
      await member.put('tls/a', 'over HTTP/2');
      await page.locator('.events li', { hasText: 'over HTTP/2' }).waitFor();
      assert.equal(await page.getByText('No TLS').count(), 0);
      assert.equal(await page.evaluate(() => performance.getEntriesByType('navigation')[0].nextHopProtocol), 'h2');
    }, { ignoreHTTPSErrors: true });
  });

  test('leases: the time left, keys, and their end', async () => {
    const { ID } = await member.call('lease/grant', { TTL: '3600' });
    for (let i = 0; i < 7; i++) await member.put(`l/${i}`, '', { lease: ID });
    await open(member, 'leases', async (page) => {
      await sees(page, /^(1 h|59 min \d+ s)$/);
      await page.getByRole('link', { name: 'l/4' }).waitFor();
      await button(page, '2 more keys').click();
      await page.getByRole('link', { name: 'l/6' }).waitFor();
      await button(page, `Revoke ${BigInt(ID).toString(16)}`).click();
      await sees(page, 'This deletes 7 keys.');
      await member.put('l/late', '', { lease: ID });
      await button(page, 'Revoke').click();
      await sees(page, 'This deletes 8 keys.');
      await button(page, 'Revoke').click();
      await sees(page, 'Revoked.');
      await page.goto(`${member.url}/console/#/leases?id=${BigInt(ID).toString(16)}`);
      await sees(page, 'This lease has ended.');
      assert.equal(await member.get('l/0'), undefined);
    });
  });

  test('metrics: the charts have lines', async () => {
    await open(member, 'metrics', async (page) => {
      await page.waitForFunction(() => document.querySelector('.chart path')?.getAttribute('d').includes('L'));
      assert.equal(await page.locator('.chart').count(), 6);
      await page.getByRole('img', { name: /Operations.*Reads \d/s }).waitFor();
    });
  });

  test('users: a login, its rights, and no trace of the token', async () => {
    const own = await Member.start();
    try {
      for (const name of ['root', 'alice']) await own.call('auth/user/add', { name, password: `${name}-secret` });
      for (const name of ['root', 'app']) await own.call('auth/role/add', { name });
      const grant = (permType, key, end) => own.call('auth/role/grant', { name: 'app', perm: { permType, key: base64(key), range_end: base64(end) } });
      await grant('READWRITE', 'app/', 'app0');
      await grant('READ', 'one', '');
      await own.call('auth/user/grant', { user: 'root', role: 'root' });
      await own.call('auth/user/grant', { user: 'alice', role: 'app' });
      for (const key of ['app/a', 'one', 'secret']) await own.put(key, 'v');
      await own.call('auth/enable');
      await open(own, 'keys', async (page) => {
        const addresses = [];
        page.on('request', (request) => addresses.push(request.url()));
        await sees(page, 'This page came without TLS.');
        await page.getByLabel('User').fill('alice');
        await page.getByRole('textbox', { name: 'Password' }).fill('wrong');
        await page.keyboard.press('Enter');
        await sees(page, 'The name or the password is wrong.');
        await page.getByRole('textbox', { name: 'Password' }).fill('alice-secret');
        await page.keyboard.press('Enter');
        await item(page, 'app/').click();
        await item(page, 'a').waitFor();
        assert.deepEqual(await page.getByRole('treeitem').evaluateAll((all) => all.map((i) => i.ariaLabel)), ['app/', 'a', 'one']);
        await page.goto(`${own.url}/console/#/keys?key=secret`);
        await sees(page, 'You may not read this key.');
        await page.goto(`${own.url}/console/#/watch?prefix=`);
        await sees(page, 'You may not read all of these keys.');
        await page.getByRole('link', { name: 'Users' }).click();
        await sees(page, 'You see yourself and your roles.');
        await page.getByLabel('Key', { exact: true }).fill('app/x');
        await button(page, 'Check').click();
        await sees(page, 'alice may write app/x.');
        await page.getByLabel('Key', { exact: true }).fill('one');
        await page.getByLabel('Scope').selectOption('prefix');
        await button(page, 'Check').click();
        await sees(page, 'alice may not read all keys with the prefix one.');
        await page.getByLabel('Scope').selectOption('range');
        await page.getByLabel('End, not included').fill('app/a');
        await button(page, 'Check').click();
        await sees(page, 'The end must come after the key.');
        const token = await page.evaluate(() => JSON.parse(sessionStorage.getItem('etcd-console-session')).token);
        assert.ok(token.length > 10);
        assert.ok(!addresses.some((a) => a.includes(token)));
        assert.equal(await page.evaluate(() => document.cookie + localStorage.length), '0');
        // A new password ends the token. The page asks again, and goes on where it was.
        const { token: root } = await own.call('auth/authenticate', { name: 'root', password: 'root-secret' });
        await own.call('auth/user/changepw', { name: 'alice', password: 'new' }, root);
        await page.getByRole('link', { name: 'Keys' }).click();
        await page.getByRole('textbox', { name: 'Password' }).fill('new');
        await page.keyboard.press('Enter');
        await item(page, 'one').click();
        await button(page, 'Edit').click();
        await value(page).fill('draft');
        // The token ends while the member is away. The draft stays until the user logs out.
        await page.route('**/v3/kv/range', (route) => route.abort());
        await own.call('auth/user/changepw', { name: 'alice', password: 'new' }, root);
        await page.getByRole('dialog').waitFor();
        await page.unroute('**/v3/kv/range');
        await logIn(page, 'alice', 'new');
        assert.equal(await value(page).inputValue(), 'draft');
        await page.route('**/v3/auth/status', (route) => route.abort()); // the page is cleared without the member
        await button(page, 'Log out').click();
        await button(page, 'Discard').click();
        await button(page, 'Log out').waitFor({ state: 'detached' });
        assert.equal(await page.getByRole('treeitem').count(), 0);
        await page.unroute('**/v3/auth/status');
        await logIn(page, 'alice', 'new');
        await item(page, 'app/').waitFor();
      }, { expected: /ERR_FAILED|status of (400|401|403)/ });
    } finally {
      await own.stop();
    }
  });

  test('a phone shows one column, without scrolling sideways', async () => {
    const long = 'long/' + 'x'.repeat(300);
    await member.put(long, 'y'.repeat(2000));
    await open(member, 'keys', async (page) => {
      const fits = async () => assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
      await item(page, 'long/').click();
      await item(page, 'x'.repeat(300)).waitFor();
      await fits();
      await item(page, 'x'.repeat(300)).click();
      await page.getByRole('heading', { name: long }).waitFor();
      assert.equal(await page.getByRole('tree').isVisible(), false);
      await fits();
      await page.getByRole('link', { name: '‹ All keys' }).click();
      await page.getByRole('tree').waitFor();
      for (const view of ['Cluster', 'Watch', 'Leases', 'Users', 'Metrics']) {
        await page.getByRole('link', { name: view, exact: true }).click();
        await page.getByRole('heading', { level: 1 }).waitFor();
        await page.waitForTimeout(100);
        await fits();
      }
    }, { viewport: { width: 390, height: 780 }, colorScheme: 'dark' });
  });
});
