'use strict';
// What needs a cluster of its own: a group with failover, accounts, contexts and logins.
const assert = require('assert');
const fs = require('fs');
const net = require('net');
const os = require('os');
const { execFileSync } = require('child_process');
const { check, until } = require('./check');
const { checkPages } = require('./pages');
const { json, start, startConsole, open, show, change } = require('./support');
const { task } = require('./tasks');

/** Ports that a local cluster can use, below those of the other suites and of outgoing connections. */
const [FIRST_PORT, PORTS] = [17000, 50];

const local = (...args) => execFileSync(process.env.RMQ, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });

const isFree = port => new Promise(done => {
  const server = net.createServer().on('error', () => done(false)).listen(port, '127.0.0.1', () => server.close(() => done(true)));
});

/** Runs `body` with the address of a new local cluster, which is also a context. */
async function withCluster(name, options, body) {
  let first = FIRST_PORT;
  while ((await Promise.all(Array.from({ length: PORTS }, (_, at) => isFree(first + at)))).includes(false)) first += PORTS;
  local('up', '--name', name, '--namesrv-port', `${first}`, '--base-port', `${first + 5}`, '--set', 'consolePort=0', ...options);
  try {
    await body(`127.0.0.1:${first}`);
  } finally {
    local('down', '--name', name, '--purge', '--yes');
  }
}

async function failover(browser, base, namesrv) {
  const page = await open(browser);
  await check('switch to another context, and transfer its leader', async () => {
    await show(page, `${base}/`);
    await page.locator('.contexts summary').click();
    await page.getByRole('link', { name: 'web-failover' }).click();
    await page.getByRole('link', { name: 'RaftNode00' }).first().click();
    const nodes = () => json('-n', namesrv, 'cluster', 'list');
    const member = nodes().find(row => row.brokerId !== 0).group.member;
    await page.getByRole('link', { name: 'Transfer the leader' }).waitFor();
    await change(page, 'Transfer the leader', { member });
    await until('the new leader', () => nodes().find(row => row.brokerId === 0)?.group?.member === member);
  });
  const victim = json('-n', namesrv, 'cluster', 'list').find(row => row.brokerId !== 0).group.member;
  local('kill', `broker-${victim}`, '--name', 'web-failover');
  await task(page, base, 'see which broker is down', () => page.locator('.node.down', { hasText: victim }).waitFor());
  await page.context().close();
}

async function signIn(page, base, name, secret) {
  await page.goto(`${base}/sign-in?next=/topics`);
  await page.locator('[name=name]').fill(name);
  await page.locator('[name=secret]').fill(secret);
  await page.locator('main button').click();
  await page.locator('#page, [role=alert]').waitFor();
}

async function accounts(browser, namesrv) {
  const base = await startConsole('-n', namesrv);
  const asRoot = page => signIn(page, base, 'web-root', 'web-root-secret');
  await checkPages(browser, base, { accounts: '/access', account: '/access/web-user' }, asRoot);
  await check('an account of the cluster changes a permission', async () => {
    const page = await open(browser);
    await asRoot(page);
    await show(page, `${base}/access/web-user`);
    await change(page, 'Change a permission', { permission: 'web-secret=PUB' });
    await show(page, `${base}/access/web-user?topic=web-secret`);
    await page.getByRole('row', { name: /web-secret PUB/ }).waitFor();
  });
}

async function passwords(browser) {
  // Whoever may use the account of a console can use the cluster, so that a login is necessary.
  const text = await start(/^(?=[^]*not shown again)(?=[^]*http:\S+\n)/, 'console', '--port', '0', '--access-key', 'a', '--secret-key', 'b');
  const base = text.match(/http:\S+/)[0];
  const [, admin, viewer] = text.match(/as admin with (\S+), or as viewer, .* with (\S+)/);
  const page = await open(browser);
  await check('nothing but metrics and health is served without a login', async () => {
    const paths = ['/', '/sign-in', '/nowhere', '/topics?panel=0', '/groups?source=groups&as=csv', '/topics?live=page', '/find?text=web'];
    for (const path of paths) {
      const answer = await page.request.get(base + path, { maxRedirects: 0 });
      assert(!/web-|127.0.0.1/.test(await answer.text()), path);
    }
    assert.strictEqual((await page.request.get(`${base}/healthz`)).status(), 200);
    assert.strictEqual((await page.request.get(`${base}/topics`, { headers: { Accept: 'application/json' } })).status(), 401);
  });
  await check('admin can change something, viewer cannot, and a wrong password opens nothing', async () => {
    await signIn(page, base, 'admin', 'wrong');
    await page.getByRole('alert').waitFor();
    await signIn(page, base, 'viewer', viewer);
    await page.getByRole('heading', { name: 'Topics' }).waitFor();
    assert.strictEqual(await page.locator('[data-dialog]').count(), 0);
    const form = { change: '0', topic: 'web-no', queues: '1' };
    assert.strictEqual((await page.request.post(`${base}/topics`, { headers: { Origin: base }, form })).status(), 403);
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.locator('.login').waitFor();
    await signIn(page, base, 'admin', admin);
    await page.getByRole('link', { name: 'Create a topic' }).waitFor();
  });
}

async function clusters(browser, base) {
  await withCluster('web-failover', ['--topology', 'dledger'], namesrv => failover(browser, base, namesrv));
  const home = fs.mkdtempSync(`${os.homedir()}/accounts-`);
  fs.mkdirSync(`${home}/conf`);
  fs.writeFileSync(`${home}/conf/plain_acl.yml`, `accounts:
- {accessKey: web-root, secretKey: web-root-secret, admin: true}
- {accessKey: web-user, secretKey: web-user-secret, defaultTopicPerm: DENY}
`);
  await withCluster('web-accounts', ['--set', 'aclEnable=true', '--set', `rocketmqHome=${home}`], namesrv => accounts(browser, namesrv));
  await passwords(browser);
}

module.exports = { clusters, local, withCluster };
