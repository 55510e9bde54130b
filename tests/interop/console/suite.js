'use strict';
// Uses "rmq console" in Chromium. Prints one "ok" or "not ok" line for each assertion. RMQ is the program, and
// NAMESRV_ADDR the cluster. With SCREENSHOTS, the pages are saved in that folder.
const assert = require('assert');
const { execFileSync, spawn } = require('child_process');
const http = require('http');
const { chromium } = require('playwright-core');
const axe = require('axe-core');
const { PATIENCE_MILLIS, check, until, exitCode } = require('./check');

const { RMQ, NAMESRV_ADDR, BROWSER = '/usr/bin/chromium', SCREENSHOTS } = process.env;
const HOSTILE = `<script>window.ran = true</script>"'><img src=x onerror="window.ran = true">`;
const children = [];

function rmq(...args) {
  return execFileSync(RMQ, ['-n', NAMESRV_ADDR, ...args], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
}

/** Starts a command that runs until the end of the suite. Returns its output up to a line that matches. */
function start(pattern, ...args) {
  const child = spawn(RMQ, ['-n', NAMESRV_ADDR, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
  children.push(child);
  return new Promise((resolve, reject) => {
    let text = '';
    child.on('exit', code => reject(new Error(`rmq ${args[0]} ended with ${code}: ${text}`)));
    child.stdout.on('data', data => {
      text += data;
      if (pattern.test(text)) resolve(text);
    });
  });
}

/** A page whose errors fail the next assertion. */
async function open(browser, options) {
  const context = await browser.newContext({ viewport: { width: 1200, height: 900 }, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(PATIENCE_MILLIS);
  page.problems = [];
  page.on('console', message => message.type() === 'error' && page.problems.push(message.text()));
  page.on('pageerror', error => page.problems.push(error.message));
  return page;
}

/** Opens a page of the console, and waits until all its parts have results. */
async function show(page, address) {
  await page.goto(address);
  await page.waitForFunction(() => !/Waiting for the cluster|正在等待集群响应/.test(document.body.innerText));
}

async function isSound(page) {
  assert.deepStrictEqual(page.problems.splice(0), []);
  assert.strictEqual(await page.evaluate(() => window.ran), undefined, 'the text of a message ran as a script');
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => window.axe.run());
  assert.deepStrictEqual(violations.map(v => `${v.id}: ${v.nodes[0].html}`), []);
}

/** Fills the form of a change, and confirms its preview. Returns the text of the result. */
async function change(page, title, fields, subject) {
  await page.locator('summary', { hasText: title }).click();
  const form = page.locator('details[open] form');
  for (const [name, value] of Object.entries(fields)) await form.locator(`[name="${name}"]`).fill(value);
  await form.getByRole('button').click();
  const confirmation = page.locator('form[method=post][action="?"]');
  await confirmation.waitFor();
  if (subject) await confirmation.locator('[name=confirmed]').fill(subject);
  await confirmation.getByRole('button').click();
  await page.locator('.back a').waitFor();
  return page.locator('main').innerText();
}

async function pages(browser, base, id) {
  const paths = {
    overview: '/', brokers: '/brokers', broker: '/brokers/broker-a', topics: '/topics', topic: '/topics/web-topic',
    message: `/topics/web-topic/messages/${id}`, groups: '/groups', group: '/groups/web-group',
    'dead letters': '/dead-letters', waiting: '/waiting', clients: '/clients', access: '/access',
    explain: '/explain?text=14', found: '/find?text=web', 'sign in': '/sign-in',
  };
  const looks = {
    light: { locale: 'en-US', colorScheme: 'light' },
    'dark, Chinese, 400 px': { locale: 'zh-CN', colorScheme: 'dark', viewport: { width: 400, height: 800 } },
  };
  for (const [look, options] of Object.entries(looks)) {
    const page = await open(browser, options);
    for (const [name, path] of Object.entries(paths)) {
      await check(`page ${name} (${look})`, async () => {
        await show(page, base + path);
        await isSound(page);
        const [wide, seen] = await page.evaluate(() => [document.documentElement.scrollWidth, innerWidth]);
        assert(wide <= seen, `the page is ${wide} px wide, the window ${seen} px`);
        if (options.locale === 'zh-CN') {
          const texts = await page.locator('h1, h2, th, nav a').allInnerTexts();
          const english = texts.filter(text => /[a-z]{4}|[A-Z]{4}/.test(text.replace(/web-\w+|broker|\(bytes\)|[0-9A-F]{20,}/gi, '')));
          assert.deepStrictEqual(english, []);
        }
        if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name} ${look}.png`, fullPage: true });
      });
    }
    await page.context().close();
  }
}

async function reading(browser, base, id) {
  const page = await open(browser);
  await check('the first page is small and needs no other server', async () => {
    let bytes = 0;
    const foreign = [];
    page.on('response', async answer => {
      if (!answer.url().startsWith(base) && !answer.url().startsWith('data:')) foreign.push(answer.url());
      if (!answer.url().includes('live=')) bytes += (await answer.body().catch(() => '')).length;
    });
    await show(page, `${base}/`);
    assert.deepStrictEqual(foreign, []);
    assert(bytes > 1000 && bytes < 100 * 1024, `${bytes} bytes`);
  });
  await check('new messages appear without a reload', async () => {
    await show(page, `${base}/topics/web-topic`);
    rmq('produce', 'web-topic', 'just arrived');
    await page.getByRole('cell', { name: 'just arrived' }).waitFor();
  });
  await check('the search field finds topics, groups, clients and messages', async () => {
    await page.keyboard.press('/');
    await page.keyboard.type('web-key');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: id }).click();
    assert((await page.locator('pre.body').innerText()).includes('<script>'));
    for (const [text, link] of [['web-top', 'web-topic'], ['web-gro', 'web-group'], [id, id]]) {
      await show(page, `${base}/find?text=${text}`);
      await page.getByRole('link', { name: link, exact: true }).first().waitFor();
    }
    await isSound(page);
  });
  await check('messages are found by key, time, text and offset', async () => {
    const filter = async (part, fields) => {
      await show(page, `${base}/topics/web-topic`);
      const section = page.locator('section', { has: page.getByRole('heading', { name: part }) });
      for (const [name, value] of Object.entries(fields)) await section.locator(`[name="${name}"]`).fill(value);
      await section.getByRole('button', { name: 'Show' }).click();
      await section.getByRole('link', { name: id }).waitFor();
    };
    await filter('Messages with a key', { key: 'web-key' });
    await filter('Messages from a time', { from: '1h', body: 'window.ran' });
    await filter('Messages from a time', { from: '1h', sql: "TAGS = 'web'" });
    await filter('Messages from an offset', { broker: 'broker-a', queue: '0', offset: '0' });
  });
  await check('results are files too', async () => {
    await show(page, `${base}/groups`);
    const [file] = await Promise.all([page.waitForEvent('download'), page.getByRole('link', { name: 'CSV' }).click()]);
    assert.match(require('fs').readFileSync(await file.path(), 'utf8'), /^\uFEFFgroup,members[^]*\nweb-group,/);
  });
  await check('times are shown in local time and in UTC', async () => {
    const far = await open(browser, { timezoneId: 'Asia/Shanghai' });
    await show(far, `${base}/topics/web-topic`);
    const hour = async () => Number((await far.locator('td time').first().innerText()).slice(11, 13));
    const local = await hour();
    await far.getByRole('button', { name: 'Asia/Shanghai' }).click();
    assert.strictEqual((await hour() + 8) % 24, local);
  });
  await check('typed times are read in the zone of the page', async () => {
    const far = await open(browser, { timezoneId: 'Asia/Shanghai' });
    await show(far, `${base}/topics/web-topic`);
    await far.locator('#part4 [name=from]').fill('2026/1/31 8:00');
    await far.locator('#part4 form button').first().click();
    const understood = far.locator('#part4 .note time');
    assert.strictEqual(await understood.getAttribute('datetime'), '2026-01-31T00:00:00Z');
    assert.strictEqual(await understood.innerText(), '2026-01-31 08:00:00.000');
  });
}

async function changing(browser, base, id) {
  const page = await open(browser);
  const on = path => show(page, base + path);
  await check('create a topic, send a message, change the queues, delete the topic', async () => {
    await on('/topics');
    await change(page, 'Create a topic', { topic: 'web-new', queues: '3' });
    await until('the topic has a route', () => rmq('topic', 'list').includes('web-new'));
    await on('/topics/web-new');
    assert.match(await change(page, 'Send a message', { body: 'two\nlines', tag: 'T', keys: 'K' }), /SEND_OK/);
    await until('the message is there', () => JSON.parse(rmq('message', 'list', 'web-new', '-o', 'json'))[0]?.body === 'two\nlines');
    await on('/topics/web-new');
    await change(page, 'Change the queues', { queues: '5' });
    await until('5 queues', () => rmq('topic', 'status', 'web-new', '-o', 'jsonl').trim().split('\n').length === 5);
    await on('/topics/web-new');
    await change(page, 'Delete the topic', {}, 'web-new');
    await until('the topic is gone', () => !rmq('topic', 'list', '-o', 'name').split('\n').includes('web-new'));
  });
  await check('send a message again, as it is and edited', async () => {
    const copies = key => JSON.parse(rmq('message', 'by-key', 'web-topic', key, '-o', 'json'));
    await on(`/topics/web-topic/messages/${id}`);
    await change(page, 'Send it again', {});
    await until('a copy', () => copies('web-key').length === 2);
    await on(`/topics/web-topic/messages/${id}`);
    await page.locator('summary', { hasText: 'Edit and send again' }).click();
    await page.locator('details[open] form button').click();
    const body = page.locator('textarea[name=body]');
    assert.strictEqual(await body.inputValue(), HOSTILE);
    await body.fill('edited');
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.getByRole('button', { name: 'Edit and send again' }).click();
    await until('the edited copy', () => copies('web-key').some(copy => copy.body === 'edited' && copy.tag === 'web'));
  });
  await check('change a setting, stop and resume sends', async () => {
    await on('/brokers/broker-a');
    await change(page, 'Change a setting', { setting: 'fileReservedTime=71' });
    assert.match(rmq('broker', 'config', 'get', 'fileReservedTime'), /71/);
    const canSend = () => { try { rmq('produce', 'web-topic', 'x'); return true; } catch { return false; } };
    await on('/brokers/broker-a');
    await change(page, 'Stop sends to it', {});
    await until('sends are stopped', () => !canSend());
    await on('/brokers/broker-a');
    await change(page, 'Allow sends to it', {});
    await until('sends are allowed', canSend);
  });
  await check('reset, skip and copy offsets, create and delete a group', async () => {
    const lag = group => JSON.parse(rmq('group', 'list', '-o', 'json')).find(row => row.group === group)?.diffTotal;
    await on('/groups');
    await change(page, 'Create a group', { group: 'web-other', retries: '3' });
    await until('the group is listed', () => lag('web-other') !== undefined);
    await on('/groups/web-idle');
    await change(page, 'Skip the lag', { topic: 'web-topic' }, 'web-idle');
    await until('no lag', () => lag('web-idle') === 0);
    await on('/groups/web-idle');
    await change(page, 'Move to a time', { topic: 'web-topic', time: '1h' }, 'web-idle');
    await until('a lag', () => lag('web-idle') > 0);
    await on('/groups/web-idle');
    await change(page, 'Copy the offsets', { to: 'web-other', topic: 'web-topic' });
    await until('the same lag', () => lag('web-other') === lag('web-idle'));
    await on('/groups/web-other');
    await change(page, 'Delete the group', {}, 'web-other');
    await until('the group is gone', () => lag('web-other') === undefined);
  });
  await check('send dead letters again', async () => {
    await on('/groups/web-tired');
    const first = await page.locator('#part6 td a[href*=messages]').first().innerText();
    await change(page, 'Resend one dead letter', { id: first });
    await on('/groups/web-tired');
    assert.match(await change(page, 'Resend all dead letters', {}), /SEND_OK|sent/i);
  });
  await check('a wrong name and a foreign page change nothing', async () => {
    await on('/topics/web-topic');
    assert.match(await change(page, 'Delete the topic', {}, 'web-topi'), /typed name is another one/);
    page.problems.splice(0);
    const evil = http.createServer((_, answer) => answer.setHeader('Content-Type', 'text/html').end(
      `<form method="post" action="${base}/topics/web-topic"><input name="change" value="2"><input name="confirmed" value="web-topic"></form>
       <script>document.forms[0].submit()</script>`));
    await new Promise(done => evil.listen(0, '127.0.0.1', done));
    const foreign = await open(browser);
    const answered = foreign.waitForResponse(answer => answer.url().startsWith(base));
    await foreign.goto(`http://localhost:${evil.address().port}/`);
    assert.strictEqual((await answered).status(), 403);
    evil.close();
    assert(rmq('topic', 'list', '-o', 'name').split('\n').includes('web-topic'));
  });
  await check('the changes are recorded', async () => {
    await on('/access');
    await page.getByRole('cell', { name: 'rmq topic create --queues=3 web-new' }).waitFor();
  });
}

async function signingIn(browser) {
  // Whoever may use the account of a console can use the cluster, so that a login is necessary.
  const text = await start(/not shown again/, 'console', '--port', '0', '--access-key', 'a', '--secret-key', 'b');
  const base = text.match(/http:\S+/)[0];
  const [, admin, viewer] = text.match(/as admin with (\S+), or as viewer, .* with (\S+)/);
  const page = await open(browser);
  const signIn = async (name, secret) => {
    await page.goto(`${base}/topics`);
    await page.getByLabel('Name').fill(name);
    await page.getByLabel('Password').fill(secret);
    await page.locator('main button').click();
  };
  await check('nothing but metrics and health is served without a login', async () => {
    for (const path of ['/', '/sign-in', '/topics?panel=0', '/groups?panel=0&as=csv', '/topics?live=0', '/find?text=web']) {
      const answer = await page.request.get(base + path, { maxRedirects: 0 });
      assert(!/web-|127.0.0.1/.test(await answer.text()), path);
    }
    assert.strictEqual((await page.request.get(`${base}/healthz`)).status(), 200);
    assert.strictEqual((await page.request.get(`${base}/topics`, { headers: { Accept: 'application/json' } })).status(), 401);
  });
  await check('admin can change something, viewer cannot, and a wrong password opens nothing', async () => {
    await signIn('admin', 'wrong');
    await page.getByRole('alert').waitFor();
    await signIn('viewer', viewer);
    await page.getByRole('heading', { name: 'Topics' }).first().waitFor();
    assert.strictEqual(await page.locator('summary').count(), 0);
    const headers = { Origin: base };
    const answer = await page.request.post(`${base}/topics`, { headers, form: { change: '0', topic: 'web-no', queues: '1' } });
    assert.strictEqual(answer.status(), 403);
    await page.getByRole('button', { name: 'Sign out' }).click();
    await signIn('admin', admin);
    await page.locator('summary').first().waitFor();
  });
}

async function main() {
  rmq('topic', 'create', 'web-topic', '--queues', '1');
  await until('the topic has a route', () => rmq('topic', 'list').includes('web-topic'));
  const sent = JSON.parse(rmq('produce', 'web-topic', HOSTILE, '--tag', 'web', '--key', 'web-key', '-o', 'json'));
  const id = sent[0].msgId;
  rmq('produce', 'web-topic', 'later', '--delay', '5s');
  rmq('produce', 'web-topic', HOSTILE, '--key', `"'><b>`, '--tag', `'><i>`, '--count', '30');
  rmq('consume', 'web-topic', '--group', 'web-idle', '--from', 'first', '--count', '3');
  for (const topic of ['%DLQ%web-tired', '%RETRY%web-tired']) rmq('topic', 'create', topic, '--queues', '1');
  await until('the dead letters have a route', () => rmq('topic', 'list').includes('%DLQ%web-tired'));
  rmq('produce', '%DLQ%web-tired', 'tired %i', '--count', '3');
  await start(/./, 'consume', 'web-topic', '--group', 'web-group', '--from', 'first');
  const base = (await start(/http:\S+\n/, 'console', '--port', '0')).match(/http:\S+/)[0];
  const browser = await chromium.launch({
    executablePath: BROWSER,
    args: ['--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'],
  });
  await pages(browser, base, id);
  await reading(browser, base, id);
  await changing(browser, base, id);
  await signingIn(browser);
  await browser.close();
}

main().catch(e => check('the rest of the suite', () => { throw e; })).finally(() => {
  for (const child of children) child.removeAllListeners('exit').kill();
  process.exitCode = exitCode();
  setTimeout(() => process.exit(), 2000).unref();
});
